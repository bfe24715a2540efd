using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <content>The steps of a create. Their order determines which error a client gets, and is ZooKeeper's.</content>
internal sealed partial class RequestPreparer
{
    private ErrorCode Create(
        OpCode type,
        ReadOnlyMemory<byte> path,
        CreateRequest record,
        in WriteRequest request,
        TxnWriter writer,
        Zxid zxid,
        long wall,
        bool isTemporary = false)
    {
        var node = new NewNode { Path = path, IsTemporary = isTemporary };
        var code = DecodeMode(ref node, type, record, request);
        code = code == ErrorCode.Ok ? FindAclAndParent(ref node, record, request.Who) : code;
        code = code == ErrorCode.Ok ? Authorize(ref node, record, request, wall) : code;
        if (node.IsFloorOfClient)
        {
            record = new(record.Path, FloorOfClient(record.Data), false, record.Acl, record.Flags);
        }

        var capacity = dataCapacityTracker.Available;
        code = code == ErrorCode.Ok ? ChoosePath(ref node, request) : code;
        code = code == ErrorCode.Ok ? ReserveSpace(ref node, record.Data.Length, request) : code;
        if (code != ErrorCode.Ok)
        {
            return code;
        }

        var lifetime = node.LifetimeOf(request.SessionId, record.Ttl);
        var sequence = node.NextSequence(record.Data);

        // Until a vote commits, other creates can raise the parent's number, whose encoding then takes more bytes.
        var written = _isDryRun && !node.IsSequential ? int.MaxValue : sequence;
        writer.Create(type, node.Path.Span, record.Data, record.DataIsNull, node.Acl, node.Kind, lifetime, written);
        if (IsTxnTooLarge)
        {
            dataCapacityTracker.Set(capacity);
            return ErrorCode.BadArguments;
        }

        PutParent(ref node, sequence, zxid);
        PutCreated(node, lifetime, record.Data.Length, zxid, wall);
        return ErrorCode.Ok;
    }

    private ErrorCode DecodeMode(ref NewNode node, OpCode type, in CreateRequest record, in WriteRequest request)
    {
        // An atomic commit has no restore flags, because a leader of an earlier version may have to finish it.
        node.RestoreFlag = request.SessionId == 0 ? 0 : RestoreFlagOf(record);
        node.Mode = (CreateMode)(record.Flags - node.RestoreFlag);
        if (node.IsPlaceholder && request.Type == OpCode.Create2 && record.Data.IsEmpty)
        {
            node.Kind = NodeKind.Ttl;
            return ErrorCode.Ok;
        }

        // Operations of an atomic commit have no session that could own an ephemeral node.
        var code = KindOf(type, node.Mode, record.Ttl, out node.Kind, out node.IsSequential);
        return code == ErrorCode.Ok && node.Kind == NodeKind.Ephemeral && request.SessionId == 0
            ? ErrorCode.EphemeralOnLocalSession
            : code;
    }

    /// <summary>Decodes the create mode (CreateMode.fromFlag), and checks that the operation allows it.</summary>
    private ErrorCode KindOf(OpCode type, CreateMode mode, long ttl, out NodeKind kind, out bool sequential)
    {
        kind = mode switch
        {
            CreateMode.Ephemeral or CreateMode.EphemeralSequential => NodeKind.Ephemeral,
            CreateMode.Container => NodeKind.Container,
            CreateMode.PersistentTtl or CreateMode.PersistentSequentialTtl => NodeKind.Ttl,
            _ => NodeKind.Persistent,
        };
        sequential = mode is CreateMode.PersistentSequential or CreateMode.EphemeralSequential
            or CreateMode.PersistentSequentialTtl;
        if (!Enum.IsDefined(mode))
        {
            return ErrorCode.BadArguments;
        }

        if (kind == NodeKind.Ttl && !rules.TtlNodes)
        {
            return ErrorCode.Unimplemented;
        }

        var matches = type switch
        {
            OpCode.CreateContainer => kind == NodeKind.Container,
            OpCode.CreateTtl => kind == NodeKind.Ttl && ttl is > 0 and <= MaxTtl,
            _ => kind is NodeKind.Persistent or NodeKind.Ephemeral,
        };
        return matches ? ErrorCode.Ok : ErrorCode.BadArguments;
    }

    private ErrorCode FindAclAndParent(ref NewNode node, in CreateRequest record, Credentials caller)
    {
        if (!TrySplit(node.Path.Span, out var parentLength))
        {
            return ErrorCode.BadArguments;
        }

        var inherits = AclResolver.IsInherited(record.Acl, out var isDerived)
            && node.RestoreFlag != RestoreFlags.AnyAcl;
        var acl = inherits ? AclList.Inherited : _acls.Resolve(record.Acl, caller);
        if (acl is null && (node.RestoreFlag != RestoreFlags.AnyAcl || !caller.IsSuper))
        {
            return ErrorCode.InvalidAcl;
        }

        node.Acl = acl ?? AclJuteConverter.ToList(record.Acl);
        node.ParentPath = ParentOf(node.Path, parentLength);
        if (!changes.TryGet(node.ParentPath.Span, out node.Parent))
        {
            return ErrorCode.NoNode;
        }

        if (inherits)
        {
            node.Acl = isDerived ? node.Parent.Acl.OfChildren : node.Parent.Acl;
            _inheritedInDryRun?.Enqueue(node.Acl);
        }

        return ErrorCode.Ok;
    }

    /// <summary>Checks the permission CREATE, and its exceptions for restores.</summary>
    private ErrorCode Authorize(ref NewNode node, in CreateRequest record, in WriteRequest request, long wall)
    {
        if (node.IsTemporary)
        {
            var number = BinaryPrimitives.ReadInt32BigEndian(record.Data);
            if (!MayRaise(node.ParentPath, node.Parent, Permissions.Create, number, request.Who))
            {
                return ErrorCode.NoAuth;
            }

            _temporary = node.Path;
            return ErrorCode.Ok;
        }

        var isPlain = (CreateMode)record.Flags == CreateMode.Persistent && request.SessionId != 0;
        if (Allows(node.Parent.Acl, Permissions.Create, request.Who)
            || (isPlain && MayMarkRestore(node.Path.Span, request.Who)))
        {
            var raises = node.RestoreFlag == RestoreFlags.RaiseSequence;
            return raises && !Allows(node.Parent.Acl, Permissions.Admin, request.Who) ? ErrorCode.NoAuth : ErrorCode.Ok;
        }

        if (!isPlain || !MayWriteFloor(node.Path.Span, record.Data, request.Who, wall))
        {
            return ErrorCode.NoAuth;
        }

        (node.Acl, node.IsFloorOfClient) = (AclList.ReadOnly, true);
        return ErrorCode.Ok;
    }

    /// <summary>Appends the sequence number, and checks that a node may be added at the resulting path.</summary>
    private ErrorCode ChoosePath(ref NewNode node, in WriteRequest request)
    {
        if (node.IsSequential)
        {
            if ((uint)node.Parent.CVersion >= LockNumberLimit && !TryNumberLockEntry(ref node, request))
            {
                // QuotaExceeded is unknown to older versions of kazoo, and would end their connection's thread.
                return ErrorCode.SystemError;
            }

            node.Path = SequentialNodeName.Append(node.Path.Span, node.Parent.CVersion);
        }

        var path = node.Path.Span;
        if (!PathValidator.Check(path).IsValid || IsForbiddenTree(path, node.Kind))
        {
            return ErrorCode.BadArguments;
        }

        if (changes.TryGet(path, out var existing))
        {
            return node.Mode == CreateMode.Persistent && request.Type != OpCode.Multi
                ? RefuseExisting(node.Path, existing, request.Who)
                : ErrorCode.NodeExists;
        }

        if (rules.ListsTrees && !ensemble.CanAddTree && SystemPaths.IsTree(path))
        {
            return ErrorCode.QuotaExceeded;
        }

        return node.Parent.Kind == NodeKind.Ephemeral ? ErrorCode.NoChildrenForEphemerals : ErrorCode.Ok;
    }

    /// <summary>Checks the quotas, and takes the node's size from the capacity.</summary>
    private ErrorCode ReserveSpace(ref NewNode node, int dataLength, in WriteRequest request)
    {
        var path = node.Path.Span;
        var coordinates = ReservePolicy.Coordinates(request, path, node.Mode);
        if (!node.IsTemporary && ExceedsQuota(request, path, node.Mode, 1, dataLength)
            && !(coordinates && dataLength == 0 && ReservePolicy.DrainsQueue(path, node.Kind, node.Parent, changes)))
        {
            return ErrorCode.QuotaExceeded;
        }

        var size = SizeOf(path, dataLength);
        node.UsesReserve = node.IsPlaceholder
            && (size > dataCapacityTracker.Available.PersistentData || ExceedsQuota(path, 1, 0, request.Who));
        var passes = coordinates || node.Kind is NodeKind.Ephemeral or NodeKind.Container;
        return dataCapacityTracker.TryReserve(size, passes, size) ? ErrorCode.Ok : ErrorCode.SystemError;
    }

    private void PutParent(ref NewNode node, int sequence, Zxid zxid)
    {
        ref var parent = ref node.Parent;
        parent.CVersion = sequence;
        if (node.IsSequential && node.Kind == NodeKind.Ephemeral && parent.Children > 0)
        {
            LockStep = new LockStep(parent.Czxid, IsRelease: false);
        }

        parent.Children++;
        parent.Pzxid = zxid.Value;
        parent.Zxid = zxid;
        changes.Put(node.ParentPath, parent);
    }

    private void PutCreated(in NewNode created, long lifetime, int dataLength, Zxid zxid, long wall)
    {
        var path = created.Path;
        var node = new OutstandingNode
        {
            Zxid = zxid,
            Exists = true,
            Kind = created.Kind,
            Czxid = zxid.Value,
            Mzxid = zxid.Value,
            Pzxid = zxid.Value,
            Ctime = wall,
            Lifetime = lifetime,
            Mtime = wall,
            Acl = created.Acl,
            DataLength = dataLength,
        };
        changes.Put(path, node, created: true);
        NoteUsage(zxid, path.Span, 1, dataLength);
    }

    /// <summary>What the steps of a create have determined so far.</summary>
    private struct NewNode
    {
        public ReadOnlyMemory<byte> Path;
        public ReadOnlyMemory<byte> ParentPath;
        public OutstandingNode Parent;
        public AclList Acl;
        public int RestoreFlag;
        public CreateMode Mode;
        public NodeKind Kind;
        public bool IsSequential;
        public bool IsTemporary;
        public bool IsFloorOfClient;
        public bool UsesReserve;

        public readonly bool IsPlaceholder => Placeholder.IsMode(Mode);

        /// <summary>Returns the parent's sequence number after the create.</summary>
        public readonly int NextSequence(ReadOnlySpan<byte> data) => RestoreFlag == RestoreFlags.RaiseSequence
            ? unchecked((int)Math.Max((uint)Parent.CVersion, BinaryPrimitives.ReadUInt32BigEndian(data)))
            : unchecked(Parent.CVersion + 1);

        public readonly long LifetimeOf(long session, long ttl) => Kind switch
        {
            NodeKind.Ephemeral => session,
            NodeKind.Ttl => IsPlaceholder ? Placeholder.LifetimeOf(Mode, UsesReserve, Parent.AVersion) : ttl,
            _ => 0,
        };
    }
}
