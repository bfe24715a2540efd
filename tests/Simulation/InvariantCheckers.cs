using GrainKeeper.Core;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Model;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation;

/// <summary>Combines all checks of one run.</summary>
public sealed class InvariantCheckers : IServerListener
{
    private readonly Trace _trace;

    /// <summary>Creates the checks.</summary>
    public InvariantCheckers(EventLoop loop, QuorumConfiguration configuration, Trace trace, bool bare)
    {
        _trace = trace;
        Broadcast = new BroadcastChecker(loop, configuration);
        States = new StateChecker(bare ? null : Model, PartyRecords, Transactions);
        Sequence = new CommitOrderChecker(loop, Model, Requests, PartyRecords, Transactions);
        Clients = new ClientChecker(Broadcast, Model, Requests, Sequence);
        if (!bare)
        {
            Broadcast.Established += Sequence.Established;
            Broadcast.Proposed += Sequence.Proposed;
            Sequence.SessionExpired += Clients.SessionExpired;
        }

        Broadcast.Committed += committed =>
        {
            trace.Mix(committed.Txn.Zxid.Value);
            if (!bare)
            {
                Sequence.Committed(committed.Txn);
            }
        };
    }

    /// <summary>ZAB's properties.</summary>
    public BroadcastChecker Broadcast { get; }

    /// <summary>The expected state of the tree.</summary>
    public TreeModel Model { get; } = new();

    /// <summary>The records of atomic commit.</summary>
    public TransactionRecordChecker PartyRecords { get; } = new();

    /// <summary>Transactions in which the tree takes part.</summary>
    public TreeTransactionChecker Transactions { get; } = new();

    /// <summary>The requests of the clients.</summary>
    public RequestRegistry Requests { get; } = new();

    /// <summary>Compares the servers' states with each other and with the model.</summary>
    public StateChecker States { get; }

    /// <summary>Compares transactions with requests.</summary>
    public CommitOrderChecker Sequence { get; }

    /// <summary>Checks what clients observe.</summary>
    public ClientChecker Clients { get; }

    /// <summary>The number of checked steps.</summary>
    public long Steps { get; private set; }

    /// <inheritdoc/>
    public void Started(SimServer server) => Broadcast.Started(server);

    /// <inheritdoc/>
    public void Stopped(SimServer server) => Broadcast.Stopped(server.Id);

    /// <inheritdoc/>
    public void Stepped(SimServer server, IReadOnlyList<Effect> effects)
    {
        Steps++;
        var status = server.Replica!.Status;
        _trace.Mix((server.Id.Value << 20) + effects.Count);
        Broadcast.Stepped(server, status, effects);
        if (status.StateDifference is { } difference)
        {
            throw new PropertyViolatedException("equal states have equal hashes", $"server {server.Id}: {difference}");
        }

        foreach (var effect in effects)
        {
            if (effect is not ReplicaEffect.SendToClient send)
            {
                continue;
            }

            Clients.Answers(send.Connection, status.CurrentEpoch);
            if (!Broadcast.IsCommitted(status.LastApplied))
            {
                throw new PropertyViolatedException("only committed state is shown", $"server {server.Id} answers a client while its state is at {status.LastApplied}, which is not committed");
            }
        }
    }

    /// <summary>Compares the states of all serving servers.</summary>
    public void CompareStates(IEnumerable<SimServer> servers)
    {
        foreach (var server in servers)
        {
            if (!server.IsWitness && server.Replica is ICheckedReplica replica && replica.Status is { Phase: ZabPhase.Broadcast } status)
            {
                States.Check(server.Id, status.LastApplied, replica.Facts());
            }
        }
    }

    /// <inheritdoc/>
    public void DiskChanged(SimServer server) => Broadcast.DiskChanged(server, Broadcast.Disks);
}
