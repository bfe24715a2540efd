using GrainKeeper.Client;
using GrainKeeper.Common.Restore;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.History;

/// <summary>The operations that restore nodes to an earlier state. Ephemeral nodes are excluded, because they belong to their sessions.</summary>
internal sealed class RestorePlan
{
    private readonly List<TreeOperation.Create> _created = [];
    private readonly List<TreeOperation.SetData> _changed = [];
    private readonly List<TreeOperation.Delete> _deleted = [];
    private readonly Dictionary<string, int> _deletedChildren = new(StringComparer.Ordinal);

    /// <summary>The nodes that are created even if they existed only for locks.</summary>
    internal HashSet<string> Needed { get; } = new(StringComparer.Ordinal);

    internal int Created => _created.Count;

    internal int Changed => _changed.Count;

    internal int Deleted => _deleted.Count;

    /// <summary>The ACLs to set. Transactions cannot contain them.</summary>
    internal List<(string Path, AclList Acl)> Acls { get; } = [];

    /// <summary>Nodes with an unknown earlier state: the log does not contain it.</summary>
    internal List<string> Unknown { get; } = [];

    /// <summary>Nodes that keep a later state, because of ephemeral nodes, records or children.</summary>
    internal List<string> Skipped { get; } = [];

    /// <summary>The nodes that are created.</summary>
    internal IEnumerable<string> CreatedPaths => _created.Select(c => c.Path);

    internal bool IsEmpty => Created + Changed + Deleted + Acls.Count == 0;

    /// <summary>The operations in a valid order: parents are created before their children, and deleted after them.</summary>
    internal IEnumerable<TreeOperation> Operations =>
    [
        .. _deleted.OrderByDescending(d => d.Path, StringComparer.Ordinal), .. _created.OrderBy(c => c.Path, StringComparer.Ordinal), .. _changed,
    ];

    /// <summary>Compares the earlier state of a node with the present one, and adds the necessary operations.</summary>
    /// <param name="past">The earlier state.</param>
    /// <param name="present">The present state; null when the node does not exist.</param>
    internal void Add(HistoricalNode past, NodeDetails? present)
    {
        if (past.Kind == NodeKind.Ephemeral || present?.Kind == NodeKind.Ephemeral)
        {
            if (past.Exists != false || present is not null)
            {
                Skipped.Add(past.Path);
            }

            return;
        }

        if (past.Exists == false)
        {
            if (present is not null)
            {
                _deleted.Add(new TreeOperation.Delete(past.Path));
                var parent = SequenceNumbers.ParentOf(past.Path);
                _deletedChildren[parent] = _deletedChildren.GetValueOrDefault(parent) + 1;
            }
        }
        else if (present is null)
        {
            Create(past);
        }
        else if (!NodeDifference.Of(past.Content, present.Content).Kind)
        {
            Change(past, present);
        }
        else if (present.Stat.NumChildren == _deletedChildren.GetValueOrDefault(past.Path))
        {
            // The node was deleted, and created again as another kind.
            _deleted.Add(new TreeOperation.Delete(past.Path));
            Create(past);
        }
        else
        {
            Skipped.Add(past.Path);
            Change(past, present);
        }
    }

    private static AclList WithoutHiddenDigests(HistoricalNode past, AclList acl)
    {
        ExportAclEntry.RequireDigests(past.Path, past.IsAclStored ? null : acl.Select(ExportAclEntry.Of));
        return acl;
    }

    private void Create(HistoricalNode past)
    {
        if (past is not { Data: { } data, Acl: { } acl, Kind: { } kind })
        {
            Unknown.Add(past.Path);
            return;
        }

        if (past.IsOnlyForLocks && !Needed.Contains(past.Path))
        {
            return;
        }

        Needed.Add(SequenceNumbers.ParentOf(past.Path));
        var mode = RestoreRequests.ModeOf(kind);
        _created.Add(new TreeOperation.Create(past.Path, data, mode, WithoutHiddenDigests(past, acl), past.TimeToLive)
        {
            DataIsNull = past.DataIsNull,
            IsCopy = true,
        });
    }

    private void Change(HistoricalNode past, NodeDetails present)
    {
        if ((past.HasDataChangedSince && past.Data is null) || (past.HasAclChangedSince && past.Acl is null))
        {
            Unknown.Add(past.Path);
            return;
        }

        var difference = NodeDifference.Of(past.Content, present.Content);
        if (past is { HasDataChangedSince: true, Data: { } data } && difference.Data)
        {
            var change = new TreeOperation.SetData(past.Path, data, present.Stat.Version);
            _changed.Add(change with { DataIsNull = past.DataIsNull });
        }

        if (past is { HasAclChangedSince: true, Acl: { } acl } && difference.Acl)
        {
            Acls.Add((past.Path, WithoutHiddenDigests(past, acl)));
        }
    }
}

/// <summary>The state of a node at an earlier zxid, reconstructed from the log. Values that the log does not contain are null.</summary>
/// <param name="path">The node.</param>
/// <param name="at">The zxid.</param>
internal sealed class HistoricalNode(string path, long at)
{
    private long _aclZxid;

    internal string Path => path;

    /// <summary>Whether the node existed.</summary>
    internal bool? Exists { get; private set; }

    internal ReadOnlyMemory<byte>? Data { get; private set; }

    /// <summary>The change that <see cref="Data"/> is taken from; 0 without one.</summary>
    internal long DataZxid { get; private set; }

    internal bool DataIsNull { get; private set; }

    internal AclList? Acl { get; private set; }

    /// <summary>Whether the server has masked nothing in the ACL.</summary>
    internal bool IsAclStored { get; private set; }

    internal NodeKind? Kind { get; private set; }

    internal TimeSpan? TimeToLive { get; private set; }

    internal int? DataVersion { get; private set; }

    internal int? AclVersion { get; private set; }

    /// <summary>Whether it was created for a lock, and not written afterwards.</summary>
    internal bool IsOnlyForLocks { get; private set; }

    internal NodeContent Content => new(Data, DataIsNull, Acl, Kind, TimeToLive);

    /// <summary>Whether the data may have changed since.</summary>
    internal bool HasDataChangedSince { get; private set; }

    /// <summary>Whether the ACL may have changed since.</summary>
    internal bool HasAclChangedSince { get; private set; }

    /// <summary>Whether the node may have changed since.</summary>
    internal bool HasChangedSince => HasDataChangedSince || HasAclChangedSince;

    /// <summary>Whether ACLs may hide some of its changes.</summary>
    internal bool MayHaveGaps { get; private set; }

    /// <summary>Whether its parent got another ACL later, which may forbid clients to create it again.</summary>
    internal bool HasOlderAclThan(HistoricalNode? parent) =>
        parent is { Acl: { } acl } && parent._aclZxid > _aclZxid && !acl.Equals(Acl);

    /// <summary>Applies a child's change. The servers may keep a parent of data, with its sequence number.</summary>
    internal void ApplyToChild(NodeChange change) => IsOnlyForLocks &=
        change is not { Type: NodeChangeType.Created, CreatesPlaceholder: false, Kind: not NodeKind.Ephemeral };

    /// <summary>Applies the next change of the node.</summary>
    internal void Apply(NodeChange change)
    {
        MayHaveGaps |= change.MayHaveGaps;
        if (change.Zxid > at)
        {
            // The first later change shows whether the node existed: only a creation means that it did not.
            Exists ??= change.Type != NodeChangeType.Created;
            HasDataChangedSince |= change.Type != NodeChangeType.AclChanged;
            HasAclChangedSince |= change.Type != NodeChangeType.DataChanged;
            return;
        }

        Exists = change.Type != NodeChangeType.Deleted;
        DataIsNull = change.Type == NodeChangeType.AclChanged ? DataIsNull : change.DataIsNull;
        DataZxid = change.Type == NodeChangeType.AclChanged ? DataZxid : change.Zxid;
        _aclZxid = change.Type == NodeChangeType.DataChanged ? _aclZxid : change.Zxid;
        IsAclStored = change.IsAclStored;
        IsOnlyForLocks = change.CreatesPlaceholder;
        switch (change.Type)
        {
            case NodeChangeType.Created:
                (Data, Acl, Kind, TimeToLive) = (change.Data, change.Acl, change.Kind, change.TimeToLive);
                (DataVersion, AclVersion) = (0, 0);
                break;
            case NodeChangeType.DataChanged:
                (Data, DataVersion) = (change.Data, change.Version);
                break;
            case NodeChangeType.AclChanged:
                (Acl, AclVersion) = (change.Acl, change.Version);
                break;
            default:
                (Data, Acl, Kind, TimeToLive) = (null, null, null, null);
                break;
        }
    }
}
