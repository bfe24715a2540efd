using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests how servers distinguish added servers from those that have lost their disks.</summary>
public sealed class GrowingListTests
{
    [Theory]
    [InlineData(0, 1, 3, true)]
    [InlineData(1, 1, 3, true)]
    [InlineData(3, 2, 5, true)]
    [InlineData(3, 1, 3, false)]
    [InlineData(3, 1, 5, false)]
    [InlineData(5, 2, 5, false)]
    public void Copies_serve_beside_empty_servers_only_if_they_were_a_quorum(
        int before, int copies, int now, bool serves)
    {
        var ensemble = Start(now, Write(before).Take(copies));

        Assert.All(ensemble.Servers, s => Assert.Equal(serves, s.Core.Status.Serving));
        if (serves)
        {
            Assert.Equal(ErrorCode.Ok, new TestClient(ensemble[now]).Connect().Exists("/order").Error);
        }
        else
        {
            ensemble.Advance(1_000);
            Assert.Contains("run 'gk recover'", ensemble[1].Core.Status.LeadershipObstacle, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Import_continues_alone_only_after_a_standalone_server_has_written_to_it(bool isWritten)
    {
        var alone = new TestEnsemble(1, OptionsOf(0));
        var client = new TestClient(alone.Leader).Connect();
        var imported = ImportIdentity.Of(alone.Leader.State);
        if (isWritten)
        {
            client.Create("/order");
        }

        alone.Leader.Image.HistoryId = imported;

        Assert.All(Start(3, [alone.Leader.Image]).Servers, s => Assert.Equal(isWritten, s.Core.Status.Serving));
    }

    [Fact]
    public void Server_that_has_grown_once_does_not_continue_alone_again()
    {
        var grown = Start(3, Write(1));
        new TestClient(grown[2]).Connect().Create("/later");

        Assert.All(Start(3, [grown[1].Image]).Servers, s => Assert.False(s.Core.Status.Serving));
    }

    [Fact]
    public void Server_that_has_only_logged_the_larger_list_does_not_continue_alone()
    {
        var ensemble = Create(3, Write(1));
        ensemble.Sent = (_, _) =>
        {
            if (ensemble[1].Peer.LastLogged > ensemble[1].State.LastApplied)
            {
                ensemble.Servers[1..].ForEach(other => ensemble.Hold(other, ensemble[1]));
            }
        };
        Elect(ensemble);
        Assert.True(ensemble[1].Peer.LastLogged > ensemble[1].State.LastApplied);

        ensemble.Sent = null;
        foreach (var other in ensemble.Servers[1..])
        {
            ensemble.Kill(other);
            ensemble.Release(other, ensemble[1]);
            other.Empty(EmptyReason.Unknown);
        }

        ensemble.Servers[1..].ForEach(s => s.Restart());
        Elect(ensemble);

        Assert.All(ensemble.Servers, s => Assert.False(s.Core.Status.Serving));
    }

    /// <param name="servers">0 for a standalone server, which publishes no list.</param>
    private static IEnumerable<DiskImage> Write(int servers)
    {
        var ensemble = new TestEnsemble(Math.Max(1, servers), OptionsOf(servers));
        new TestClient(ensemble.Leader).Connect().Create("/order");
        return ensemble.Servers.Select(s => s.Image);
    }

    private static ReplicaOptions OptionsOf(int servers) => new()
    {
        Membership = Encoding.UTF8.GetBytes(
            string.Join('\n', Enumerable.Range(1, servers).Select(id => $"server.{id}=s{id}:2888:3888:participant"))),
    };

    private static TestEnsemble Create(int servers, IEnumerable<DiskImage> disks)
    {
        var ensemble = new TestEnsemble(servers, OptionsOf(servers), elect: false);
        foreach (var (server, disk) in ensemble.Servers.Zip(disks))
        {
            server.Image.Restore(disk.Copy());
            server.Restart();
        }

        return ensemble;
    }

    private static TestEnsemble Start(int servers, IEnumerable<DiskImage> disks) => Elect(Create(servers, disks));

    /// <summary>A possible loss needs a second election, for its epoch.</summary>
    private static TestEnsemble Elect(TestEnsemble ensemble)
    {
        for (var i = 0; i < 2 && !ensemble[1].Core.Status.Serving; i++)
        {
            ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(1)))));
            ensemble.Run();
        }

        return ensemble;
    }
}
