using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class StateChangeTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(100)]
    [InlineData(5_000)]
    [InlineData(3_000_000)]
    public void Small_edits_of_any_state_take_little_space_and_give_the_next_state(int length)
    {
        var present = Bytes(length);
        byte[] next = [7, .. present[(length / 2)..], 8, 9, .. present[..(length / 3)], 10];

        var change = StateChange.Encode(present, next)!;
        Assert.InRange(change.Length, 1, 200);
        Assert.Equal(next, StateChange.Apply(present, change));
    }

    [Fact]
    public void Change_overwrites_no_other_state_and_replaces_a_deleted_one_only_if_it_is_whole()
    {
        var whole = StateChange.Encode([1], [2]);
        Assert.Null(StateChange.Apply([3], whole));
        Assert.Equal([2], StateChange.Apply([], whole)!);
        Assert.Null(StateChange.Apply([], StateChange.Encode(Bytes(5_000), Bytes(5_001))));
    }

    [Fact]
    public void Vote_has_no_change_that_exceeds_its_limit()
    {
        Assert.Null(StateChange.Encode([], Bytes(TransactionRequest.MaxPayload)));
        Assert.Null(StateChange.Apply([1], []));
    }

    private static byte[] Bytes(int length)
    {
        var bytes = new byte[length];
        new Random(1).NextBytes(bytes);
        return bytes;
    }
}
