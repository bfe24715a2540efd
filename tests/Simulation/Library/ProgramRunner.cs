using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Library;

/// <summary>Advances the time of programs and their servers, and injects faults.</summary>
internal sealed class ProgramRunner(
    EventLoop loop, SimRandom random, LibraryChecker checker, IEnumerable<LibraryProgram> programs)
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;

    private readonly List<(SimEnsemble World, long Session)> _revoked = [];

    /// <summary>Disturbs a program, or a server of a tree. Without outages, only the program's threads stall.</summary>
    public void Inject(LibraryProgram program, SimEnsemble world, bool hasOutages)
    {
        var (server, longest) = (random.Pick(world.Servers), random.Pick([100, 1_000, 8_000]) * Millisecond);
        var (time, network) = (random.Between(longest / 4, longest), program.Network);
        var others = world.Servers.FindAll(s => s != server);
        (string Name, Action Apply)[] faults =
        [
            ("stalled pool", () => program.Threads.Pool.Stall(time)),
            ("stalled callbacks", () => program.Threads.Callbacks.Stall(hasOutages ? time : 1_000 * Second)),
            ("disposal", program.Close),
            ("reset", network.Reset),
            ("reset", network.Reset),
            ("refusal", () => Refuse(network, time)),
            ("loss to the servers", () => network.Up.Stall(time)),
            ("loss from the servers", () => network.Down.Stall(time)),
            ("loss in turn", () => LoseInTurn(network, time)),
            ("suspension", () => program.Suspend(time)),
            ("death", program.Die),
            ("crash", () => Crash(server, time)),
            ("hang", () => server.Pause(time)),
            ("deaf server", () => others.ForEach(other => world.Network.Cut(other, server, loop.Now + time))),
            ("mute server", () => others.ForEach(other => world.Network.Cut(server, other, loop.Now + time))),
            ("broken links", () => others.ForEach(other => world.Network.Break(server, other, time))),
            ("revocation", () => Revoke(world, program.Client.SessionId)),
            ("collection", () => world.Servers.ForEach(s => s.Post(new ReplicaInput.CollectNodes()))),
        ];
        var (name, apply) = faults[random.Below(hasOutages ? faults.Length : 3)];
        world.Trace.Write("fault", $"{name} of {program.Name} or {server.Name} for {time / Millisecond} ms");
        apply();
    }

    /// <summary>
    /// Repeats each revocation at all servers. A server that has missed one keeps the session alive, and the leader
    /// then ends it at its next write, which would be a fault after the faults.
    /// </summary>
    public void CompleteRevocations() => _revoked.ForEach(revoked =>
        revoked.World.Servers.ForEach(server => server.Post(new ReplicaInput.RevokeSession(revoked.Session))));

    /// <summary>Ends a session as the administrator does. Some servers learn of it late, or never.</summary>
    private void Revoke(SimEnsemble world, long session)
    {
        _revoked.Add((world, session));
        foreach (var server in world.Servers.Where(_ => random.Chance(0.7)))
        {
            loop.After(random.Pick([0, 0, 2]) * Second, () => server.Post(new ReplicaInput.RevokeSession(session)));
        }
    }

    private void Refuse(VirtualDialer network, long time)
    {
        network.RefusesUntil = loop.Now + time;
        network.Reset();
    }

    /// <summary>Lets the program receive old answers and new events, but not the end of its session.</summary>
    private void LoseInTurn(VirtualDialer network, long time)
    {
        network.Down.Stall(random.Between(0, time / 4));
        loop.After(40 * Millisecond, () => network.Up.Stall(time));
        loop.After(random.Between(time / 4, time / 2), () => network.Down.Stall(time / 2));
    }

    private void Crash(SimServer server, long time)
    {
        server.Crash();
        loop.After(time, server.Start);
    }

    /// <summary>Runs until nothing is outstanding.</summary>
    public void Await(string property, Func<IEnumerable<string>> outstanding)
    {
        var end = loop.Now + (200 * Second);
        for (Run(200 * Millisecond); outstanding().Any(); Run(200 * Millisecond))
        {
            if (loop.Now > end)
            {
                throw new PropertyViolatedException(property, string.Join(", ", outstanding()));
            }
        }
    }

    public void Run(long time)
    {
        for (var end = loop.Now + time; loop.RunNext(end);)
        {
            checker.Check();
        }

        foreach (var threads in programs.Select(p => p.Threads))
        {
            if ((threads.Session.Escape ?? threads.Pool.Escape) is { } stack)
            {
                throw new PropertyViolatedException("the library does not need the thread pool", stack);
            }
        }
    }
}
