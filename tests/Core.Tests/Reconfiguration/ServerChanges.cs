using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Reconfiguration;

/// <summary>Builds the ensembles and requests of the tests in this folder.</summary>
internal static class ServerChanges
{
    public static readonly ReplicaOptions Options = new()
    {
        Membership = Encoding.ASCII.GetBytes(Lines(1, 2, 3).Replace(',', '\n')),
        Reconfiguration = true,
        SkipAcl = true,
    };

    /// <summary>Starts the voters 1 to 3, and the servers 4 and 5 without a vote. All follow server 1.</summary>
    public static TestEnsemble Start(ReplicaOptions options)
    {
        var ensemble = new TestEnsemble(3, options, elect: false);
        ensemble.Elect(1);
        ensemble.AddUnconfiguredServer();
        ensemble.AddUnconfiguredServer();
        return ensemble;
    }

    public static string Lines(params int[] ids) =>
        string.Join(',', ids.Select(id => $"server.{id}=h{id}:1:2:participant;0.0.0.0:3"));

    /// <summary>The body of a request that replaces the list.</summary>
    public static byte[] Request(string members) => Frames.Bytes(w =>
    {
        w.WriteNull();
        w.WriteNull();
        w.WriteString(members);
        w.WriteLong(-1);
    });

    public static ErrorCode Change(this TestClient client, params int[] voters) =>
        client.Error(OpCode.Reconfig, Request(Lines(voters)));

    /// <summary>Announces the first server as the leader to all given ones. Returns whether it then serves.</summary>
    public static bool TryElect(this TestEnsemble ensemble, params int[] servers)
    {
        foreach (var id in servers)
        {
            ensemble[id].Step(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));
        }

        ensemble.Run();
        foreach (var id in servers)
        {
            ensemble[id].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble[servers[0]].Id)));
        }

        ensemble.Run();
        return ensemble[servers[0]].Core.Status.Serving;
    }
}
