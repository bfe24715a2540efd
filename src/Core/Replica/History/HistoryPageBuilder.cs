using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.History;

/// <summary>
/// Collects the changes that match a query from the transactions of a log. The component that reads the log adds transactions until the page is full. That component does not run on the replica's thread.
/// </summary>
/// <param name="query">The query.</param>
/// <param name="oldest">The log has all transactions after this one.</param>
internal sealed class HistoryPageBuilder(HistoryQuery query, Zxid oldest)
{
    /// <summary>The bytes of changes after which a page is full.</summary>
    public const int MaxBytes = 512 * 1024;

    private readonly List<LoggedChange> _changes = [];
    private WatchEventSequencer _ordinals;
    private long _bytes;

    /// <summary>The number of the query.</summary>
    public long RequestId => query.RequestId;

    /// <summary>The log has all transactions after this one.</summary>
    public Zxid Oldest => oldest;

    /// <summary>All transactions up to this one have been examined.</summary>
    public Zxid Position { get; private set; } = query.After > oldest ? query.After : oldest;

    /// <summary>Whether no more transactions are needed.</summary>
    public bool IsFull => _changes.Count >= query.MaxChanges || _bytes >= MaxBytes || Position >= query.UpTo;

    /// <summary>The changes, in order.</summary>
    public IReadOnlyList<LoggedChange> Changes => _changes;

    /// <summary>The path that the query names.</summary>
    internal ReadOnlyMemory<byte> Top => query.Path;

    /// <summary>Examines the next transaction. All of its changes are in the same page.</summary>
    public void Add(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        var header = reader.Header;
        var at = new WatchEventPosition(txn.Zxid, 0);
        while (reader.MoveNext(out var operation))
        {
            switch (operation.Type)
            {
                case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                    at = _ordinals.Next(txn.Zxid);
                    _ordinals.Next(txn.Zxid);
                    Note(at, header, OpCode.Create, operation.Path, operation);
                    break;
                case OpCode.Delete or OpCode.DeleteContainer:
                    at = Deleted(txn.Zxid, header, operation.Path);
                    break;
                case OpCode.SetData or OpCode.Reconfig:
                    at = _ordinals.Next(txn.Zxid);
                    Note(at, header, OpCode.SetData, operation.Path, operation);
                    break;
                case OpCode.SetAcl:
                    Note(at, header, OpCode.SetAcl, operation.Path, operation);
                    break;
                case OpCode.CloseSession:
                    foreach (var path in operation.Paths)
                    {
                        at = Deleted(txn.Zxid, header, path);
                    }

                    break;
                default:
                    break;
            }
        }

        Position = txn.Zxid;
    }

    private WatchEventPosition Deleted(Zxid zxid, in TxnHeader header, ReadOnlySpan<byte> path)
    {
        var at = _ordinals.Next(zxid);
        _ordinals.Next(zxid);
        Note(at, header, OpCode.Delete, path, default);
        return at;
    }

    private void Note(WatchEventPosition at, in TxnHeader header, OpCode type, ReadOnlySpan<byte> path, scoped in TxnOperation operation)
    {
        if (!Matches(path))
        {
            return;
        }

        _bytes += 64 + path.Length + operation.Data.Length + operation.Acl.Length;
        _changes.Add(new LoggedChange(
            at,
            header.Time,
            header.SessionId,
            type,
            path.ToArray(),
            operation.Data.ToArray(),
            operation.Version,
            operation.Acl.IsEmpty ? null : AclList.Decode(operation.Acl),
            Placeholder.VisibleKind(operation.Kind, operation.Lifetime),
            Placeholder.VisibleKind(operation.Kind, operation.Lifetime) == NodeKind.Ttl ? operation.Lifetime : 0)
        {
            DataIsNull = operation.DataIsNull,
            ParentSequence = operation.ParentCVersion,
            CreatesPlaceholder = Placeholder.Is(operation.Kind, operation.Lifetime),
        });
    }

    private bool Matches(ReadOnlySpan<byte> path)
    {
        var top = query.Path.Span;
        return path.SequenceEqual(top) || (query.IsRecursive && (top.Length == 1 || (path.Length > top.Length && path[top.Length] == (byte)'/' && path.StartsWith(top))));
    }
}

/// <summary>A query for the history of a node in a server's log.</summary>
/// <param name="RequestId">Returned with the answer.</param>
/// <param name="Path">The node.</param>
/// <param name="IsRecursive">Whether to include all nodes below it.</param>
/// <param name="After">Only transactions after this one are included.</param>
/// <param name="UpTo">The last transaction to include.</param>
/// <param name="MaxChanges">The maximum number of changes.</param>
internal sealed record HistoryQuery(long RequestId, ReadOnlyMemory<byte> Path, bool IsRecursive, Zxid After, Zxid UpTo, int MaxChanges);

/// <summary>A change of a node, from the log.</summary>
/// <param name="At">The position of its event. A change of the ACL has no event, and gets the position of the preceding event.</param>
/// <param name="Time">The leader's wall clock, in milliseconds since the Unix epoch.</param>
/// <param name="SessionId">The client's session; 0 for changes by the servers themselves.</param>
/// <param name="Type">The operation: create, setData, setACL or delete.</param>
/// <param name="Path">The node.</param>
/// <param name="Data">The new data, for create and setData.</param>
/// <param name="Version">The resulting version, for setData and setACL.</param>
/// <param name="Acl">The new ACL, for create and setACL; otherwise null.</param>
/// <param name="Kind">The kind of a created node.</param>
/// <param name="TimeToLive">The time to live of a created TTL node in ms; otherwise 0.</param>
internal sealed record LoggedChange(
    WatchEventPosition At, long Time, long SessionId, OpCode Type, ReadOnlyMemory<byte> Path, ReadOnlyMemory<byte> Data, int Version, AclList? Acl, NodeKind Kind, long TimeToLive)
{
    /// <summary>The transaction.</summary>
    public Zxid Zxid => At.Zxid;

    /// <summary>Whether the new data is null instead of empty.</summary>
    internal bool DataIsNull { get; init; }

    /// <summary>For a create: the next sequence number of the parent.</summary>
    internal int ParentSequence { get; init; }

    /// <summary>Whether it creates a <see cref="Placeholder"/>.</summary>
    internal bool CreatesPlaceholder { get; init; }
}
