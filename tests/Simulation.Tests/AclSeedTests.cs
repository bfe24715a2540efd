using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

[Trait("Tier", "Full")]
public sealed class AclSeedTests
{
    [Fact]
    public void Requests_are_permitted_and_refused_as_in_the_model_despite_faults()
    {
        List<ClientRequest> requests = [];
        var seeds = Enumerable.Range(1, TestDepth.Of(gate: 24, whole: DefaultSeeds.Whole));
        Assert.All(seeds, seed => requests.AddRange(Simulation.RunWithAcls(seed)));

        Assert.Equal(
            [OpCode.Create, OpCode.Delete, OpCode.GetData, OpCode.SetData, OpCode.SetAcl, OpCode.GetChildren2],
            requests.Where(r => r.Result.Error == ErrorCode.NoAuth).Select(r => r.Type).Distinct().Order());
        Assert.Contains(requests, r => r.PartResults.Any(part => part.Error == ErrorCode.NoAuth));
        Assert.Contains(requests, r => r is { Outcome: Outcome.Ok, Type: OpCode.SetAcl });
        Assert.Contains(requests, r => r is { Outcome: Outcome.Ok, Parts: [_, _, { Path: "/acl" }] });
    }
}
