using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Channels;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Faults;
using GrainKeeper.Simulation.Servers;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation;

/// <summary>One run: an ensemble and its clients under faults, then without faults, then the final checks.</summary>
/// <remarks>
/// A run has 3 or 5 participants, at most one observer and some 250 transactions. Part of the runs use the codecs and
/// streams between servers, and half of them check the records of atomic commit. The cores start from the options of a
/// server (ShippedOptions). Within 30 s after the repair all servers must serve, all clients must have their replies,
/// and unused sessions must have expired. A run fails if a core busy-waits, with 1,000 deadlines within a millisecond.
/// </remarks>
internal sealed class Simulation
{
    private const long idleTicks = 14;
    private const long aftermath = 6 * EventLoop.Second;
    private const long comparisonPause = 400 * EventLoop.Millisecond;

    private readonly EventLoop _loop = new();
    private readonly SimulationProfile _profile;
    private readonly Trace _trace;
    private readonly SimEnsemble _world;
    private readonly InvariantCheckers _judges;
    private readonly SimRandom _random;
    private readonly FaultInjector _faults;
    private long _undecided;
    private long _stoppedWithoutSite;
    private long _healedAfter;

    private Simulation(long seed, SimulationProfile profile, Action<string>? listener)
    {
        _profile = profile;
        _random = new SimRandom((ulong)seed);
        _trace = new Trace(_loop, listener);
        _world = new SimEnsemble(profile, _loop, _trace, _random);
        _judges = _world.Checks;
        foreach (var server in _world.Servers.Where(_ => profile.PartyPause > 0))
        {
            var random = new SimRandom((ulong)((seed * 100) + profile.PlaceOf(server.Id)));
            server.PartyHost = new(_world, server, random, _judges.PartyRecords, _judges.Transactions);
        }

        if (profile.Channels)
        {
            // A separate random generator, so that runs without channels do not change.
            var channels = new ChannelNetwork(_world, new SimRandom((ulong)seed * 0x9E3779B97F4A7C15UL));
            _world.Channels = channels;
            _world.Network.Broken = channels.Cut;
        }

        _faults = new FaultInjector(_world, _random.Fork(), new SimRandom(~(ulong)seed));
    }

    /// <summary>Runs a seed with the parameters that follow from it.</summary>
    /// <param name="seed">The seed.</param>
    /// <param name="listener">Receives the trace, or null.</param>
    /// <param name="bare">Whether to run only ZAB.</param>
    /// <param name="damage">Whether to damage disks.</param>
    /// <param name="witness">Whether one of the voting servers is a witness.</param>
    public static RunResult Run(long seed, Action<string>? listener = null, bool bare = false, bool damage = false, bool witness = false)
    {
        var profile = SimulationProfileMaker.Make(seed, bare) with { DamagedDisks = damage ? 0.3 : 0 };
        return Run(seed, witness ? SimulationProfileMaker.WithWitness(profile, seed) : profile, listener);
    }

    /// <summary>Runs a seed with ACLs, and throws if a property is violated.</summary>
    /// <returns>The clients' requests with their results.</returns>
    public static IEnumerable<ClientRequest> RunWithAcls(long seed, Action<string>? listener = null)
    {
        var simulation = new Simulation(seed, SimulationProfileMaker.Make(seed) with { Acls = true }, listener);
        simulation.Run();
        return simulation._judges.Requests.All;
    }

    /// <summary>Runs a seed with given parameters.</summary>
    /// <param name="seed">The seed.</param>
    /// <param name="profile">The parameters.</param>
    /// <param name="listener">Receives the trace, or null.</param>
    public static RunResult Run(long seed, SimulationProfile profile, Action<string>? listener = null)
    {
        var simulation = new Simulation(seed, profile, listener);
        Exception? failure = null;
        try
        {
            simulation.Run();
        }
        catch (Exception e)
        {
            failure = e;
        }

        return new RunResult(seed, profile, failure, simulation._trace.Fingerprint, simulation.Statistics());
    }

    private void Run()
    {
        foreach (var server in _world.Servers)
        {
            _loop.After(_profile.SlowStart ? _profile.PlaceOf(server.Id) * 1_200 * EventLoop.Millisecond : _random.Between(0, 200 * EventLoop.Millisecond), server.Start);
        }

        foreach (var client in _world.Clients)
        {
            client.Start();
        }

        CompareStates();
        _world.Channels?.Start();
        _faults.Start();
        RunUntil(_profile.FaultyTime);
        if (_profile.HasWitness)
        {
            ServeWithoutSite();
        }
        else
        {
            _faults.Stop();
        }

        _world.Committing = false;
        foreach (var client in _world.Clients)
        {
            client.Finish(LastRequests());
        }

        Heal();
        StayInTouch();
        _judges.CompareStates(_world.Servers);
        JudgeHistories();
    }

    private void CompareStates()
    {
        _judges.CompareStates(_world.Servers);
        _loop.After(comparisonPause, CompareStates);
    }

    private void RunUntil(long time)
    {
        while (_loop.RunNext(time))
        {
            // Each event is checked when it happens.
        }
    }

    /// <summary>
    /// Stops a site, and checks that the remaining servers serve once all other faults have ended. This tests the witness, which is
    /// needed only while a site is down.
    /// </summary>
    private void ServeWithoutSite()
    {
        var site = _faults.StopSite();
        _faults.Stop();
        var committed = _judges.Broadcast.Sequence.Count;
        var deadline = _loop.Now + _profile.HealingTime;
        while (_judges.Broadcast.Sequence.Count == committed || _world.Servers.Exists(s => !s.IsAway && s.Replica?.Status.Phase != ZabPhase.Broadcast))
        {
            if (_loop.Now >= deadline)
            {
                if (SurvivorRule.CanServe(_world, _world.Servers.Except(site)))
                {
                    throw new PropertyViolatedException("serves without a site", $"servers {string.Join(", ", site.Select(s => s.Id))} are away, and the others do not serve: {WhatIsMissing()}");
                }

                _stoppedWithoutSite++;
                break;
            }

            // Under writes, epochs with few zxids can end before a server without a history has joined.
            var hasServed = _judges.Broadcast.Sequence.Count - committed > 10L * _profile.LastCounter;
            _world.BareWorkload = !hasServed;
            RunUntil(_loop.Now + (100 * EventLoop.Millisecond));
        }

        _world.BareWorkload = true;
        foreach (var server in site)
        {
            server.IsAway = false;
            server.Start();
        }
    }

    private void Heal()
    {
        var begun = _loop.Now;
        var deadline = begun + _profile.HealingTime;
        var committed = _judges.Broadcast.Sequence.Count;
        while (_world.BareWorkload && _profile.Bare && _judges.Broadcast.Sequence.Count == committed && _loop.Now < deadline)
        {
            RunUntil(_loop.Now + (100 * EventLoop.Millisecond));
        }

        _world.BareWorkload = false;
        while (WhatIsMissing() is { } missing)
        {
            if (_loop.Now >= deadline)
            {
                throw new PropertyViolatedException("progress after healing", $"{_profile.HealingTime / EventLoop.Second} s after all faults ended: {missing}");
            }

            RunUntil(_loop.Now + (100 * EventLoop.Millisecond));
        }

        _healedAfter = Math.Max(_healedAfter, _loop.Now - begun);
    }

    // Without faults, clients that only send pings must keep their sessions and connections for any time.
    private void StayInTouch()
    {
        // First waits for the consequences of faults, such as late reports of losses and duplicated messages.
        RunUntil(_loop.Now + aftermath);
        Heal();
        var sessions = _world.Clients.ConvertAll(c => c.Session);
        var drops = _world.Clients.Sum(c => c.Drops);
        RunUntil(_loop.Now + (idleTicks * _profile.TickTime * EventLoop.Millisecond));

        // An idle leader with inherited roles logs age marks, so one may be on its way.
        var limit = _loop.Now + EventLoop.Second;
        while (_loop.Now < limit && _world.Servers.Exists(
            s => s.PartyHost?.Unanswered > 0 || s.Replica?.Status.LastCommitted != _judges.Broadcast.LastCommitted))
        {
            RunUntil(_loop.Now + (10 * EventLoop.Millisecond));
        }

        if (WhatIsMissing() is { } missing)
        {
            throw new PropertyViolatedException("nothing changes without faults", missing);
        }

        if (!sessions.SequenceEqual(_world.Clients.Select(c => c.Session)) || drops != _world.Clients.Sum(c => c.Drops))
        {
            throw new PropertyViolatedException("nothing changes without faults", "a client that pinged lost its session or its connection");
        }
    }

    private string? WhatIsMissing()
    {
        foreach (var server in _world.Servers)
        {
            if (server.Replica?.Status is not { Phase: ZabPhase.Broadcast } status)
            {
                return $"server {server.Id} does not serve: {server.Replica?.Status}, election {server.Election?.State} in round {server.Election?.Round} for {server.Election?.CurrentVote}";
            }

            if (status.LastCommitted != _judges.Broadcast.LastCommitted)
            {
                return $"server {server.Id} has committed {status.LastCommitted}, the ensemble {_judges.Broadcast.LastCommitted}";
            }
        }

        if (!_world.Committing && _world.Servers.Find(s => s.PartyHost?.Unanswered > 0) is { } asking)
        {
            return $"the host of atomic commit on server {asking.Id} has {asking.PartyHost!.Unanswered} questions without an answer";
        }

        if (_judges.Transactions.InDoubt is { } doubt)
        {
            return $"transaction {doubt} is prepared and not finished";
        }

        if (!_world.Committing && _world.Servers.Find(s => s.Replica is CheckedReplica { Leader: { LockedPaths: > 0 } or { LockWaiters: > 0 } }) is { } locking)
        {
            return $"on server {locking.Id} paths are locked, or waited for: {((CheckedReplica)locking.Replica!).Leader}";
        }

        if (_world.Clients.Find(c => !c.Finished) is { } busy)
        {
            return $"{busy.Name} has not got all its answers; it is {(busy.Connected ? "connected" : "not connected")}, its session is {busy.Session:x}";
        }

        foreach (var (id, session) in _judges.Model.Sessions)
        {
            if (session.Closed is null && _world.Clients.TrueForAll(c => c.Session != id))
            {
                return $"session {id:x}, which no client uses, has not expired";
            }
        }

        return null;
    }

    private List<ClientRequest> LastRequests()
    {
        var requests = new List<ClientRequest>
        {
            new() { Type = OpCode.Create, Path = "/last", Value = _world.NextValue() },
            new() { Type = OpCode.SetData, Path = "/last", Value = _world.NextValue() },
            new() { Type = OpCode.Sync, Path = "/" },
        };
        requests.AddRange(Workload.AllPaths(_profile).Select(path => new ClientRequest { Type = OpCode.GetData, Path = path }));
        return requests;
    }

    private void JudgeHistories()
    {
        if (_judges.Transactions.Begun > 0)
        {
            // The linearizability check is skipped, because the clients' histories do not contain the writes of atomic-commit transactions.
            return;
        }

        string[] paths = [.. Workload.AllPaths(_profile), "/last"];
        foreach (var (path, history) in WriteHistory.ByPath(_judges.Requests.All, paths))
        {
            switch (LinearizabilityChecker.Check(history))
            {
                case LinearizabilityVerdict.NotLinearizable:
                    throw new PropertyViolatedException("linearizable writes and reads", $"no order explains the {history.Count} writes and linearizable reads of {path}");
                case LinearizabilityVerdict.Undecided:
                    _undecided++;
                    break;
                default:
                    break;
            }
        }
    }

    private RunStatistics Statistics() => new()
    {
        Runs = 1,
        Steps = _judges.Steps,
        Events = _loop.ExecutedEvents,
        Milliseconds = _loop.Now / 1000,
        Epochs = _judges.Broadcast.Epochs,
        Committed = _judges.Broadcast.Sequence.Count,
        AcknowledgedWrites = _judges.Clients.AcknowledgedWrites,
        UnknownWrites = _judges.Requests.All.Count(r => r.IsWrite && r.Returned is null),
        RepeatsAnswered = _judges.Clients.RepeatsAnswered,
        Reads = _judges.Clients.Reads,
        LinearizableReads = _judges.Clients.LinearizableReads,
        WatchEvents = _judges.Clients.Events,
        ExpiredSessions = _judges.Sequence.Expired,
        Truncations = _judges.Broadcast.Truncations,
        Installs = _judges.Broadcast.Installs,
        TakenFromWitness = _judges.Broadcast.TakenFromWitness,
        StoppedWithoutSite = _stoppedWithoutSite,
        ComparedStates = _judges.States.Compared,
        Torn = _world.Servers.Sum(s => s.Disk.Torn),
        LostMessages = _world.Network.Lost,
        StreamMessages = _world.Channels?.Checker.Messages ?? 0,
        LostStreamMessages = _world.Channels?.Checker.Missing ?? 0,
        Faults = _faults.Counts.Sum(),
        Damages = _faults.Damages,
        Undecided = _undecided,
        PartyRecords = _judges.PartyRecords.Acknowledged,
        PartyReads = _judges.PartyRecords.Reads,
        TreeTransactions = _judges.Transactions.CarriedOut,
        TreeTransactionsGivenUp = _judges.Transactions.GivenUp,
        LockTimeouts = _judges.Transactions.TimedOut,
        LostPartyRecords = _judges.PartyRecords.Gone,
        LongestHealing = _healedAfter / EventLoop.Millisecond,
    };
}
