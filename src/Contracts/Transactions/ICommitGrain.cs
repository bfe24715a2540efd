using GrainKeeper.Contracts.Peers;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>A grain that hosts transaction roles, such as coordinators and participants, and receives messages for them from other servers.</summary>
/// <remarks>Servers of other versions use these names of the interface, its method and <see cref="CommitBatch"/>, so they do not change.</remarks>
[Alias("gk.ICommitGrain")]
internal interface ICommitGrain : IGrainWithStringKey
{
    /// <summary>
    /// Queues the messages of a batch and returns immediately, without waiting for their processing. Batches are never repeated: whatever the result, the roles resend the messages that they still need.
    /// </summary>
    [AlwaysInterleave, Alias("DeliverCommitBatch")]
    Task<PeerBatchOutcome> DeliverCommitBatch(CommitBatch batch);
}

/// <summary>A server's Paxos Commit acceptor for all transactions, and the recovery leaders that run beside it. Key: <see cref="ServerGrainKey"/> of the root tree. Its promises are stored on that server's disk.</summary>
[Alias("gk.IAcceptorGrain")]
internal interface IAcceptorGrain : ICommitGrain;

/// <summary>Messages between transaction roles, from one server to another. Their order does not matter.</summary>
/// <param name="Sender">The id of the sending server.</param>
/// <param name="SenderIncarnation">The incarnation of the sender.</param>
/// <param name="Count">The number of messages.</param>
/// <param name="Payload">The messages, each preceded by its length as 4 bytes, big-endian: the protocol as a byte, then the envelope. Immutable. At most <see cref="MaxPayload"/> bytes.</param>
/// <param name="Proof">Proves that the sender knows the ensemble's secret. Clients of a gateway have no such proof.</param>
[GenerateSerializer, Immutable, Alias("gk.CommitBatch")]
internal sealed record CommitBatch(
    [property: Id(0)] int Sender,
    [property: Id(1)] long SenderIncarnation,
    [property: Id(2)] int Count,
    [property: Id(3)] byte[] Payload,
    [property: Id(4)] byte[] Proof)
{
    /// <summary>The maximum size of a payload, in bytes: 16 MiB.</summary>
    public const int MaxPayload = 16 * 1024 * 1024;

    /// <summary>The maximum number of messages in a batch.</summary>
    public const int MaxCount = 65_536;

    /// <summary>The ascending positions of the decisions that a caller awaits, or null. Since 0.10.0.</summary>
    [Id(5)]
    public int[]? Awaited { get; init; }

    /// <summary>Increases with each batch of the sender's incarnation. Since 0.10.0.</summary>
    [Id(6)]
    public long Number { get; init; }

    /// <summary>The previous batch for this grain, if it was a one-way call; otherwise 0. Since 0.10.0.</summary>
    [Id(7)]
    public long After { get; init; }
}
