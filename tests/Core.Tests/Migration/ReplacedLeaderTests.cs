using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Standby;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>Tests the start of a migration on a leader that has not noticed its replacement.</summary>
public sealed class ReplacedLeaderTests
{
    [Fact]
    public void Replaced_leader_that_knows_of_no_pair_begins_no_migration()
    {
        var ensemble = new TestEnsemble(3);
        var (replaced, next) = (ensemble[3], ensemble[2]);
        Assert.True(IsCurrent(replaced));
        ensemble.Hold(ensemble[1], replaced);
        ensemble.Hold(next, replaced);
        Assert.True(ensemble.TryElect(2, 1));

        next.Step(new ReplicaInput.StandbyCommanded(1, new StandbyCommand.SetRecord(next.CreateRecord())));
        ensemble.Run();

        Assert.True(replaced.Core.Status is { Serving: true, Standby: null });
        Assert.Equal((false, true), (IsCurrent(replaced), IsCurrent(next)));

        bool IsCurrent(TestServer asked) => MigrationRules.IsCurrent(
            asked.State.LastApplied, ensemble.Servers.Select(s => (s.Id, s.Image.Last.Value)), ensemble.Configuration);
    }
}
