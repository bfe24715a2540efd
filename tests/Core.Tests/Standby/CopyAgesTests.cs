using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests how a learner takes the loss bound from its leader.</summary>
public class CopyAgesTests
{
    [Theory]
    [InlineData(1_000)]
    [InlineData(60_000)]
    public void Learner_with_a_fast_clock_does_not_move_the_bound_of_a_slow_leader_forward(long age)
    {
        var now = new Now(1_000_000, 1_700_000_000_000);
        var measured = age * 95 / 100;
        var message = new ArrayBufferWriter<byte>();
        var writer = new CompactWriter(message);
        foreach (var value in new[] { now.Wall - measured, measured, measured, -1, -1 })
        {
            writer.Fixed64(value);
        }

        var ages = new CopyAges();
        ages.Read(new CompactReader(message.WrittenSpan), now);

        Assert.InRange(now.Monotonic - ages.CompleteAt!.Value, age * 105 / 100, age * 110 / 100);
    }
}
