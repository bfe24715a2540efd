using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Network;

/// <summary>
/// The links between servers. Normally each is FIFO, and a loss is reported with a delay to the sender (and often to the receiver). During <see cref="HasMessageFaults"/>,
/// messages are also lost silently, duplicated and reordered, which only the numbers of <see cref="Core.Zab.ZabEnvelope"/> reveal.
/// </summary>
internal sealed class SimNetwork(
    EventLoop loop, SimRandom random, SimulationProfile profile, Trace trace, IReadOnlyList<SimServer> servers)
    : VirtualNetwork(loop)
{
    private (SimServer? Server, long Until) _heldBack;

    /// <summary>The number of lost messages.</summary>
    public long Lost { get; private set; }

    /// <summary>A further condition under which messages have faults, or null.</summary>
    public Func<bool>? HasMessageFaultsWhile { get; set; }

    /// <summary>Whether messages are lost silently, duplicated and reordered.</summary>
    public bool HasMessageFaults { get; set; }

    /// <summary>Called when a connection breaks; null if ZAB's messages do not use connections.</summary>
    public Action<SimServer, SimServer>? Broken { get; set; }

    /// <summary>Sends a message.</summary>
    public void Send(SimServer from, ServerId receiver, PeerMessage message)
    {
        var to = servers[profile.PlaceOf(receiver) - 1];
        if (!to.Running || !Passes(from, to))
        {
            Lost++;
            ReportLoss(from, to, LossDelay());
            return;
        }

        var wire = profile.UseCodecs ? MessageCodecs.RoundTrip(message) : message;
        var chaos = (HasMessageFaults || HasMessageFaultsWhile?.Invoke() == true) && random.Chance(profile.Chaos);
        var delay = Delay() + (from.IsWitness || to.IsWitness ? profile.WitnessDelay : 0);
        delay += from == _heldBack.Server || to == _heldBack.Server ? Math.Max(0, _heldBack.Until - Loop.Now) : 0;
        Deliver(from, to, wire, delay, chaos ? random : null);
    }

    /// <summary>Runs an action in another server, as a call does. Calls may overtake each other.</summary>
    public void Call(SimServer from, SimServer to, Action action) =>
        Carry(from, to, Delay(), () => to.Deliver(action), inOrder: false);

    /// <summary>Holds back the messages from and to a server for a while. No connection breaks.</summary>
    public void HoldBack(SimServer server, long duration) => _heldBack = (server, Loop.Now + duration);

    /// <summary>Interrupts all connections of a server for a while.</summary>
    public void Isolate(SimServer server, long duration)
    {
        // If a leader detects its isolation late, the others replace it while it still assumes that it leads.
        var isUnaware = random.Chance(0.5);
        var late = Math.Min(duration, 3 * EventLoop.Second);
        foreach (var peer in servers.Where(s => s != server))
        {
            Cut(server, peer, Loop.Now + duration);
            Cut(peer, server, Loop.Now + duration);
            ReportLoss(server, peer, isUnaware ? late : random.Between(0, EventLoop.Second));
            ReportLoss(peer, server, random.Between(0, isUnaware ? 10 * EventLoop.Millisecond : EventLoop.Second));
            ConnectAfter(duration, server, peer);
        }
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
        var cut = servers.SelectMany(from => servers.Where(to => !Passes(from, to)).Select(to => (from, to))).ToList();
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
        foreach (var peer in servers.Where(s => s != server))
        {
            var quick = LinkOf(peer, server).CutUntil < long.MaxValue && random.Chance(0.8);
            ReportLoss(peer, server, quick ? random.Between(0, 5 * EventLoop.Millisecond) : LossDelay());
        }
    }

    /// <summary>Called when a server's process has started: its links are established.</summary>
    public void Started(SimServer server)
    {
        foreach (var peer in servers.Where(s => s != server))
        {
            ConnectAfter(random.Between(0, 20 * EventLoop.Millisecond), server, peer);
        }
    }

    /// <summary>Delivers a message in order, or with a fault that <paramref name="chaos"/> chooses.</summary>
    private void Deliver(VirtualServer from, VirtualServer to, PeerMessage message, long delay, SimRandom? chaos)
    {
        switch (chaos?.Below(4))
        {
            case null:
                Pass(inOrder: true);
                break;
            case 0:
                Lost++;
                break;
            case 1:
                Pass(chaos.Between(0, 300 * EventLoop.Millisecond));
                break;
            case 2:
                Pass();
                Pass(chaos.Between(0, 5 * EventLoop.Second), anyIncarnation: true);
                break;
            default:
                Pass(chaos.Between(0, 5 * EventLoop.Second), anyIncarnation: true);
                break;
        }

        void Pass(long late = 0, bool inOrder = false, bool anyIncarnation = false) =>
            Arrive(PlanArrival(from, to, delay + late, inOrder), from.Id, to, message, anyIncarnation);
    }

    private void Arrive(long time, ServerId from, VirtualServer to, PeerMessage message, bool anyIncarnation)
    {
        var incarnation = to.Incarnation;
        Loop.At(time, () =>
        {
            if (to.Running && (anyIncarnation || to.Incarnation == incarnation))
            {
                to.Receive(from, message);
            }
            else
            {
                Lost++;
            }
        });
    }

    private void ReportLoss(SimServer from, SimServer to, long delay)
    {
        var networkLink = LinkOf(from, to);
        if (networkLink.IsLossReported)
        {
            return;
        }

        networkLink.IsLossReported = true;
        var notifyReceiver = profile.ReportsLossesLate && random.Chance(0.5);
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

    private long LossDelay() => !profile.ReportsLossesLate ? random.Between(0, 200 * EventLoop.Millisecond)
        : random.Chance(0.5) ? random.Between(0, 100 * EventLoop.Millisecond)
        : random.Between(0, 3 * EventLoop.Second);
}
