using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>
/// Three servers with the shipped options elect a leader, and commit a write. ZAB runs too, because an election alone
/// may name two leaders, and relies on ZAB to start another round.
/// </summary>
internal sealed class ElectionRun : SimEnsemble
{
    private static readonly SimulationProfile _profile =
        new() { Participants = 3, Bare = true, Clients = 0, MaxFlush = 100 };

    private readonly Schedule _schedule;
    private readonly List<Server> _servers;
    private bool _mayDeviate;
    private ServerId _best;

    public ElectionRun(Schedule schedule, EventLoop loop, Action<string>? listener)
        : base(_profile, loop, new Trace(loop, listener), new SimRandom(1), null)
    {
        (_schedule, BareWorkload) = (schedule, false);
        Options = new ReplicaOptions { Secret = Options.Secret, Zab = ShippedOptions.Zab };
        _servers = [new(1, this), new(2, this), new(3, this)];
        Servers.AddRange(_servers);
    }

    private Zxid Committed => Checks.Broadcast.LastCommitted;

    /// <summary>All servers start with empty disks.</summary>
    public void Found() => Elect(best: 3, StartAll);

    /// <summary>The leader crashes, and returns when the others serve.</summary>
    public void FailOver()
    {
        StartAll();
        CommitWrite();
        Await("the logs are equal", () => _servers.TrueForAll(s => s.Image.Last == _servers[2].Status!.LastLogged));
        Elect(best: 2, () => _servers[2].CrashFor(Schedule.LongTime));
    }

    /// <summary>All servers start again. Server 3 lacks a committed write, and only server 1 has a later one.</summary>
    public void Restart()
    {
        StartAll();
        Await("all serve", AllServe);
        _servers[2].TransferLeadership(_servers[0].Id);
        Await("server 1 leads", () => _servers.TrueForAll(s => s.Serves && s.Status!.Leader == _servers[0].Id));
        _servers[2].Crash();
        BareWorkload = true;
        Await("a write is committed", () => Committed.Counter > 0);
        Await("the leader is ahead", () => _servers[0].Image.Last > _servers[1].Status!.LastLogged);
        BareWorkload = false;
        _servers.ForEach(s => s.Crash());
        var end = Loop.Now + EventLoop.Second;
        while (Loop.RunNext(end))
        {
            // The messages in transit are lost.
        }

        Elect(best: 1, StartAll);
    }

    private void Elect(int best, Action begin)
    {
        (_mayDeviate, _best) = (true, new ServerId(best));
        begin();
        Await("all serve", AllServe);
        _mayDeviate = false;
        CommitWrite();
        Checks.CompareStates(Servers);
    }

    private void CommitWrite()
    {
        var before = Committed;
        BareWorkload = true;
        Await("all commit a write", () => _servers.TrueForAll(s => s.Serves && s.Status!.LastCommitted > before));
        BareWorkload = false;
    }

    private void StartAll() => _servers.ForEach(s => s.Start());

    private bool AllServe() => _servers.TrueForAll(s => s.Serves && s.Inbox.Blockage == Deviations.None);

    private void Await(string goal, Func<bool> isReached)
    {
        var end = Loop.Now + (10 * Schedule.LongTime);
        while (!isReached())
        {
            if (!Loop.RunNext(end))
            {
                throw new PropertyViolatedException("every run ends", $"not within five minutes: {goal}");
            }

            for (var i = 0; i < 3 && _mayDeviate; i++)
            {
                // Once the other two serve, a longer absence would only add heartbeats.
                if (_servers[i].IsAbsent && ServesWithout(_servers[(i + 1) % 3], _servers[i])
                    && ServesWithout(_servers[(i + 2) % 3], _servers[i]))
                {
                    _servers[i].Start();
                    _servers[i].Inbox.Release();
                }
            }
        }

        static bool ServesWithout(Server server, Server absent) => server.Serves && server.Status!.Leader != absent.Id;
    }

    private sealed class Server : SimServer
    {
        private readonly ElectionRun _run;

        public Server(int id, ElectionRun run)
            : base(new ServerId(id), run, new SimRandom((ulong)id)) =>
            (_run, Inbox) = (run, new Inbox(this, NextTimer, run._schedule, run.Loop, run.Trace));

        public Inbox Inbox { get; }

        public bool Serves => Status?.Phase == ZabPhase.Broadcast;

        public bool IsAbsent => !Running || Inbox.Blockage == Deviations.Stall;

        public void CrashFor(long time)
        {
            Crash();
            _run.Loop.After(time, Start);
        }

        protected override IElection MakeElection() =>
            ElectionFactory.Create(_profile.ElectionAlgorithm, Id, StoredQuorum, new ElectionOptions(), seed: 0);

        protected override void Send(ServerId to, PeerMessage message)
        {
            var peer = _run._servers[to.Value - 1];
            peer.Inbox.Send(
                () => peer.Receive(Id, message),
                _run._mayDeviate && message.Election is { } vote ? () => $"{vote} from {Name}" : null);
        }

        protected override void Before(Effect effect)
        {
            var isVisible = effect is ElectionEffect or ZabEffect.WriteAcceptedEpoch or ZabEffect.WriteCurrentEpoch;
            if (isVisible && _run._mayDeviate
                && _run._schedule.Choose(Deviations.Restart | Deviations.Outage) is not Deviations.None and var crash)
            {
                _run.Trace.Write(Name, $"DEVIATION {crash} before {effect}");
                CrashFor(crash == Deviations.Outage ? Schedule.LongTime : 0);
            }
            else if (effect is ElectionEffect.Elected(var leader, _) && leader != _run._best && _run._mayDeviate
                && _run._schedule.Taken == Deviations.None)
            {
                throw new PropertyViolatedException("without faults the best vote wins", $"{Name} elects {leader}");
            }
            else if (effect is ElectionEffect.Send or ZabEffect.RoleChanged)
            {
                _run.Trace.Write(Name, $"  → {effect}");
            }
        }

        private long? NextTimer() => Election?.NextDeadline is { } deadline ? Clock.VirtualTimeOf(deadline) : null;
    }
}
