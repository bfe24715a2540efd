using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Network;

/// <summary>
/// The links between servers. Normally each is FIFO, and a loss is reported with a delay to the sender (and often to the receiver). During <see cref="HasMessageFaults"/>,
/// messages are also lost silently, duplicated and reordered, which only the numbers of <see cref="Core.Zab.ZabEnvelope"/> reveal.
/// </summary>
public sealed class SimNetwork(EventLoop loop, SimRandom random, SimulationProfile profile, Trace trace)
    : UnreliableNetwork(loop)
{
    private readonly List<SimServer> _servers = [];

    /// <summary>Whether messages are lost silently, duplicated and reordered.</summary>
    public bool HasMessageFaults { get; set; }

    /// <summary>Called when a connection breaks; null if ZAB's messages do not use connections.</summary>
    public Action<SimServer, SimServer>? Broken { get; set; }

    /// <summary>Adds the next server.</summary>
    public void Attach(SimServer server) => _servers.Add(server);

    /// <summary>Sends a message.</summary>
    public void Send(SimServer from, ServerId receiver, PeerMessage message)
    {
        var to = _servers[profile.PlaceOf(receiver) - 1];
        if (!to.Running || !Passes(from, to))
        {
            Lost++;
            ReportLoss(from, to, LossDelay());
            return;
        }

        var wire = profile.UseCodecs ? MessageCodecs.RoundTrip(message) : message;
        var chaos = HasMessageFaults && random.Chance(profile.Chaos);
        var delay = Delay() + (from.IsWitness || to.IsWitness ? profile.WitnessDelay : 0);
        Deliver(from, to, wire, delay, chaos ? random : null);
    }

    /// <summary>Breaks the connection of two servers; it is restored after <paramref name="down"/> microseconds.</summary>
    public void Break(SimServer a, SimServer b, long down)
    {
        foreach (var (from, to) in new[] { (a, b), (b, a) })
        {
            Cut(from, to, Loop.Now + down);
            ReportLoss(from, to, random.Between(0, 50 * EventLoop.Millisecond));
        }

        Broken?.Invoke(a, b);
        ConnectAfter(down, a, b);
    }

    /// <summary>Returns a random delay between two servers.</summary>
    public long Delay() => random.Chance(profile.Stragglers)
        ? random.Between(profile.MinDelay, 200 * EventLoop.Millisecond)
        : random.Between(profile.MinDelay, profile.MaxDelay);

    /// <summary>Ends all partitions and breaks.</summary>
    public override void Heal()
    {
        var cut = _servers.SelectMany(from => _servers.Where(to => !Passes(from, to)).Select(to => (from, to))).ToList();
        base.Heal();
        foreach (var (from, to) in cut)
        {
            ReportLoss(from, to, 0);
            ConnectAfter(random.Between(0, 100 * EventLoop.Millisecond), from, to);
        }
    }

    /// <summary>Called when a server's process has ended: its peers usually detect this immediately, but not behind a partition.</summary>
    public void Ended(SimServer server)
    {
        foreach (var peer in _servers.Where(s => s != server))
        {
            var quick = LinkOf(peer, server).CutUntil < long.MaxValue && random.Chance(0.8);
            ReportLoss(peer, server, quick ? random.Between(0, 5 * EventLoop.Millisecond) : LossDelay());
        }
    }

    /// <summary>Called when a server's process has started: its links are established.</summary>
    public void Started(SimServer server)
    {
        foreach (var peer in _servers.Where(s => s != server))
        {
            ConnectAfter(random.Between(0, 20 * EventLoop.Millisecond), server, peer);
        }
    }

    private void ReportLoss(SimServer from, SimServer to, long delay)
    {
        var networkLink = LinkOf(from, to);
        if (networkLink.IsLossReported)
        {
            return;
        }

        networkLink.IsLossReported = true;
        var notifyReceiver = random.Chance(0.5);
        Loop.After(delay, () =>
        {
            networkLink.IsLossReported = false;
            trace.Write("net", $"link {from.Id} → {to.Id} lost messages: notified {(notifyReceiver ? "both" : "the sender")}");
            from.PeerLost(to.Id);
            if (notifyReceiver)
            {
                to.PeerLost(from.Id);
            }
        });
    }

    private long LossDelay() => random.Chance(0.5)
        ? random.Between(0, 100 * EventLoop.Millisecond)
        : random.Between(0, 3 * EventLoop.Second);
}
