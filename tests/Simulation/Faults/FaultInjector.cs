using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Faults;

/// <summary>Injects random faults until it is stopped.</summary>
/// <param name="world">The world.</param>
/// <param name="random">The random generator.</param>
/// <param name="damage">A separate random generator for damaged disks, so that runs without them do not change.</param>
internal sealed class FaultInjector(SimEnsemble world, SimRandom random, SimRandom damage)
{
    private bool _stopped;

    private EventLoop Loop => world.Loop;

    private SimulationProfile Profile => world.Profile;

    /// <summary>The number of faults, by kind.</summary>
    public IReadOnlyList<int> Counts => _counts;

    /// <summary>The number of damaged disks.</summary>
    public int Damages { get; private set; }

    private readonly int[] _counts = new int[Enum.GetValues<FaultKind>().Length];

    /// <summary>Starts the faults.</summary>
    public void Start()
    {
        if (Profile.FaultPause > 0)
        {
            PlanNext();
        }
    }

    /// <summary>Ends all faults: every server runs, every link works, and every disk is fast.</summary>
    public void Stop()
    {
        _stopped = true;
        world.Trace.Write("all", $"faults end; all is healed");
        world.Network.HasMessageFaults = false;
        world.Network.Heal();
        if (world.FalseElections > 0)
        {
            // After false election results, a server's election and its replica may disagree on the leader until the server restarts.
            world.FalseElections = 0;
            world.Servers.ForEach(s => s.Crash());
        }

        foreach (var server in world.Servers)
        {
            server.Disk.Slowness = 1;
            server.Disk.Fails = false;
            server.CrashAfterEffects(null);
            server.Start();
        }
    }

    /// <summary>
    /// Simulates the loss of a site: stops a minority of the voters, in half of the cases including the leader. They stay down until
    /// <see cref="SimServer.IsAway"/> is reset.
    /// </summary>
    public IReadOnlyList<SimServer> StopSite()
    {
        var voters = world.Servers.Take(Profile.Participants).ToList();
        var first = damage.Chance(0.5) && Leader() is var leader && voters.Contains(leader) ? leader : damage.Pick(voters);
        List<SimServer> site = [first, .. voters.Where(s => s != first && !s.IsWitness && !first.IsWitness && Profile.Participants > 3).Take(damage.Below(2))];
        foreach (var server in site)
        {
            world.Trace.Write(server.Name, $"stays away");
            server.IsAway = true;
            server.Crash();
        }

        return site;
    }

    private void PlanNext() => Loop.After(random.Between(1, 2 * Profile.FaultPause), () =>
    {
        if (!_stopped)
        {
            Inject(Choose());
            PlanNext();
        }
    });

    private FaultKind Choose()
    {
        var total = 0;
        foreach (var odds in Profile.FaultOdds)
        {
            total += odds;
        }

        var at = random.Below(total);
        for (var kind = 0; ; kind++)
        {
            at -= Profile.FaultOdds[kind];
            if (at < 0)
            {
                return (FaultKind)kind;
            }
        }
    }

    private void Inject(FaultKind kind)
    {
        _counts[(int)kind]++;
        world.Trace.Write("all", $"fault: {kind}");
        switch (kind)
        {
            case FaultKind.Crash:
                Crash(AnyServer());
                break;
            case FaultKind.CrashLeader:
                Crash(Leader());
                break;
            case FaultKind.CrashMidStep:
                CrashMidStep(random.Chance(0.5) ? Leader() : AnyServer());
                break;
            case FaultKind.CrashAll:
                world.Servers.ForEach(Crash);
                break;
            case FaultKind.CrashMajority:
                CrashMajority();
                break;
            case FaultKind.Pause:
                AnyServer().Pause(random.Between(10 * EventLoop.Millisecond, 5 * EventLoop.Second));
                break;
            case FaultKind.PauseLeader:
                Leader().Pause(random.Between(10 * EventLoop.Millisecond, 6 * EventLoop.Second));
                break;
            case FaultKind.Partition or FaultKind.IsolateLeader or FaultKind.OneWay or FaultKind.Bridge:
                Partition(kind);
                break;
            case FaultKind.BreakLink:
                BreakLink();
                break;
            case FaultKind.Heal:
                world.Network.Heal();
                break;
            case FaultKind.ClockJump:
                // Every fourth jump is up to ten hours forward or back.
                var jump = random.Between(-60_000, 60_000);
                AnyServer().Clock.WallSkew += jump % 4 == 0 ? jump * 600 : jump;
                break;
            case FaultKind.SlowDisk:
                SlowDisk();
                break;
            case FaultKind.DiskFails:
                FailDisk(random.Chance(0.5) ? Leader() : AnyServer());
                break;
            case FaultKind.Snapshot:
                AnyServer().TakeSnapshot();
                break;
            case FaultKind.ShutDown:
                ShutDown(random.Chance(0.5) ? Leader() : AnyServer());
                break;
            case FaultKind.CutClient:
                random.Pick(world.Clients).BreakConnection(silently: false);
                break;
            case FaultKind.SilenceClient:
                random.Pick(world.Clients).BreakConnection(silently: true);
                break;
            case FaultKind.ClientAway:
                random.Pick(world.Clients).GoAway(random.Between(100 * EventLoop.Millisecond, 6 * EventLoop.Second));
                break;
            case FaultKind.CloseSession:
                random.Pick(world.Clients).CloseSession();
                break;
            case FaultKind.Chaos:
                Chaos();
                break;
            default:
                throw new InvalidOperationException($"unknown fault {kind}");
        }
    }

    private void Crash(SimServer server)
    {
        if (server.Running)
        {
            server.Crash();
            DamagePerhaps(server);
            StartLater(server);
        }
    }

    private void DamagePerhaps(SimServer server)
    {
        if (Profile.DamagedDisks > 0 && damage.Chance(Profile.DamagedDisks)
            && world.Quorum.IsQuorum([.. world.Servers.Where(s => s != server && HasData(s)).Select(s => s.Id)])
            && (!Profile.HasWitness || SurvivorRule.CanServe(world, world.Servers.Where(s => s != server))))
        {
            // After the damage, only the other servers' data is left. They are a quorum, so they have everything that was committed, unless only the witness
            // had a transaction and has dropped it. The last condition above excludes that case.
            Damages++;

            // Servers without any trace of the history must not be a quorum, because they would form a new ensemble.
            var unaware = world.Servers.Where(s => s == server || !KnowsHistory(s.Image)).Select(s => s.Id);
            if (!server.IsWitness && damage.Chance(0.5) && !world.Quorum.IsQuorum([.. unaware]))
            {
                world.Trace.Write(server.Name, $"gets an empty disk");
                server.Disk.Replace();
                return;
            }

            world.Trace.Write(server.Name, $"has a damaged disk");
            server.Disk.Damage();
        }
    }

    private static bool HasData(SimServer server) => server.Image.CurrentEpoch.Value > 0;

    private static bool KnowsHistory(DiskImage image) => image.Lost is null && image.HistoryId != default;

    private void StartLater(SimServer server) => Loop.After(
        random.Chance(0.5) ? random.Between(0, 300 * EventLoop.Millisecond) : random.Between(0, 6 * EventLoop.Second),
        server.Start);

    private void CrashMidStep(SimServer server)
    {
        server.CrashAfterEffects(random.Between(0, 12));
        Loop.After(random.Between(500 * EventLoop.Millisecond, 4 * EventLoop.Second), () =>
        {
            server.CrashAfterEffects(null);
            server.Start();
        });
    }

    private void CrashMajority()
    {
        foreach (var i in random.Permutation(Profile.Participants).Take((Profile.Participants / 2) + 1))
        {
            Crash(world.Servers[i]);
        }
    }

    private void ShutDown(SimServer server)
    {
        if (server.Running)
        {
            server.ShutDown();
            Loop.After(random.Between(0, 500 * EventLoop.Millisecond), () => Crash(server));
        }
    }

    private void Partition(FaultKind kind)
    {
        var servers = InAnyOrder();
        switch (kind)
        {
            case FaultKind.Partition:
                var cut = random.Between(1, servers.Length - 1);
                world.Network.Partition(servers[..cut], servers[cut..]);
                break;
            case FaultKind.IsolateLeader:
                var leader = Leader();
                world.Network.Partition([leader], [.. servers.Where(s => s != leader)]);
                break;
            case FaultKind.Bridge:
                world.Network.Partition([servers[0]], [servers[1]]);
                break;
            default:
                foreach (var other in servers.Skip(1).Where(_ => random.Chance(0.5)))
                {
                    world.Network.Cut(servers[0], other);
                }

                break;
        }

        if (random.Chance(0.7))
        {
            Loop.After(random.Between(100 * EventLoop.Millisecond, 6 * EventLoop.Second), world.Network.Heal);
        }
    }

    private void BreakLink()
    {
        var servers = InAnyOrder();
        world.Network.Break(servers[0], servers[1], random.Between(0, 500 * EventLoop.Millisecond));
    }

    private void SlowDisk()
    {
        var server = random.Chance(0.5) ? Leader() : AnyServer();
        server.Disk.Slowness = random.Pick([20, 100, 400]);
        Loop.After(random.Between(200 * EventLoop.Millisecond, 4 * EventLoop.Second), () => server.Disk.Slowness = 1);
    }

    private void FailDisk(SimServer server)
    {
        server.Disk.Fails = true;
        Loop.After(random.Between(200 * EventLoop.Millisecond, 4 * EventLoop.Second), () => server.Disk.Fails = false);
    }

    private void Chaos()
    {
        world.Network.HasMessageFaults = true;
        Loop.After(random.Between(200 * EventLoop.Millisecond, 5 * EventLoop.Second), () => world.Network.HasMessageFaults = false);
    }

    private SimServer[] InAnyOrder() => [.. random.Permutation(Profile.Servers).Select(i => world.Servers[i])];

    private SimServer AnyServer() => random.Pick(world.Servers);

    private SimServer Leader() =>
        world.Servers.LastOrDefault(s => s.Replica?.Status is { Role: ReplicaRole.Leading }) ?? AnyServer();
}
