using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Cluster.Tests.Monitoring;

/// <summary>Tests the state that the dashboard shows for a record from before a promotion or restore.</summary>
public sealed class ProgramTransactionStateTests
{
    [Theory]
    [InlineData(null, false, null, "in doubt")]
    [InlineData(null, false, 1L, "unknown")]
    [InlineData(null, true, null, "running")]
    [InlineData("commit", false, null, "committing")]
    [InlineData("abort", false, null, "aborting")]
    public void Missing_decision_does_not_prove_an_abort(string? decision, bool hasOwner, long? removed, string state)
    {
        var node = new StoredRecord("", "id", 0, MayLackDecision: true) { HasOwner = hasOwner, Removed = removed };
        var record = new EnlistedTransactionRecord { Decision = decision, Databases = [new("orders", "1")] };
        Assert.Equal(state, new ProgramTransaction("root", node, record).State);
    }
}
