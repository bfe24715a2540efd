using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Trees;

/// <summary>
/// A server's replica of one tree. Key: <see cref="ServerGrainKey"/>. Clients use virtual connections which carry ZooKeeper's own frames:
/// first a ConnectRequest and its ConnectResponse, then requests and replies. A connection belongs to this server only. When it ends, for whatever reason,
/// the session continues, and a new connection to any server can re-attach it.
/// </summary>
[Alias("gk.IZNodeTreeGrain")]
internal interface IZNodeTreeGrain : IPeerGrain
{
    /// <summary>Opens a virtual connection.</summary>
    /// <returns>
    /// Its handle, a random number that the caller must keep secret; negative if the tree is not running on this
    /// server: try another one.
    /// </returns>
    [AlwaysInterleave, Alias("OpenConnection")]
    Task<long> OpenConnection(VirtualConnectionOptions options);

    /// <summary>
    /// Sends frames. The caller numbers its batches from 1 and has at most one call in flight. After an unknown outcome it may send the same batch again, which is processed once.
    /// </summary>
    /// <param name="connection">The connection.</param>
    /// <param name="batch">Complete frames.</param>
    [AlwaysInterleave, Alias("Send")]
    Task<SendOutcome> Send(long connection, FrameBatch batch);

    /// <summary>
    /// Waits for frames to the client. Returns the batch after <paramref name="after"/> and keeps it until the next call confirms it, so that the client can fetch a lost answer again.
    /// An empty batch means that no frames arrived in time: call again. Only one call may wait; a later call ends an earlier one with an empty batch.
    /// A connection without calls for <see cref="VirtualConnectionOptions.IdleLimit"/> is closed.
    /// </summary>
    /// <param name="connection">The connection.</param>
    /// <param name="after">The number of the last batch received; 0 at the beginning.</param>
    /// <param name="waitMilliseconds">The maximum time to wait, 0 to <see cref="VirtualConnectionOptions.MaxWait"/>; other values are clamped.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    [AlwaysInterleave, Alias("Receive")]
    Task<ReceivedBatch> Receive(long connection, long after, int waitMilliseconds, CancellationToken cancellationToken = default);

    /// <summary>Closes a connection; unknown numbers are ignored.</summary>
    [AlwaysInterleave, Alias("CloseConnection")]
    Task CloseConnection(long connection);

    /// <summary>Returns this server's status in the tree.</summary>
    [AlwaysInterleave, Alias("GetStatus")]
    Task<ServerStatus> GetStatus();
}

/// <summary>The options of a virtual connection. They contain no address, because the server could not verify it: no <c>ip</c> ACL matches a native client.</summary>
/// <param name="Description">The client's description for the log and for lists of connections; at most <see cref="MaxDescription"/> characters are kept.</param>
/// <param name="KeptResults">
/// The number of results that a session created on this connection keeps, so that its writes can be sent again. The client numbers its writes without gaps and has at most that many in flight. The servers
/// keep at most 1,024, and return the number in the first field of the connect response. 0: none, as in ZooKeeper.
/// </param>
[GenerateSerializer, Immutable, Alias("gk.ConnectionOptions")]
internal sealed record VirtualConnectionOptions([property: Id(0)] string Description = "", [property: Id(1)] int KeptResults = 0)
{
    /// <summary>The maximum wait of one <see cref="IZNodeTreeGrain.Receive"/>, in milliseconds: below Orleans' response timeout.</summary>
    public const int MaxWait = 10_000;

    /// <summary>The time without any call after which a connection is closed, in milliseconds.</summary>
    public const int IdleLimit = 30_000;

    /// <summary>The maximum length of a description, in characters.</summary>
    public const int MaxDescription = 100;

    /// <summary>The client's machine, as it states it.</summary>
    [Id(2)]
    public string? Host { get; init; }

    /// <summary>Its process, or 0.</summary>
    [Id(3)]
    public int ProcessId { get; init; }

    /// <summary>The version of its library. Servers refuse a connection without it.</summary>
    [Id(4)]
    public string? Version { get; init; }
}

/// <summary>Frames from a client to a server.</summary>
/// <param name="Number">The batch's number on its connection, from 1, without gaps.</param>
/// <param name="Bytes">Complete frames, each preceded by its length as 4 bytes, big-endian. Immutable. At most <see cref="MaxBytes"/>, or one frame.</param>
[GenerateSerializer, Immutable, Alias("gk.FrameBatch")]
internal sealed record FrameBatch(
    [property: Id(0)] long Number,
    [property: Id(1)] byte[] Bytes)
{
    /// <summary>The maximum size of a batch, in bytes: 16 MiB.</summary>
    public const int MaxBytes = 16 * 1024 * 1024;
}

/// <summary>Frames from a server to a client.</summary>
/// <param name="Number">The batch's number; 0 if it is empty.</param>
/// <param name="Bytes">Complete frames, each preceded by its length as 4 bytes, big-endian.</param>
/// <param name="ClosedReason">Why the connection has ended; null while it is open. No further batches follow.</param>
[GenerateSerializer, Immutable, Alias("gk.ReceivedBatch")]
internal sealed record ReceivedBatch(
    [property: Id(0)] long Number,
    [property: Id(1)] byte[] Bytes,
    [property: Id(2)] string? ClosedReason);

/// <summary>The result of sending frames.</summary>
[GenerateSerializer, Alias("gk.SendOutcome")]
internal enum SendOutcome
{
    /// <summary>The frames are queued. <see cref="IZNodeTreeGrain.Receive"/> returns the replies.</summary>
    Accepted = 0,

    /// <summary>The server is overloaded and has accepted nothing: send the same batch again a little later.</summary>
    Busy = 1,

    /// <summary>The connection has ended; <see cref="IZNodeTreeGrain.Receive"/> returns the reason.</summary>
    Closed = 2,
}
