using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;

namespace GrainKeeper.Grains.Clients;

/// <summary>Connects clients to the trees of this server within the process. Socket endpoints use it, so that a request needs no grain call. Thread-safe.</summary>
internal interface IReplicaConnections
{
    /// <summary>Opens a connection to a tree.</summary>
    /// <param name="tree">The tree's name.</param>
    /// <param name="address">The client's address, for <c>ip</c> ACLs.</param>
    /// <param name="certificate">The subject of the client's verified certificate in the notation of RFC 2253, for <c>x509</c> ACLs; null without one.</param>
    /// <param name="sink">Receives the output for the client, but nothing before frames are posted.</param>
    /// <param name="keptResults">The number of replies that a session created by this client stores, so that the client can resend writes; 0 for ZooKeeper's clients.</param>
    /// <returns>The connection; null when the tree is not running here. Then refuse the client, which will try another server.</returns>
    IReplicaConnection? Open(string tree, IPAddress address, string? certificate, IConnectionSink sink, int keptResults = 0);

    /// <summary>Opens a connection for a client that has stated its name.</summary>
    IReplicaConnection? Open(
        string tree, IPAddress address, string? certificate, IConnectionSink sink, int keptResults, ClientName? name) =>
        Open(tree, address, certificate, sink, keptResults);

    /// <summary>
    /// The <c>clusterId</c> of the other ensemble of an active and standby pair; null without a pair. This ensemble
    /// serves the other ensemble's clients after a switch.
    /// </summary>
    string? OtherEnsemble => null;

    /// <summary>Returns a replica's status and lists, for administrators.</summary>
    /// <param name="tree">The tree's name.</param>
    /// <param name="parts">The lists to return.</param>
    /// <param name="limit">The maximum number of entries in all lists together, because clients wait while the lists are created.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The status and the lists at one moment; null when the tree is not running here.</returns>
    Task<ReplicaView?> InspectAsync(string tree, ReplicaReportParts parts, int limit, CancellationToken cancellationToken);
}

/// <summary>
/// Receives a replica's output for one client. Called by the replica's event loop, or by a thread that runs inline in its place, never by two threads at a time. Implementations copy and queue the data and
/// return: they must not block or throw.
/// </summary>
internal interface IConnectionSink
{
    /// <summary>Adds complete frames with their length prefixes, in order. They need not be sent before <see cref="Flush"/>.</summary>
    /// <param name="frames">Valid only during the call: copy them, preferably into a pooled buffer.</param>
    /// <returns>False when too much output is queued for the client: the replica then closes the connection.</returns>
    bool TryWrite(ReadOnlySpan<byte> frames);

    /// <summary>Sends the frames that were added. The replica calls this once after any number of writes, when it has nothing more to do.</summary>
    void Flush();

    /// <summary>Stops or resumes reading from the client. Frames that were read before may still be posted.</summary>
    void PauseReading(bool paused);

    /// <summary>Requests one notification, from any thread, when the client has received everything written so far. At most one request is pending.</summary>
    /// <param name="taken">The notification. It is not called if the connection ends before.</param>
    /// <returns>False when the client has already received everything, or the sink cannot detect it. Then the notification is not called.</returns>
    bool NotifyWhenDrained(Action taken) => false;

    /// <summary>Sends the frames that were added, then closes the connection. This is the last call.</summary>
    /// <param name="reason">The reason, for the log.</param>
    void Close(string reason);
}

/// <summary>A client's connection to a tree of this server. Thread-safe, but frames keep their order only if one caller posts them.</summary>
internal interface IReplicaConnection
{
    /// <summary>The connection's number, which is never used again.</summary>
    ConnectionId Id { get; }

    /// <summary>
    /// Passes complete frames without their length prefixes to the replica, preferably all frames of one read. The replica then owns the list and the bytes, which must not change. Replies may reach the sink
    /// before this method returns.
    /// </summary>
    /// <returns>False when too much is queued, and nothing was accepted: wait for <see cref="WaitToPostAsync"/>, then post the same frames again.</returns>
    bool TryPost(IReadOnlyList<ReadOnlyMemory<byte>> frames);

    /// <summary>Waits until posting is likely to succeed.</summary>
    /// <returns>False when the connection has ended.</returns>
    ValueTask<bool> WaitToPostAsync(CancellationToken cancellationToken);

    /// <summary>Reports that the client is alive although none of its frames are posted, because it reads its replies slowly or the server does not read from it. This keeps its session alive.</summary>
    void KeepAlive()
    {
    }

    /// <summary>Reports that the client has disconnected. As soon as the replica has processed this, nothing more is sent to the sink. Later calls are ignored.</summary>
    void Close();
}

/// <summary>A replica's state at one moment.</summary>
/// <param name="Status">The replica's status.</param>
/// <param name="Report">The requested lists.</param>
internal sealed record ReplicaView(ReplicaStatus Status, ReplicaReport Report);
