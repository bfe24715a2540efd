using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Model;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation;

/// <summary>Combines all checks of one run.</summary>
/// <remarks>
/// No server shows a client uncommitted data, or less than was committed before its epoch. Each transaction executes
/// its request exactly once, and requests keep their order, also across connections. No session expires early, or
/// learns of its expiry while it has nodes. Every 400 ms and at the end, servers with the same last transaction have
/// the same state.
/// </remarks>
internal sealed class InvariantCheckers
{
    private readonly EventLoop _loop;
    private readonly Trace _trace;
    private readonly PhaseChecker _phases;
    private readonly bool _isBare;
    private readonly CombinedRun? _combined;

    /// <summary>Creates the checks of one tree in one ensemble.</summary>
    public InvariantCheckers(
        EventLoop loop, QuorumConfiguration configuration, Trace trace, bool bare, CombinedRun? combined = null)
    {
        (_loop, _trace, _isBare, _combined) = (loop, trace, bare, combined);
        Requests = combined?.Requests ?? new();
        Broadcast = new BroadcastChecker(loop, configuration);
        _phases = new PhaseChecker(Broadcast);
        Broadcast.Committed += committed => trace.Mix(committed.Txn.Zxid.Value);
        BuildModel();
        if (!bare)
        {
            Broadcast.Established += epoch => Sequence.Established(epoch);
            Broadcast.Proposed += (leader, txn) => Sequence.Proposed(leader, txn);
            Broadcast.Committed += committed => Sequence.Committed(committed.Txn);
            Broadcast.Shortened += BuildModel;
        }
    }

    /// <summary>Raised after the checks of each step.</summary>
    public event Action<SimServer, IReadOnlyList<Effect>>? StepChecked;

    /// <summary>ZAB's properties.</summary>
    public BroadcastChecker Broadcast { get; }

    /// <summary>The expected state of the tree.</summary>
    public TreeModel Model { get; private set; }

    /// <summary>The records of atomic commit.</summary>
    public TransactionRecordChecker PartyRecords { get; } = new();

    /// <summary>Transactions in which the tree takes part.</summary>
    public TreeTransactionChecker Transactions { get; } = new();

    /// <summary>The requests of the clients.</summary>
    public RequestRegistry Requests { get; }

    /// <summary>Compares the servers' states with each other and with the model.</summary>
    public StateChecker States { get; private set; }

    /// <summary>Compares transactions with requests.</summary>
    public CommitOrderChecker Sequence { get; private set; }

    /// <summary>Checks what clients observe.</summary>
    public ClientChecker Clients { get; private set; }

    /// <summary>The number of checked steps.</summary>
    public long Steps { get; private set; }

    /// <summary>Called when a replica was loaded.</summary>
    public void Started(SimServer server) => Broadcast.Started(server);

    /// <summary>Called when a replica has lost its memory.</summary>
    public void Stopped(SimServer server) => Broadcast.Stopped(server.Id);

    /// <summary>Checks a step, before its effects are executed.</summary>
    public void Stepped(SimServer server, IReadOnlyList<Effect> effects)
    {
        Steps++;
        var status = server.Status!;
        _trace.Mix((server.Id.Value << 20) + effects.Count);
        Broadcast.Stepped(server, status, effects);
        _phases.Stepped(server, status, effects);
        if (server.FalseAlarm is { } difference)
        {
            throw new PropertyViolatedException("equal states have equal hashes", $"server {server.Id}: {difference}");
        }

        for (var i = 0; i < effects.Count; i++)
        {
            if (effects[i] is not ReplicaEffect.SendToClient send)
            {
                continue;
            }

            Clients.Answers(send.Connection, status.CurrentEpoch);
            if (!Broadcast.IsCommitted(status.LastApplied))
            {
                throw new PropertyViolatedException("only committed state is shown", $"server {server.Id} answers a client while its state is at {status.LastApplied}, which is not committed");
            }
        }

        StepChecked?.Invoke(server, effects);
    }

    /// <summary>Compares the states of all serving servers.</summary>
    public void CompareStates(IEnumerable<SimServer> servers)
    {
        foreach (var server in servers)
        {
            if (!server.IsWitness && server.Replica is ICheckedReplica replica && replica.Status is { Phase: ZabPhase.Broadcast } status)
            {
                States.Check(server.Id, status.LastApplied, replica.Facts());
                if (replica is CheckedReplica real)
                {
                    AclChecker.Check(server.Id, real.State, Model);
                }
            }
        }
    }

    /// <summary>Checks the durable data of a server after a change.</summary>
    public void DiskChanged(SimServer server) => Broadcast.DiskChanged(server);

    /// <summary>Creates the model of the committed sequence, and the checks that depend on it.</summary>
    [MemberNotNull(nameof(Model), nameof(States), nameof(Sequence), nameof(Clients))]
    private void BuildModel()
    {
        Model = new TreeModel();
        States = new StateChecker(_isBare ? null : Model, PartyRecords, Transactions);
        Sequence = new CommitOrderChecker(_loop, Model, Requests, PartyRecords, Transactions) { Combined = _combined };
        Clients = new ClientChecker(Broadcast, Model, Requests, Sequence);
        foreach (var committed in Broadcast.Sequence)
        {
            Sequence.Committed(committed.Txn);
        }

        Sequence.SessionExpired += Clients.SessionExpired;
    }
}

/// <summary>What the checks of a tree must know in a run of all features. Both ensembles share it.</summary>
/// <param name="ClockDrift">The maximum error of the servers' monotonic clocks, in millionths.</param>
/// <param name="IsSplit">Whether a false statement of the operator lets both ensembles serve now.</param>
internal sealed record CombinedRun(int ClockDrift, Func<bool> IsSplit)
{
    /// <summary>The requests of the clients whose replies are compared with the model.</summary>
    public RequestRegistry Requests { get; } = new();

    /// <summary>The requests with which other clients have closed their sessions.</summary>
    public ISet<(long Session, int Xid)> Closes { get; } = new HashSet<(long, int)>();

    /// <summary>The state that a migration has left, if any.</summary>
    public ReplicaState? Inherited { get; set; }
}
