using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reports;

/// <summary>Formats messages between replicas for message sequence charts, with the message names of the ZooKeeper literature.</summary>
internal static class ZabMessageFormatter
{
    /// <summary>Formats a message between two servers.</summary>
    /// <param name="message">The message.</param>
    /// <param name="fromLeader">
    /// Whether the leader sends it. An ACK of the leader is not an answer: it reports what the leader has on disk to a follower that forms a quorum together with the leader.
    /// </param>
    /// <param name="withObserver">
    /// Whether the sender or the receiver is an observer. Observers are informed of committed transactions, and their acknowledgements are excluded from the quorum.
    /// </param>
    /// <param name="withPaths">Whether to include the paths of nodes, which not every user is allowed to see.</param>
    public static string Format(ZabMessage message, bool fromLeader, bool withObserver, bool withPaths = true) => message switch
    {
        ZabMessage.Proposals when withObserver => "INFORM" + Format(message, withPaths)["PROPOSAL".Length..],
        ZabMessage.Ack m when fromLeader => $"leader ACK {m.UpTo}",
        ZabMessage.Ack m when withObserver => $"observer ACK {m.UpTo}",
        null => throw new ArgumentNullException(nameof(message)),
        _ => Format(message, withPaths),
    };

    private static string Format(ZabMessage message, bool withPaths) => message switch
    {
        ZabMessage.FollowerInfo m => $"{(m.Observer ? "OBSERVERINFO" : "FOLLOWERINFO")} accepted epoch {m.AcceptedEpoch}",
        ZabMessage.LeaderInfo m => $"LEADERINFO epoch {m.NewEpoch}",
        ZabMessage.AckEpoch m => $"ACKEPOCH {m.Promised}, last {m.LastZxid}",
        ZabMessage.SyncDiff m => $"DIFF up to {m.UpTo}",
        ZabMessage.SyncTruncate m => $"TRUNC to {m.KeepUpTo}",
        ZabMessage.SyncSnapshot m => $"SNAP at {m.Zxid}",
        ZabMessage.SnapshotChunk m => $"SNAP part {m.Index + 1}{(m.Last ? ", the last" : "")}",
        ZabMessage.SnapshotChunkReceived m => $"SNAP part {m.Index + 1} received",
        ZabMessage.NewLeader m => $"NEWLEADER epoch {m.Epoch}",
        ZabMessage.AckNewLeader m => $"ACK NEWLEADER, last {m.LastZxid}",
        ZabMessage.UpToDate m => $"UPTODATE, committed {m.Committed}",
        ZabMessage.Proposals m => "PROPOSAL " + string.Join(", ", m.Txns.Take(3).Select(t => Format(t, withPaths))) + (m.Txns.Count > 3 ? ", …" : ""),
        ZabMessage.Ack m => $"ACK {m.UpTo}",
        ZabMessage.Commit m => $"COMMIT {m.UpTo}",
        ZabMessage.Ping => "PING",
        ZabMessage.Pong => "PONG",
        ZabMessage.ConfirmLeadership m => $"CONFIRM LEADERSHIP (round {m.Round})",
        ZabMessage.LeadershipConfirmed m => $"LEADERSHIP CONFIRMED (round {m.Round})",
        ZabMessage.Application m => Application(m.Payload.Span),
        ZabMessage.Leaving m => $"leaves: {m.Reason}",
        _ => message.GetType().Name,
    };

    /// <summary>Whether a message only shows that its sender or clients are alive, or announces the end of a connection that is already broken.</summary>
    public static bool IsRoutine(ZabMessage message) => message is ZabMessage.Ping or ZabMessage.Pong
        or ZabMessage.HashRequest or ZabMessage.HashReport
        || (message is ZabMessage.Leaving leaving && leaving.Reason.StartsWith("the connection", StringComparison.Ordinal))
        || (message is ZabMessage.Application m && Application(m.Payload.Span) == SessionsLive);

    /// <summary>Formats a transaction: its zxid and its operation.</summary>
    /// <param name="txn">The transaction.</param>
    /// <param name="withPath">Whether to include the path of the node.</param>
    public static string Format(Txn txn, bool withPath = true)
    {
        ArgumentNullException.ThrowIfNull(txn);
        var reader = new TxnReader(txn.Payload.Span);
        var text = new StringBuilder($"{txn.Zxid} {Name(reader.Header.Type)}");
        if (withPath && reader.MoveNext(out var operation) && operation.Path.Length > 0)
        {
            text.Append(' ').Append(Encoding.UTF8.GetString(operation.Path));
        }

        return text.ToString();
    }

    /// <summary>The name of an operation in charts.</summary>
    public static string Name(OpCode type) => type switch
    {
        OpCode.CreateSession => "session",
        OpCode.CloseSession => "end of session",
        OpCode.Create or OpCode.Create2 => "create",
        OpCode.SetData => "set",
        OpCode.GetData => "get",
        OpCode.Delete => "delete",
        OpCode.Sync => "sync",
        OpCode.Error => "failed request",
        _ => type.ToString(),
    };

    private const string SessionsLive = "active sessions";

    // The first byte is the kind of the message (ForwardingMessageKind). The rest is internal to the replicas.
    private static string Application(ReadOnlySpan<byte> payload) => (payload.IsEmpty ? 0 : payload[0]) switch
    {
        1 => "forwarded request",
        2 => SessionsLive,
        3 => "request to attach a session",
        4 => "zxid for the request",
        5 => "answer to the attach request",
        _ => "replica message",
    };
}
