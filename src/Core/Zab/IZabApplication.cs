using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>The replicated state machine above ZAB.</summary>
/// <remarks>
/// <see cref="ZabPeer"/> calls it within its own step, on the thread that called <see cref="ZabPeer.Step"/>. An implementation needs no locks and must not block. On a leader it may call <see cref="ZabPeer.Propose"/> and
/// <see cref="ZabPeer.RequestConfirmation"/> from <see cref="Deliver"/> and <see cref="RoleChanged"/>; every other method that changes ZAB must wait until the
/// step has returned. An implementation appends its effects to the list that is passed in. An exception other than the documented ones ends the server.
/// </remarks>
internal interface IZabApplication
{
    /// <summary>The last transaction applied to the state.</summary>
    Zxid LastApplied { get; }

    /// <summary>
    /// The last configuration that a <see cref="TxnKind.Reconfiguration"/> has put into the state, or null if there was none. It may be uncommitted.
    /// ZAB reads it at the start, and after it has restored a leader's state.
    /// </summary>
    QuorumConfiguration? Configuration => null;

    /// <summary>
    /// The last configuration in the state that is known to be committed. Null if none exists or the application does not know. In that case <see
    /// cref="Configuration"/> may or may not be committed, and is in force together with the last configuration that ZAB knows to be committed.
    /// </summary>
    QuorumConfiguration? CommittedConfiguration => null;

    /// <summary>A hash of the state after <see cref="LastApplied"/>; null if none is available now.</summary>
    ulong? StateHash => null;

    /// <summary>Chooses the epoch that this server proposes as a prospective leader: <paramref name="next"/>, or a later one if the application requires that.</summary>
    /// <param name="next">The epoch after the highest one that a server is known to have accepted.</param>
    Epoch ChooseEpoch(Epoch next) => next;

    /// <summary>
    /// Returns the lowest epoch for this prospective leader, because committed transactions may be missing.
    /// </summary>
    /// <param name="isStated">Whether the operator has stated a loss. Otherwise an empty tree may be new.</param>
    /// <returns><see cref="Epoch.None"/> if no loss must be recorded; null if the leader must wait.</returns>
    Epoch? FindEpochAfterLoss(bool isStated) => Epoch.None;

    /// <summary>Whether the applied state has the transaction of the <see cref="LossRecord"/> with an epoch.</summary>
    bool HasRecordedLoss(Epoch epoch) => false;

    /// <summary>Whether servers are a quorum of the list under which the applied state was last written.</summary>
    /// <returns>False if the state does not show that list.</returns>
    internal bool WasQuorum(IReadOnlyCollection<ServerId> servers) => false;

    /// <summary>Reads from the applied state what it shows of its origin.</summary>
    internal OriginEvidence FindEvidence() => default;

    /// <summary>Whether this server may promise an epoch to a prospective leader.</summary>
    bool MayPromise(Epoch epoch) => true;

    /// <summary>Applies a committed transaction. Each is delivered once, in zxid order. After a fuzzy snapshot was restored, the state may already contain the changes of some transactions.</summary>
    /// <param name="txn">The transaction.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives replies and events.</param>
    void Deliver(Txn txn, Now now, List<Effect> effects);

    /// <summary>Called when the role or phase has changed. The application serves clients in <see cref="ZabPhase.Broadcast"/>.</summary>
    void RoleChanged(ReplicaRole role, ZabPhase phase, ServerId? leader, Now now, List<Effect> effects);

    /// <summary>Receives a message that a peer's application sent with <see cref="ZabPeer.SendApplication"/>. Called only in <see cref="ZabPhase.Broadcast"/>.</summary>
    /// <exception cref="FormatException">The message is malformed. ZAB closes the channel to the peer.</exception>
    void MessageReceived(ServerId from, ReadOnlyMemory<byte> payload, Now now, List<Effect> effects);

    /// <summary>Called on the leader when a learner is synchronized. The learner's clients may send requests.</summary>
    void LearnerJoined(ServerId learner, Now now, List<Effect> effects);

    /// <summary>Called on the leader when it has lost a synchronized learner.</summary>
    void LearnerLost(ServerId learner, Now now, List<Effect> effects);

    /// <summary>Called on the leader: whether a learner has clients, which would notice if it received changes some ms later than others.</summary>
    bool HasClientsAt(ServerId learner) => true;

    /// <summary>Opens a fuzzy snapshot of the state. The caller reads slices between steps. Transactions that are applied in the meantime may or may not be in the snapshot.</summary>
    IStateReader OpenState();

    /// <summary>Opens a snapshot of what a witness keeps of the state.</summary>
    IStateReader OpenWitnessState() => OpenState();

    /// <summary>Starts to build a state from a snapshot. The present state stays in use until <see cref="IStateWriter.Complete"/>.</summary>
    IStateWriter BeginRestore();

    /// <summary>
    /// Whether <see cref="BeginRestore"/> has released the present state, because two may not fit into memory. Unless
    /// the new one is completed, only a restart brings a state back.
    /// </summary>
    bool IsStateReleased => false;

    /// <summary>Announces a copy, built without <see cref="BeginRestore"/>, that will replace the state.</summary>
    void PrepareRestore()
    {
    }
}

/// <summary>A fuzzy snapshot of the application's state. The caller reads it between the steps of the replica and may abandon it at any time.</summary>
internal interface IStateReader
{
    /// <summary>The last transaction that is certainly in the snapshot. The log must be replayed after it.</summary>
    Zxid Zxid { get; }

    /// <summary>Writes the next slice, about <paramref name="targetBytes"/> long.</summary>
    /// <returns>False if this was the last slice.</returns>
    bool ReadNext(IBufferWriter<byte> output, int targetBytes);
}

/// <summary>Builds a state from the slices of a snapshot, beside the present state. The caller may abandon it before <see cref="Complete"/>; the present state then stays unchanged.</summary>
internal interface IStateWriter
{
    /// <summary>Announces the size of the snapshot, so that memory can be reserved. The call is optional.</summary>
    /// <param name="bytes">The approximate size of all slices in bytes.</param>
    void Expect(long bytes)
    {
    }

    /// <summary>Adds the next slice, exactly as an <see cref="IStateReader"/> wrote it.</summary>
    /// <exception cref="FormatException">The slice is malformed. The state cannot be completed.</exception>
    void Write(ReadOnlySpan<byte> slice);

    /// <summary>Adds the next slice like <see cref="Write"/>, but may leave a part of the work to another thread.</summary>
    /// <returns>
    /// The remaining work, or null. It may run during later calls of this method, and may throw <see cref="FormatException"/> too. It must have ended before the remaining work of the next slice begins,
    /// and before any other method is called. The slice occupies memory until then.
    /// </returns>
    /// <exception cref="FormatException">The slice is malformed. The state cannot be completed.</exception>
    Action? BeginWrite(ReadOnlySpan<byte> slice)
    {
        Write(slice);
        return null;
    }

    /// <summary>Replaces the application's state with the new one. <paramref name="zxid"/> is the new state's last applied transaction.</summary>
    /// <exception cref="FormatException">Slices are missing. The present state stays in use.</exception>
    void Complete(Zxid zxid);
}
