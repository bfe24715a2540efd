using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Reports;

/// <summary>
/// Answers questions about nodes, sessions and their history for users without a session, such as administrators. ACLs apply to them as to clients. It needs no leader, and must be called between the steps of its
/// replica.
/// </summary>
internal sealed class ReplicaQueries
{
    /// <summary>The maximum number of paths that are examined to find visible ones: clients wait during the search.</summary>
    private const int MaxExaminedPaths = 1_000;

    private readonly ReplicaState _state;
    private readonly ConnectedClients _connections;
    private readonly TreeLineage _lineage;
    private readonly bool _skipAcl;

    internal ReplicaQueries(ReplicaState state, ConnectedClients connections, TreeLineage lineage, bool skipAcl)
    {
        _state = state;
        _connections = connections;
        _lineage = lineage;
        _skipAcl = skipAcl;
    }

    /// <summary>The transactions of which a role in this tree may still hold something.</summary>
    internal IEnumerable<TransactionId> UnsettledTransactions =>
        _state.TransactionRecordTable.Unsettled.Select(role => role.Key.Id);

    /// <summary>The tree, for the server's own measurements.</summary>
    internal DataTree Tree => _state.Tree;

    /// <summary>Returns the queries that run in steps; null while the tree is still fuzzy after a restore.</summary>
    public ReplicaInspector? Inspect(Credentials who) =>
        _state.Tree.IsExact ? new(_state, _connections, _lineage.Lineage, _skipAcl ? Credentials.Server : who) : null;

    /// <summary>Returns the ids of all sessions, in no order.</summary>
    public long[] ListSessionIds() => Array.ConvertAll(_state.Sessions.ToArray(), s => s.Key);

    /// <summary>Whether a user may change the ensemble's servers, by the ACL of the node that lists them. For the root tree.</summary>
    public bool MayReconfigure(Credentials who) =>
        _skipAcl || (_state.Tree.TryFind(SystemPaths.Config, out var node) && AclChecker.Allows(node.Acl, Permissions.Write, who));

    /// <summary>Performs one step of the sorting without which <see cref="FindNode"/> would take long.</summary>
    /// <returns>False if it needs none.</returns>
    public bool TrySortChildren(NodeQuery query)
    {
        var store = _state.Tree.Store;
        if (query.MaxChildren == 0 || !_state.Tree.IsExact || store.Find(query.Path.Span) is not (>= 0 and var node)
            || !store.SortedChildren.NeedsSteps(node)
            || !Allows(store.AclOf(node), Permissions.Read, query.Credentials))
        {
            return false;
        }

        store.SortedChildren.Step(node);
        return true;
    }

    /// <summary>Reads a node; null while the tree is still fuzzy after a restore.</summary>
    public NodeReport? FindNode(NodeQuery query)
    {
        if (!_state.Tree.IsExact)
        {
            return null;
        }

        var path = query.Path.Span;
        var report = new NodeReport(_state.LastApplied);
        if (!_state.Tree.TryFind(path, out var node))
        {
            return report;
        }

        report = report with
        {
            Stat = ReadProcessor.StatOf(node, path),
            Kind = node.Kind,
            Ttl = node.Ttl,
            Acl = !Allows(node.Acl, Permissions.Read | Permissions.Admin, query.Credentials) ? null
                : Allows(node.Acl, Permissions.Admin, query.Credentials) ? node.Acl
                : new AclList(node.Acl.Select(AclChecker.WithoutHash)),
        };
        if (!Allows(node.Acl, Permissions.Read, query.Credentials))
        {
            return report;
        }

        var (children, more) = ChildrenOf(path, query);
        return report with
        {
            IsReadable = true,
            Data = node.Data[..Math.Min(node.Data.Length, query.MaxBytes)].ToArray(),
            Children = children,
            HasMore = more,
        };
    }

    /// <summary>Returns when the oldest of the selected children of a node was created, in ms since the Unix epoch. No ACL applies.</summary>
    /// <param name="path">The node.</param>
    /// <param name="before">Ignores children that were created at this time or later.</param>
    /// <param name="limit">The maximum number of children that are examined: clients wait during the search.</param>
    /// <param name="isSelected">Selects a child by its data.</param>
    /// <returns>Null if there is no such child.</returns>
    public long? FindOldestChild(ReadOnlySpan<byte> path, long before, int limit, Func<ReadOnlySpan<byte>, bool> isSelected)
    {
        if (!_state.Tree.TryFind(path, out var parent))
        {
            return null;
        }

        var children = new List<(long Created, NodeRef Node)>();
        foreach (var child in parent.Children)
        {
            if (limit-- == 0)
            {
                break;
            }

            if (child.Stat.Ctime < before)
            {
                children.Add((child.Stat.Ctime, child));
            }
        }

        children.Sort((a, b) => a.Created.CompareTo(b.Created));
        foreach (var (created, node) in children)
        {
            if (isSelected(node.Data))
            {
                return created;
            }
        }

        return null;
    }

    /// <summary>Lists the sessions of the ensemble, by id.</summary>
    /// <param name="who">The user. Only paths that the ACLs allow this user to see are included.</param>
    /// <param name="from">The lowest id to include.</param>
    /// <param name="limit">The maximum number of sessions.</param>
    /// <param name="maxPaths">The maximum number of paths for each.</param>
    public SessionPage ListSessions(Credentials who, long from, int limit, int maxPaths)
    {
        // Selects the lowest ids out of perhaps hundreds of thousands: a lower id replaces the highest selected one.
        var first = new PriorityQueue<KeyValuePair<long, int>, long>();
        foreach (var session in _state.Sessions.ToArray())
        {
            if (session.Key >= from && (first.Count <= limit || session.Key < first.Peek().Key))
            {
                first.Enqueue(session, -session.Key);
                if (first.Count > limit + 1)
                {
                    first.Dequeue();
                }
            }
        }

        var page = first.UnorderedItems.Select(i => i.Element).OrderBy(s => s.Key).ToArray();
        return new SessionPage(_state.Sessions.Count, [.. page.Take(limit).Select(s => Describe(who, s.Key, s.Value, maxPaths))], page.Length > limit);
    }

    /// <summary>Lists the connections that sessions have to this server.</summary>
    /// <param name="who">The user. Only paths that the ACLs allow this user to see are included.</param>
    /// <param name="sessions">The sessions.</param>
    /// <param name="maxPaths">The maximum number of watched paths for each.</param>
    public IReadOnlyList<ClientReport> ListClients(Credentials who, IReadOnlyList<long> sessions, int maxPaths)
    {
        var reports = new List<ClientReport>();
        foreach (var session in sessions)
        {
            if (_connections.FindSession(session) is not { } client)
            {
                continue;
            }

            var (paths, examined) = (new List<string>(), 0);
            _connections.Watches.Visit(client.Id.Value, (path, _) =>
            {
                if (paths.Count < maxPaths && examined++ < MaxExaminedPaths && IsVisible(path, who))
                {
                    paths.Add(Encoding.UTF8.GetString(path));
                }
            });
            paths.Sort(StringComparer.Ordinal);
            var address = client.IsNative ? string.Empty : client.Credentials.Identities.ToArray().FirstOrDefault(i => i.Scheme == AuthSchemes.Ip).Id;
            reports.Add(new ClientReport(session, address ?? string.Empty, client.Pipeline.Count, _connections.Watches.CountOf(client.Id.Value), paths));
        }

        return reports;
    }

    /// <summary>Begins to read a node's history: returns whether the user may read it, and the last transaction that is applied.</summary>
    /// <param name="path">The node.</param>
    /// <param name="who">The user.</param>
    public HistoryReport BeginHistory(ReadOnlyMemory<byte> path, Credentials who) =>
        new(!new Visibility(who, _skipAcl).IsRefused(_state.Tree, path.Span), default, default, _state.LastApplied, []);

    /// <summary>Selects the changes that a user may see from those found in the log.</summary>
    /// <param name="page">The changes found in the log.</param>
    /// <param name="who">The user.</param>
    public HistoryReport FilterHistory(HistoryPageBuilder page, Credentials who)
    {
        var (since, changes) = new PastVisibility(_state, new Visibility(who, _skipAcl)).Filter(page);
        return new HistoryReport(true, since, page.Position, _state.LastApplied, changes);
    }

    private (List<ChildReport> Children, bool More) ChildrenOf(ReadOnlySpan<byte> path, NodeQuery query)
    {
        var store = _state.Tree.Store;
        var parent = store.Find(path);
        if (query.MaxChildren == 0 && store.SortedChildren.NeedsSteps(parent))
        {
            return ([], true);
        }

        var order = store.SortedChildren.Of(parent);
        var hides = SystemPaths.HidesChild(path);
        var after = query.After.Span;
        var prefix = query.Prefix.Span;
        var children = new List<ChildReport>();
        var place = order.From(after.SequenceCompareTo(prefix) < 0 ? prefix : after);
        for (var child = order.At(ref place); child != NodeStore.None; child = order.At(ref place))
        {
            place.Index++;
            var node = new NodeRef(store, child);
            if ((!after.IsEmpty && node.Name.SequenceEqual(after)) || (hides && SystemPaths.IsHidden(node.Path)))
            {
                continue;
            }

            if (!node.Name.StartsWith(prefix))
            {
                break;
            }

            if (children.Count == query.MaxChildren)
            {
                return (children, true);
            }

            children.Add(new ChildReport(node.Name.ToArray(), node.Kind, node.NumChildren, node.Stat.DataLength)
            {
                Subtree = Allows(node.Acl, Permissions.Read, query.Credentials) ? store.UsageOf(child) : null,
            });
        }

        return (children, false);
    }

    private SessionReport Describe(Credentials caller, long session, int timeout, int maxPaths)
    {
        var nodes = _state.Tree.EphemeralsOf(session);
        var (paths, examined) = (new List<string>(), 0);
        foreach (var node in nodes)
        {
            if (paths.Count == maxPaths || examined++ == MaxExaminedPaths)
            {
                break;
            }

            if (IsVisible(node.Path, caller))
            {
                paths.Add(Encoding.UTF8.GetString(node.Path));
            }
        }

        paths.Sort(StringComparer.Ordinal);
        return new SessionReport(session, timeout, nodes.Count, paths);
    }

    private bool IsVisible(ReadOnlySpan<byte> path, Credentials caller) =>
        new Visibility(caller, _skipAcl).MaySeeName(_state, path);

    private bool Allows(AclList acl, Permissions any, Credentials caller) =>
        new Visibility(caller, _skipAcl).Allows(acl, any);
}

/// <summary>A child of a node.</summary>
/// <param name="Name">Its name in UTF-8.</param>
/// <param name="Kind">The kind of the node.</param>
/// <param name="Children">The number of its children.</param>
/// <param name="DataLength">Bytes of its data.</param>
internal readonly record struct ChildReport(ReadOnlyMemory<byte> Name, NodeKind Kind, int Children, int DataLength)
{
    /// <summary>Its size with all descendants; null if the user may not read it.</summary>
    public QuotaUsage? Subtree { get; init; }
}

/// <summary>A part of a node's history, without the changes that the user may not see.</summary>
/// <param name="IsAllowed">Whether the user may read the history. If not, the rest is empty.</param>
/// <param name="Since">The report is complete after this transaction.</param>
/// <param name="Position">The log was searched up to this transaction. The next part begins after it.</param>
/// <param name="Last">The last transaction that this server had applied when the query began.</param>
/// <param name="Changes">The changes, oldest first.</param>
internal sealed record HistoryReport(bool IsAllowed, Zxid Since, Zxid Position, Zxid Last, IReadOnlyList<LoggedChange> Changes);

/// <summary>A query for a node by a user without a session.</summary>
/// <param name="Credentials">The user. ACLs apply as to a client.</param>
/// <param name="Path">The node's full path in UTF-8.</param>
internal sealed record NodeQuery(Credentials Credentials, ReadOnlyMemory<byte> Path)
{
    /// <summary>Only children after this name, in byte order; empty for all.</summary>
    public ReadOnlyMemory<byte> After { get; init; }

    /// <summary>Only children with this name prefix.</summary>
    public ReadOnlyMemory<byte> Prefix { get; init; }

    /// <summary>The maximum number of children.</summary>
    public int MaxChildren { get; init; } = 200;

    /// <summary>The maximum number of bytes of data.</summary>
    public int MaxBytes { get; init; } = 16 * 1024;
}

/// <summary>A node at one moment, without what the user may not read.</summary>
/// <param name="AppliedTo">The last transaction that this server had applied.</param>
internal sealed record NodeReport(Zxid AppliedTo)
{
    /// <summary>The stat, which ACLs do not protect; null when the node does not exist.</summary>
    public Stat? Stat { get; init; }

    /// <summary>The kind of the node.</summary>
    public NodeKind Kind { get; init; }

    /// <summary>The time to live of a TTL node in ms, else 0.</summary>
    public long Ttl { get; init; }

    /// <summary>Whether the user may read data and children. If not, both are empty.</summary>
    public bool IsReadable { get; init; }

    /// <summary>The beginning of the data. It is complete when it is as long as the stat says.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>The ACL, without password hashes unless the user may change it; null when the user may not read it.</summary>
    public AclList? Acl { get; init; }

    /// <summary>The children, in byte order of their names.</summary>
    public IReadOnlyList<ChildReport> Children { get; init; } = [];

    /// <summary>Whether more children follow.</summary>
    public bool HasMore { get; init; }
}

/// <summary>A session's connection to this server.</summary>
/// <param name="Session">The session.</param>
/// <param name="Address">The client's address; empty when it is connected through a gateway.</param>
/// <param name="Waiting">Its pending requests.</param>
/// <param name="Watches">The number of paths that it watches.</param>
/// <param name="Paths">The first of the watched paths that the ACLs allow the user to see.</param>
internal sealed record ClientReport(
    long Session, string Address, int Waiting, int Watches, IReadOnlyList<string> Paths);

/// <summary>Sessions of the ensemble, by id.</summary>
/// <param name="Total">The number of all sessions.</param>
/// <param name="Sessions">The sessions of this page.</param>
/// <param name="HasMore">Whether more sessions follow.</param>
internal sealed record SessionPage(int Total, IReadOnlyList<SessionReport> Sessions, bool HasMore);

/// <summary>A session of the ensemble.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Timeout">Its timeout in ms.</param>
/// <param name="Ephemerals">The number of its ephemeral nodes.</param>
/// <param name="Paths">The first paths of its ephemeral nodes that the ACLs allow the user to see.</param>
internal sealed record SessionReport(long Id, int Timeout, int Ephemerals, IReadOnlyList<string> Paths);
