using GrainKeeper.Common;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Lab.World;

/// <summary>
/// Executes the effects of a replica without a silo: in the simulator, in the laboratory and in tests of the cores. This class passes each effect to a method.
/// Subclasses override the methods that they need; the other effects are ignored.
/// </summary>
internal abstract class ReplicaHarness
{
    /// <summary>Executes one effect of the replica.</summary>
    protected void Execute(Effect effect)
    {
        switch (effect)
        {
            case ZabEffect.Send(var to, var envelope):
                Send(to, envelope);
                break;
            case ZabEffect.ReadLog read:
                ReadLog(read);
                break;
            case ZabEffect.Restart(var reason):
                Restart(reason);
                break;
            case ZabEffect.PeerProtocolViolation(var peer, var problem):
                OnPeerAtFault(peer, problem);
                break;
            case ZabEffect.RoleChanged changed:
                OnRoleChanged(changed);
                break;
            case ZabEffect.VotersAwaited awaited:
                OnVotersAwaited(awaited);
                break;
            case ZabEffect disk:
                Write(disk);
                break;
            case ReplicaEffect.SendToClient(var connection, var bytes):
                SendToClient(connection, bytes.ToArray());
                break;
            case ReplicaEffect.CloseConnection(var connection, var reason):
                CloseConnection(connection, reason);
                break;
            case ReplicaEffect.NotifyWhenDrained(var connection):
                NotifyWhenDrained(connection);
                break;
            case ReplicaEffect.SnapshotChunk chunk:
                WriteSnapshot(chunk);
                break;
            case ReplicaEffect.TransactionLogNotification(var transactionLogEvent):
                HandleTransactionLogEvent(transactionLogEvent);
                break;
            case ReplicaEffect other:
                Note(other);
                break;
            default:
                throw new InvalidOperationException($"{effect} is not an effect of a replica");
        }
    }

    /// <summary>Sends a message to another server.</summary>
    protected abstract void Send(ServerId to, ZabEnvelope envelope);

    /// <summary>Executes a disk effect, which <see cref="DiskImageWriter"/> understands.</summary>
    protected abstract void Write(ZabEffect effect);

    /// <summary>Reads the log for the replica.</summary>
    protected abstract void ReadLog(ZabEffect.ReadLog read);

    /// <summary>Recreates the replica from its disk, after all queued effects are written.</summary>
    protected abstract void Restart(string reason);

    /// <summary>Called when the replica's role or phase has changed.</summary>
    protected abstract void OnRoleChanged(ZabEffect.RoleChanged changed);

    /// <summary>Called when the replica reports another server as faulty. That is a defect unless a test makes servers faulty.</summary>
    protected virtual void OnPeerAtFault(ServerId peer, string problem) => throw new PropertyViolatedException("no server is faulty", $"server {peer} is reported as faulty: {problem}");

    /// <summary>Called while the replica, as elected leader, waits for more voters than a quorum.</summary>
    protected virtual void OnVotersAwaited(ZabEffect.VotersAwaited awaited)
    {
    }

    /// <summary>Sends frames to a client.</summary>
    protected virtual void SendToClient(ConnectionId connection, ReadOnlyMemory<byte> frames)
    {
    }

    /// <summary>Closes a client's connection.</summary>
    protected virtual void CloseConnection(ConnectionId connection, string reason)
    {
    }

    /// <summary>Notifies the replica when a client has received everything that was sent.</summary>
    protected virtual void NotifyWhenDrained(ConnectionId connection)
    {
    }

    /// <summary>Writes a part of a snapshot, and requests the next.</summary>
    protected virtual void WriteSnapshot(ReplicaEffect.SnapshotChunk chunk)
    {
    }

    /// <summary>Passes an event of the transaction log to the host of transactions.</summary>
    protected virtual void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent)
    {
    }

    /// <summary>Handles all other effects, with which a silo logs, writes files or calls other servers.</summary>
    protected virtual void Note(ReplicaEffect effect)
    {
    }
}

/// <summary>A server's replica: the real one, or ZAB alone with a trivial state machine.</summary>
internal interface IReplica
{
    /// <summary>The monotonic time in ms of the next tick, or null.</summary>
    long? NextDeadline { get; }

    /// <summary>Its status.</summary>
    ReplicaStatus Status { get; }

    /// <summary>Handles one input.</summary>
    void Step(ReplicaInput input, Now now, List<Effect> effects);
}

/// <summary>The real replica, with its tree, sessions and watches.</summary>
/// <param name="core">The core.</param>
/// <param name="state">The core's state.</param>
internal class ReplicaCoreAdapter(ReplicaCore core, ReplicaState state) : IReplica
{
    /// <inheritdoc/>
    public long? NextDeadline => Core.NextDeadline;

    /// <inheritdoc/>
    public ReplicaStatus Status => Core.Status;

    /// <summary>The tree, sessions and records.</summary>
    public ReplicaState State { get; } = state;

    /// <summary>The core.</summary>
    protected ReplicaCore Core { get; } = core;

    /// <inheritdoc/>
    public virtual void Step(ReplicaInput input, Now now, List<Effect> effects) => Core.Step(input, now, effects);
}
