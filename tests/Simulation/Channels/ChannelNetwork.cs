using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Channels;

/// <summary>
/// The connections between servers for ZAB's messages. Each process repeatedly connects to each other one. Connections break after any byte, stall within a frame, fail in one direction, and are replaced while bytes are
/// still in transit.
/// </summary>
internal sealed class ChannelNetwork(SimEnsemble world, SimRandom random)
{
    private const long interval = 100 * EventLoop.Millisecond;
    private const long maxDelay = 2 * EventLoop.Second;

    private readonly Wire?[,] _wires = new Wire?[world.Profile.Servers, world.Profile.Servers];

    /// <summary>Checks all messages.</summary>
    public StreamChecker Checker { get; } = new();

    /// <summary>Starts to connect the servers.</summary>
    public void Start()
    {
        for (var dialler = 0; dialler < world.Servers.Count; dialler++)
        {
            for (var called = 0; called < world.Servers.Count; called++)
            {
                Tend(dialler, called);
            }
        }

        world.Loop.After(interval, Start);
    }

    /// <summary>Creates the streams of a starting process.</summary>
    public ServerChannels Open(SimServer server) =>
        new(server, world, random.Fork(), Checker, () => !world.Network.HasMessageFaults || !random.Chance(0.01));

    /// <summary>Breaks the connections between two servers, each after any byte.</summary>
    public void Cut(SimServer a, SimServer b)
    {
        var (first, second) = (world.Servers.IndexOf(a), world.Servers.IndexOf(b));
        _wires[first, second]?.Cut();
        _wires[second, first]?.Cut();
    }

    private void Tend(int dialler, int called)
    {
        if (dialler == called)
        {
            return;
        }

        var wire = _wires[dialler, called];
        if (wire is null || wire.Ends[0].HasEnded)
        {
            Dial(dialler, called);
        }
        else if (world.Network.HasMessageFaults && random.Chance(world.Profile.Chaos / 2))
        {
            Disturb(wire, dialler, called);
        }
    }

    private void Dial(int dialler, int called)
    {
        var (from, to) = (world.Servers[dialler], world.Servers[called]);
        if (from is not { Running: true, Paused: false, Channels: { } near } || to is not { Running: true, Paused: false, Channels: { } far }
            || !world.Network.CanTalk(from, to) || !random.Chance(0.5))
        {
            return;
        }

        // The dialling server has abandoned its previous connection to this peer.
        var before = _wires[dialler, called]?.Ends[1];
        var wire = new Wire(
            world.Loop, random.Fork(), end => end == 1 ? world.Network.Passes(from, to) : world.Network.Passes(to, from), world.Network.Delay);
        wire.Ends[0] = near.Connect(wire, 0, to);
        wire.Ends[1] = far.Connect(wire, 1, from);
        _wires[dialler, called] = wire;
        if (world.Network.HasMessageFaults && random.Chance(world.Profile.Chaos))
        {
            // The first bytes are delayed.
            wire.Stall(random.Below(2), random.Between(0, maxDelay));
        }

        from.Deliver(wire.Ends[0].Start);
        to.Deliver(() =>
        {
            before?.End(silently: false);
            wire.Ends[1].Start();
        });
    }

    private void Disturb(Wire wire, int dialler, int called)
    {
        switch (random.Below(5))
        {
            case 0:
                wire.Cut();
                break;
            case 1:
                // The connection fails in one direction: the end that receives nothing closes it.
                wire.Stall(random.Below(2), 20 * EventLoop.Second);
                break;
            case 2 or 3:
                // One end closes and replaces the connection, while the other still has to read bytes that were sent before.
                var side = random.Below(2);
                wire.Stall(1 - side, random.Between(0, maxDelay));
                world.Servers[side == 0 ? dialler : called].Deliver(() => wire.Ends[side].End(silently: false));
                break;
            default:
                wire.Stall(random.Below(2), random.Between(0, maxDelay));
                break;
        }
    }
}
