using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Tests;

/// <summary>Tests the messages of <see cref="Invariant"/>.</summary>
public class InvariantTests
{
    [Fact]
    public void Violation_has_the_formatted_message()
    {
        var (zxid, name) = (Zxid.Of(new Epoch(1), 2), (string?)null);

        var error = Assert.Throws<InvariantViolationException>(() => Invariant.That(name is not null, $"{zxid} of session 0x{255L:x4} has the name '{name}'"));

        Assert.Equal("0x100000002 of session 0x00ff has the name ''", error.Message);
    }

    [Fact]
    public void Violation_without_a_message_names_the_condition()
    {
        var count = 0;

        var error = Assert.Throws<InvariantViolationException>(() => Invariant.That(count > 0));

        Assert.Equal("count > 0", error.Message);
    }

    [Fact]
    public void Passing_check_does_not_evaluate_its_message()
    {
        var evaluations = 0;

        Invariant.That(evaluations == 0, $"evaluated {++evaluations} times");

        Assert.Equal(0, evaluations);
    }
}
