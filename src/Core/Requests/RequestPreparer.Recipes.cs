using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <content>The rules for the recipes of GrainKeeper's client: tries, placeholders, and the use of reserves.</content>
internal sealed partial class RequestPreparer
{
    /// <summary>
    /// The sequence number from which a lock's numbers restart. It is well below the overflow, because a waiter of
    /// kazoo or Curator would take a later entry with a negative number for its predecessor.
    /// </summary>
    private const uint LockNumberLimit = 2_000_000_000;

    /// <summary>
    /// From this number on, an occupied queue admits no entry, so that it drains. If the numbers wrapped to 0, kazoo
    /// would be admitted again, and would ignore holders with short negative numbers.
    /// </summary>
    private const uint LockDrainNumber = 4_000_000_000;

    /// <summary>The placeholder in a reserve that the last prepared request leaves unused; or empty.</summary>
    public ReadOnlyMemory<byte> ReleasedInReserve { get; private set; }

    /// <summary>
    /// If a request creates a persistent node where an unwritten <see cref="Placeholder"/> exists, creates the
    /// transaction that makes it stay. It must precede the answer NodeExists, on which the program relies.
    /// </summary>
    /// <returns>False if the last prepared request needs no such transaction.</returns>
    public bool TryKeepPlaceholder(Zxid zxid, long wall, out ReadOnlyMemory<byte> payload)
    {
        payload = default;
        if (Result != ErrorCode.NodeExists || _wantedPlaceholder.IsEmpty)
        {
            return false;
        }

        // Setting the same ACL triggers no watch, and leaves the version of the data.
        Invariant.That(changes.TryGet(_wantedPlaceholder.Span, out var node));
        (node.AVersion, node.Zxid) = (After(node.AVersion), zxid);
        changes.Put(_wantedPlaceholder, node);
        _scratch.Clear();
        var writer = new TxnWriter(_scratch);
        writer.Begin(new TxnHeader(0, 0, wall, OpCode.SetAcl));
        writer.SetAcl(_wantedPlaceholder.Span, node.Acl, node.AVersion);
        writer.End();
        payload = _slabAllocator.Take(_scratch);
        return true;
    }

    /// <summary>Whether a conditional create belongs to a try. A waiter's entry has no limit for its rivals.</summary>
    private static bool IsOfTry(in CreateRequest create, JuteReader condition) =>
        Placeholder.IsMode((CreateMode)create.Flags) || condition.ReadInt() != int.MaxValue;

    /// <summary>Whether a placeholder may be deleted without waiting for its first child.</summary>
    private static bool IsEmptyInReserve(in OutstandingNode node) =>
        node is { Children: 0, IsUnwritten: true } && Placeholder.UsesReserve(node.Lifetime);

    /// <summary>The parents of refused tries could fill a reserve. A waiter still needs its parent.</summary>
    private void ReleaseEmptyParent(ReadOnlyMemory<byte> path)
    {
        var parentPath = ParentOf(path, path.Span.LastIndexOf((byte)'/'));
        Invariant.That(changes.TryGet(parentPath.Span, out var parent));
        if (IsEmptyInReserve(parent))
        {
            ReleasedInReserve = parentPath;
        }
    }

    /// <summary>Returns the error of a create of a persistent node that exists.</summary>
    private ErrorCode RefuseExisting(ReadOnlyMemory<byte> path, in OutstandingNode node, Credentials caller)
    {
        _wantedPlaceholder = node.IsUnwritten ? path : default;
        return CheckMayStay(path.Span, node, caller) is not ErrorCode.Ok and var full ? full : ErrorCode.NodeExists;
    }

    /// <summary>Refuses to turn a placeholder into data if only a reserve has space for it.</summary>
    private ErrorCode CheckMayStay(ReadOnlySpan<byte> path, in OutstandingNode node, Credentials caller)
    {
        if (!Placeholder.UsesReserve(node.Lifetime) || !node.IsUnwritten)
        {
            return ErrorCode.Ok;
        }

        if (rules.EnforceQuota && !caller.IsRestoring && changes.Usage.HasTooManyNodes(path))
        {
            return ErrorCode.QuotaExceeded;
        }

        return dataCapacityTracker.Available.PersistentData > 0 ? ErrorCode.Ok : ErrorCode.SystemError;
    }

    /// <summary>Below a parent that was protected later, clients might be unable to create the node again.</summary>
    private bool CanBeCreatedAgain(ReadOnlyMemory<byte> path, in OutstandingNode node) =>
        TrySplit(path.Span, out var slash) && changes.TryGet(ParentOf(path, slash).Span, out var parent)
        && (!Placeholder.HasParentChanged(node.Lifetime, parent.AVersion) || parent.Acl.SequenceEqual(node.Acl));

    /// <summary>Reads and evaluates the condition of a <see cref="ConditionalCreate"/>.</summary>
    private bool HasRivals(ReadOnlyMemory<byte> path, Credentials caller, ref JuteReader condition)
    {
        var (left, text) = (condition.ReadInt(), condition.ReadBuffer().ToArray());
        return TrySplit(path.Span, out var slash) && ParentOf(path, slash) is var queue
            && changes.TryGet(queue.Span, out var parent) && parent.Children >= left
            && Allows(parent.Acl, Permissions.Read, caller) && Allows(parent.Acl, Permissions.Create, caller)
            && !changes.VisitChildren(queue.Span, (name, kind) => !IsRival(name, kind, parent.CVersion) || --left > 0);

        bool IsRival(ReadOnlySpan<byte> name, NodeKind kind, int next) => name.IndexOf(text) >= 0
            && LockQueue.IsEntry(name, kind == NodeKind.Ephemeral, out var sequence) && unchecked(sequence - next) < 0;
    }

    /// <summary>
    /// Handles a sequential create from <see cref="LockNumberLimit"/> on. kazoo and Curator sort numbers as texts, so a
    /// negative one would overtake the holder. The numbers of a lock therefore restart when its queue is empty. The
    /// transaction contains the parent's new number, so a replica needs no such rule. Other nodes keep counting.
    /// </summary>
    /// <returns>False if the entry must be refused until the queue is empty.</returns>
    private bool TryNumberLockEntry(ref NewNode node, in WriteRequest request)
    {
        // Curator gives its prefix to persistent nodes too, such as items. Only kazoo has persistent entries.
        var prefix = node.Path.Span[(node.Path.Span.LastIndexOf((byte)'/') + 1)..];
        if (!LockQueue.IsEntry(SequentialNodeName.Append(prefix, 0), isEphemeral: false, out _)
            || (node.Kind != NodeKind.Ephemeral && !prefix.EndsWith("lock__"u8)))
        {
            return true;
        }

        if (changes.VisitChildren(node.ParentPath.Span, static (name, kind) => !LockQueue.TrySplit(name, out _, out _)))
        {
            // The number counts the creates, including those of the remaining children.
            node.Parent.CVersion = node.Parent.Children;
            return true;
        }

        // Only GrainKeeper's client compares numbers by their differences.
        return (request.CachesReply || request.IsConditional) && (uint)node.Parent.CVersion < LockDrainNumber;
    }

    /// <summary>Whether a change exceeds a hard quota, with the reserve of <see cref="ReservePolicy"/>.</summary>
    private bool ExceedsQuota(in WriteRequest request, ReadOnlySpan<byte> path, CreateMode mode, int count, int bytes)
        => ExceedsQuota(path, count, bytes, request.Who)
            && ExceedsQuota(path, count, bytes, request.Who, ReservePolicy.UseOf(request, path, mode));
}
