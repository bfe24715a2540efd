using System.Globalization;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>The processes, network and callers of one run. A test can control them directly; <see cref="CommitSimulation"/> does so according to a seed.</summary>
internal sealed class CommitSimulationWorld
{
    private readonly SimRandom _random;
    private readonly List<CommitSimulationNode> _nodes = [];
    private readonly Dictionary<TransactionId, SubmissionOutcome> _outcomes = [];
    private readonly Dictionary<TransactionId, VoteKind[]> _plans = [];

    /// <summary>Creates the processes, which are not running yet.</summary>
    public CommitSimulationWorld(CommitSimulationProfile profile, ulong seed, Action<string>? listener = null)
    {
        Profile = profile;
        _random = new SimRandom(seed);
        Loop = new EventLoop();
        Trace = new Trace(Loop, listener);
        Statistics = new CommitSimulationStatistics { Runs = 1 };
        Judge = new CommitOutcomeChecker(this);
        Participants = [.. Enumerable.Range(1, profile.Participants).Select(i => new ParticipantId(string.Create(CultureInfo.InvariantCulture, $"p{i}")))];
        _nodes.Add(new CommitSimulationNode(this, 0, "co", _random.Fork()));
        foreach (var participant in Participants)
        {
            _nodes.Add(new CommitSimulationNode(this, _nodes.Count, participant.Name, _random.Fork()));
        }

        for (var i = 1; i <= profile.Acceptors; i++)
        {
            _nodes.Add(new CommitSimulationNode(this, _nodes.Count, string.Create(CultureInfo.InvariantCulture, $"a{i}"), _random.Fork()));
        }

        Invariants = new CommitInvariantChecker(this);
        _nodes.ForEach(node => node.Disk.Stored += Invariants.Stored);
        Network = new CommitSimulationNetwork(Loop, _random.Fork(), profile, Statistics, NodeOf);
    }

    /// <summary>The parameters.</summary>
    public CommitSimulationProfile Profile { get; }

    /// <summary>Virtual time.</summary>
    public EventLoop Loop { get; }

    /// <summary>The trace.</summary>
    public Trace Trace { get; }

    /// <summary>The statistics.</summary>
    public CommitSimulationStatistics Statistics { get; }

    /// <summary>The checks.</summary>
    public CommitOutcomeChecker Judge { get; }

    /// <summary>The checks of the protocol's own invariants.</summary>
    internal CommitInvariantChecker Invariants { get; }

    /// <summary>Whether all messages between living processes have arrived in time so far, as 3PC assumes.</summary>
    public Func<bool> IsTimely { get; set; } = () => false;

    /// <summary>The network.</summary>
    public CommitSimulationNetwork Network { get; }

    /// <summary>The participants' names.</summary>
    public IReadOnlyList<ParticipantId> Participants { get; }

    /// <summary>The processes of the coordinator, the participants and the acceptors.</summary>
    public IReadOnlyList<CommitSimulationNode> Nodes => _nodes;

    /// <summary>The last outcome that each caller has received.</summary>
    public IReadOnlyDictionary<TransactionId, SubmissionOutcome> Outcomes => _outcomes;

    /// <summary>Whether a process crashes before it executes an effect; for tests of a single schedule.</summary>
    public Func<CommitSimulationNode, TransactionStateMachine, TransactionEffect, bool>? CrashBefore { get; set; }

    /// <summary>Called for a process that crashed because of <see cref="CrashBefore"/> or in the middle of a step. By default it stays down.</summary>
    public Action<CommitSimulationNode>? AfterDeath { get; set; }

    /// <summary>Returns the process of a party.</summary>
    public CommitSimulationNode NodeOf(TransactionRole transactionRole) => transactionRole.Kind switch
    {
        TransactionRoleKind.Coordinator => _nodes[0],
        TransactionRoleKind.Participant => _nodes.Find(n => n.Name == transactionRole.Participant.Name)!,
        _ => _nodes[Profile.Participants + transactionRole.Number],
    };

    /// <summary>Starts all processes.</summary>
    public void StartAll() => _nodes.ForEach(n => n.Start());

    /// <summary>Starts a transaction with planned votes.</summary>
    /// <returns>Its id, or null if the coordinator is down.</returns>
    public TransactionId? Begin(VoteKind[] plan)
    {
        if (_nodes[0].AllocateId() is not { } id)
        {
            return null;
        }

        Statistics.Begun++;
        _plans[id] = plan;
        Trace.Write("call", $"submits {id}: {string.Join(' ', plan)}");
        _nodes[0].Submit(id, Request());
        return id;
    }

    /// <summary>Submits a transaction again.</summary>
    public void Repeat(TransactionId id)
    {
        Trace.Write("call", $"submits {id} again");
        _nodes[0].Submit(id, Request());
    }

    /// <summary>Returns the planned vote of a participant's resource.</summary>
    public VoteKind Plan(TransactionId id, ParticipantId participant) => _plans[id][Participants.ToList().IndexOf(participant)];

    /// <summary>All started transactions.</summary>
    public IEnumerable<TransactionId> Begun => _plans.Keys;

    /// <summary>Whether a participant may have no record of its vote. With 2PC that is allowed after a ReadOnly vote.</summary>
    public bool MayForgetVotes(TransactionId id, ParticipantId participant) =>
        Profile.Protocol == CommitProtocol.TwoPhase && Plan(id, participant) == VoteKind.ReadOnly;

    /// <summary>Records the outcome that a caller receives.</summary>
    public void Completed(TransactionId id, SubmissionOutcome outcome)
    {
        if (outcome is SubmissionOutcome.InDoubt)
        {
            Statistics.InDoubt++;
            _outcomes.TryAdd(id, outcome);
        }
        else
        {
            _outcomes[id] = outcome;
        }
    }

    /// <summary>Called when a process has crashed in the middle of a step.</summary>
    public void Died(CommitSimulationNode node)
    {
        node.Crash();
        AfterDeath?.Invoke(node);
    }

    /// <summary>Advances the time.</summary>
    public void RunUntil(long time)
    {
        while (Loop.RunNext(time))
        {
            // Each step is checked when it happens.
        }
    }

    /// <summary>Advances the time until a condition holds.</summary>
    /// <returns>Whether the condition holds.</returns>
    public bool RunUntil(Func<bool> condition, long atMost)
    {
        var deadline = Loop.Now + atMost;
        while (!condition())
        {
            if (Loop.Now >= deadline)
            {
                return false;
            }

            Loop.RunNext(deadline);
        }

        return true;
    }

    /// <summary>Describes something that is still unfinished, such as a held lock or a participant in doubt; null if everything is finished.</summary>
    public string? Unfinished()
    {
        foreach (var node in _nodes)
        {
            if (node.Resource.Holder is { } holder)
            {
                return $"{node.Name} holds its lock for {holder}";
            }

            foreach (var machine in node.Machines)
            {
                if (machine is ParticipantStateMachine { IsInDoubt: true })
                {
                    return $"{machine.Self} of {machine.Id} is in doubt";
                }

                if (machine is ParticipantStateMachine { State: ParticipantState.Preparing or ParticipantState.Finishing })
                {
                    return $"{machine.Self} of {machine.Id} waits for its resource";
                }

                if (machine is CoordinatorStateMachine { Decision: Decision.Commit, IsEnded: false })
                {
                    return $"{machine.Self} of {machine.Id} waits for acknowledgements";
                }
            }
        }

        return null;
    }

    private TransactionRequest Request() => new(
        Profile.Protocol, Participants.ToDictionary(p => p, p => (ReadOnlyMemory<byte>)new byte[] { 1, 2, 3 }), Profile.Acceptors);
}
