using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Peers;

/// <summary>A grain that receives batches of messages from peers.</summary>
[Alias("gk.IPeerGrain")]
internal interface IPeerGrain : IGrainWithStringKey
{
    /// <summary>Queues the messages of a batch and returns immediately, without waiting for their processing.</summary>
    [AlwaysInterleave, Alias("DeliverPeerBatch")]
    Task<PeerBatchAck> DeliverPeerBatch(PeerBatch batch);
}

/// <summary>
/// Messages of one kind from one server to another in one tree, in order. The batches of a link are numbered from 1. The receiver accepts each number once and in order, so a batch that is repeated after an
/// unknown outcome is not processed twice. A batch with number 0 and no messages is a probe: it only tests whether the receiver answers.
/// </summary>
/// <param name="Sender">The id of the sending server.</param>
/// <param name="SenderIncarnation">The incarnation of the sender's replica; increases with each start.</param>
/// <param name="Link">The incarnation of the link; increases whenever the sender drops messages. A receiver that sees a new one has lost the messages that were in flight.</param>
/// <param name="Number">The batch's number within the link's incarnation, from 1; 0 for a probe.</param>
/// <param name="Count">The number of messages.</param>
/// <param name="Payload">The messages, each after its length as 4 bytes, big-endian. It must not change after the batch is created. At most <see cref="MaxPayload"/> bytes.</param>
/// <param name="TreeCreated">The zxid at which the root tree created this tree (0 for the root tree itself). The root tree may have deleted the tree and created it again. A server that has not learned this yet
/// must not take part in the new tree with its old data.</param>
/// <param name="Proof">Proves that the sender knows the ensemble's secret; the same for all batches of a link. Clients of a gateway cannot create it.</param>
/// <remarks>The ids 8 to 10 are reserved.</remarks>
[GenerateSerializer, Immutable, Alias("gk.PeerBatch")]
internal sealed record PeerBatch(
    [property: Id(0)] int Sender,
    [property: Id(1)] long SenderIncarnation,
    [property: Id(2)] long Link,
    [property: Id(3)] long Number,
    [property: Id(4)] int Count,
    [property: Id(5)] byte[] Payload,
    [property: Id(6)] long TreeCreated,
    [property: Id(7)] byte[] Proof)
{
    /// <summary>The maximum size of a payload, in bytes: 64 MiB.</summary>
    public const int MaxPayload = 64 * 1024 * 1024;
}

/// <summary>The answer to a <see cref="PeerBatch"/>, returned when the batch is queued and before it is processed.</summary>
/// <param name="Outcome">The result.</param>
/// <param name="ReceiverIncarnation">The incarnation of the receiver. If it differs from earlier answers, the receiver has lost its state of the link.</param>
/// <param name="Reason">Why the batch was not accepted, for the log; null if it was.</param>
[GenerateSerializer, Immutable, Alias("gk.PeerBatchAck")]
internal sealed record PeerBatchAck(
    [property: Id(0)] PeerBatchOutcome Outcome,
    [property: Id(1)] long ReceiverIncarnation,
    [property: Id(2)] string? Reason)
{
    /// <summary>The reason of a <see cref="PeerBatchOutcome.Reset"/> for a link that seems to be older than another link of the same sender.</summary>
    public const string NewerLinkKnown = "a newer link is known";
}

/// <summary>The result of delivering a batch.</summary>
[GenerateSerializer, Alias("gk.PeerBatchOutcome")]
internal enum PeerBatchOutcome
{
    /// <summary>The batch is, or was already, queued for the receiver's core: send the next number.</summary>
    Accepted = 0,

    /// <summary>The tree is not running on the receiver yet, or its queue is full: send the same batch again a little later.</summary>
    NotReady = 1,

    /// <summary>The receiver lacks earlier batches, or knows a newer link: messages are lost, start a new link.</summary>
    Reset = 2,

    /// <summary>The batch is invalid (unknown sender, wrong tree, damaged or too large): an operator must check the log.</summary>
    Refused = 3,

    /// <summary>Only from acceptors: the batch is queued, but no new transaction should depend on this one.</summary>
    NearlyFull = 4,

    /// <summary>Only for commit messages: the batch is queued, and the next ones need no answer.</summary>
    AcceptsPosts = 5,
}
