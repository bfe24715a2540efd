using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Requests;

/// <content>What a client may do to restore a copy without being the administrator.</content>
internal sealed partial class RequestPreparer
{
    /// <summary>Ordinary writes also raise sequence numbers and versions. This limit is far from an overflow.</summary>
    private const uint MaxNumberOfWriter = 1 << 30;

    /// <summary>An upper bound of the bytes of a transaction besides one path, and its data or ACL.</summary>
    private const int FieldsOfTxn = 128;

    /// <summary>The minimum time in ms between two elections that a client causes by the epoch floor.</summary>
    private const int FloorInterval = 60_000;

    // The path of the last temporary child in the present multi.
    private ReadOnlyMemory<byte> _temporary;

    /// <summary>Whether the servers have an identity that bypasses all ACLs.</summary>
    public bool HasAdministrator { get; set; } = true;

    /// <summary>Returns whether the ensemble has a standby.</summary>
    public Func<bool> IsPaired { get; set; } = () => false;

    /// <summary>Returns the one of <see cref="RestoreFlags"/> that a request has; otherwise 0.</summary>
    public static int RestoreFlagOf(CreateRequest record) => record.Flags switch
    {
        RestoreFlags.RaiseSequence when record.Data.Length == sizeof(int) => RestoreFlags.RaiseSequence,
        >= RestoreFlags.AnyAcl and < RestoreFlags.RaiseSequence => RestoreFlags.AnyAcl,
        _ => 0,
    };

    /// <summary>Whether the node of a create exists only within its multi, to raise a sequence number.</summary>
    private static bool IsTemporary(CreateRequest record, in WriteRequest request, JuteReader rest) =>
        record.Flags == RestoreFlags.RaiseSequence
        && request is { Type: OpCode.Multi, SessionId: not 0 }
        && RestoreFrames.IsTemporary(record, ref rest);

    /// <summary>Whether the rest of a setData or setACL makes it a <see cref="RaiseVersionRequest"/>.</summary>
    private static bool RaisesVersion(in WriteRequest request, JuteReader rest) =>
        rest.Remaining == sizeof(int) && request is { Type: not OpCode.Multi, Who.IsRestoring: true };

    private ErrorCode RaiseVersion(
        ReadOnlyMemory<byte> path, int version, in WriteRequest request, TxnWriter writer, Zxid zxid, long wall)
    {
        var isOfData = request.Type == OpCode.SetData;
        if (Find(path.Span, Permissions.Read, Credentials.Server, out var node) is not ErrorCode.Ok and var missing)
        {
            return missing;
        }

        if (!MayRaise(path, node, isOfData ? Permissions.Write : Permissions.Admin, version, request.Who))
        {
            return ErrorCode.NoAuth;
        }

        var size = FieldsOfTxn + path.Length + (isOfData ? node.DataLength : node.Acl.Encoded.Length);
        if (version == -1 || size > rules.MaxTxnBytes)
        {
            return ErrorCode.BadArguments;
        }

        // Only the applied tree has the data.
        if (unchecked((uint)version <= (uint)(isOfData ? node.Version : node.AVersion))
            || !changes.AppliedTree.TryFind(path.Span, out var applied)
            || (isOfData && applied.Mzxid.Value != node.Mzxid))
        {
            return ErrorCode.BadVersion;
        }

        if (CheckMayStay(path.Span, node, request.Who) != ErrorCode.Ok
            || !dataCapacityTracker.TryReserve(0, passes: true, size))
        {
            return ErrorCode.SystemError;
        }

        if (isOfData)
        {
            (node.Version, node.Mzxid, node.Mtime) = (version, zxid.Value, wall);
            writer.SetData(OpCode.SetData, path.Span, applied.Data, applied.DataIsNull, version);
        }
        else
        {
            node.AVersion = version;
            writer.SetAcl(path.Span, node.Acl, version);
        }

        node.Zxid = zxid;
        changes.Put(path, node);
        return ErrorCode.Ok;
    }

    /// <summary>Whether a client may raise a number of a node, which writes with this permission increment.</summary>
    private bool MayRaise(
        ReadOnlyMemory<byte> path, in OutstandingNode node, Permissions permission, int number, Credentials caller)
    {
        if (Allows(node.Acl, permission, caller)
            && (unchecked((uint)number) <= MaxNumberOfWriter || Allows(node.Acl, Permissions.Admin, caller)))
        {
            return true;
        }

        // The client could also delete the node, and create it with another ACL.
        return node.Children == 0
            && !SystemPaths.IsPermanent(path.Span)
            && TrySplit(path.Span, out var parentLength)
            && changes.TryGet(ParentOf(path, parentLength).Span, out var parent)
            && Allows(parent.Acl, Permissions.Create, caller)
            && Allows(parent.Acl, Permissions.Delete, caller);
    }

    /// <summary>
    /// Whether a client may write the <see cref="EpochFloor"/> against its ACL. A client that controls the root node
    /// may do that once a minute, if the tree is empty or the servers have no administrator. It never lowers the floor.
    /// </summary>
    private bool MayWriteFloor(ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, Credentials caller, long wall) =>
        path.SequenceEqual(EpochFloor.Utf8Path)
        && EpochFloor.Decode(data).Value is > 0 and <= EpochFloor.MaxOfClient
        && (!changes.TryGet(path, out var floor) || Math.Abs(wall - floor.Mtime) >= FloorInterval)
        && changes.TryGet(RootPath.Span, out var root)
        && (root.Children == 1 || !HasAdministrator)
        && EpochFloor.Decode(data) >= StoredEpochFloor.Read(changes.AppliedTree)
        && !(ListsProtectedTrees() && AffectsOtherTrees(EpochFloor.Decode(data), wall))
        && Allows(root.Acl, Permissions.Admin, caller);

    /// <summary>
    /// In a pair, all trees follow the root tree, so a later pairing would also take them ahead of the clock. New trees
    /// begin at the shared floor, which a local one would replace.
    /// </summary>
    private bool AffectsOtherTrees(Epoch floor, long wall) =>
        IsPaired()
        || LossEpoch.TimeOf(floor) > wall + LossEpoch.ClockTolerance
        || (StoredEpochFloor.Read(changes.AppliedTree) != Epoch.None && !StoredEpochFloor.IsLocal(changes.AppliedTree));

    private bool ListsProtectedTrees() =>
        HasAdministrator && changes.TryGet(SystemPaths.Trees, out var trees) && trees.Children > 0;

    /// <summary>Returns the data of such a floor. That client has no right to raise other trees' tokens.</summary>
    private ReadOnlySpan<byte> FloorOfClient(ReadOnlySpan<byte> data) =>
        ListsProtectedTrees() ? EpochFloor.KeepLocal(data) : data;

    /// <summary>Whether a client may create <see cref="SystemPaths.RestoreMark"/>: it controls an empty tree.</summary>
    private bool MayMarkRestore(ReadOnlySpan<byte> path, Credentials caller) =>
        Ascii.Equals(path, SystemPaths.RestoreMark)
        && changes.TryGet(RootPath.Span, out var root) && root.Children == 1
        && !(changes.TryGet(SystemPaths.Trees, out var trees) && trees.Children > 0)
        && Allows(root.Acl, Permissions.Admin, caller);

    /// <summary>Whether a change exceeds a hard quota. A restore may exceed those that its client may change.</summary>
    private bool ExceedsQuota(
        ReadOnlySpan<byte> path, int count, int bytes, Credentials caller, ReserveUse reserve = ReserveUse.Never) =>
        rules.EnforceQuota && changes.Usage.Exceeds(
            path, count, bytes, !caller.IsRestoring ? null : rules.SkipAcl ? Credentials.Server : caller, reserve);
}
