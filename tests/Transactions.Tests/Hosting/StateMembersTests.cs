using GrainKeeper.Grains.Transactions.Participants;
using Orleans;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class StateMembersTests
{
    [Theory]
    [InlineData(typeof(Complete), null)]
    [InlineData(typeof(Derived), "Plain.Total is not stored")]
    [InlineData(typeof(Dictionary<string, Derived[]>), "Plain.Total is not stored")]
    public void Member_that_the_serializer_would_lose_is_named(Type state, string? loss) =>
        Assert.Equal(loss, StateMembers.FindLoss(state, [])?.Split(". ")[0]);

    [GenerateSerializer]
    public sealed record Line(DateTimeOffset At, decimal Amount);

    [GenerateSerializer]
    public sealed class Complete
    {
        [Id(0)] public List<Line> Lines { get; } = [];

        [Id(1)] public Complete? Next { get; init; }

        public int Count => Lines.Count;
    }

    public class Plain
    {
        public int Total { get; set; }
    }

    [GenerateSerializer]
    public sealed class Derived : Plain;
}
