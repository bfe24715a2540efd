using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Standby;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests that the commands of a pair do not guess the role of a server that reports none.</summary>
public sealed class OldStandbyTests
{
    [Fact]
    public void Server_without_a_role_is_refused_with_a_remedy()
    {
        var report = new StandbyReport { Pair = 7, Leads = true };

        var error = Assert.Throws<GrainKeeperException>(
            () => PairProcedureRunner.ViewOf(new(new(2, false, "eu2"), report, null)));

        Assert.Equal("server 2 (eu2) runs version 0.3.0: upgrade it first", error.Message);
    }
}
