using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Reports to one load of a replica what the connected servers have, as a server's host does.</summary>
internal sealed class SurveyHost(PairServer server, PairSimulation world)
{
    private const long FirstPause = 25 * EventLoop.Millisecond;

    private readonly int _core = server.Core;
    private readonly Dictionary<PairServer, Connection> _connections = [];

    /// <summary>Reports the servers that have connected or disconnected.</summary>
    public void Poll()
    {
        foreach (var peer in server.Home.Servers)
        {
            var isUp = peer != server && peer.Process.IsAwake && server.Process.CanReach(peer.Process);
            if (_connections.TryGetValue(peer, out var known) && !(isUp && known.Start == peer.Process.Incarnation))
            {
                _connections.Remove(peer);
                Report(peer, null);
            }

            if (isUp && !_connections.ContainsKey(peer))
            {
                ReceiveHello(peer);
                Report(peer, new ReplicaSummary(peer.Id, ReplicaCondition.Unknown));
                Ask(peer, _connections[peer] = new Connection(peer.Process.Incarnation), FirstPause);
            }
        }
    }

    private void ReceiveHello(PairServer peer)
    {
        var loss = LossSite.Announce(peer.Disk.Image.Loss, peer.Disk.Image.Site, peer.Id, peer.Home.Machines);
        if (server == server.Process && server.Quorum.Contains(peer.Id) && loss.IsFinal
            && loss.Epoch > server.Disk.Image.Loss.Epoch)
        {
            server.Post(new ReplicaInput.Zab(new ZabInput.LossReported(peer.Id, loss)));
        }
    }

    private void Ask(PairServer peer, Connection connection, long pause)
    {
        var summary = peer.Summary;
        world.Loop.After(world.Random.Between(500, 4_000), () =>
        {
            if (server.Core == _core && _connections.GetValueOrDefault(peer) == connection)
            {
                Report(peer, summary);
                server.Deliver(() =>
                {
                    if (server.NeedsSurvey(peer.Id))
                    {
                        world.Loop.After(pause, () => Ask(peer, connection, Math.Min(2 * pause, EventLoop.Second)));
                    }
                });
            }
        });
    }

    private void Report(PairServer peer, ReplicaSummary? summary) =>
        server.Post(new ReplicaInput.Zab(new ZabInput.PeerSurveyed(peer.Id, summary)));

    private sealed class Connection(int start)
    {
        public int Start => start;
    }
}
