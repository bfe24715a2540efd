using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// Converts requests to transactions, on the leader only (ZooKeeper's PrepRequestProcessor). It checks each request against the tree as it will be
/// after all earlier proposals, and writes the resulting values to the transaction. A request that fails becomes an error transaction, which uses up
/// a zxid. This keeps the error reply in order with the session's other replies, and delays it until everything that the check relied on is
/// committed.
/// </summary>
/// <remarks>
/// Free memory and disk are checked last, and decided transactions of several participants are never refused. Syncs,
/// repeated writes and requests of expired or moved sessions get no zxid, and are answered after the last proposal
/// before them. A transaction above the size limit gets BadArguments, also if only the ACL "auth" or "inherit" makes it
/// so large; a recursive removal gets NotEmpty, and a participant votes No.
/// </remarks>
/// <param name="changes">The tree with all outstanding proposals.</param>
/// <param name="rules">The options.</param>
/// <param name="ensemble">The ensemble, for reconfigurations.</param>
/// <param name="dataCapacityTracker">The remaining capacity for data.</param>
/// <param name="seed">Seeds the hash function.</param>
internal sealed partial class RequestPreparer(OutstandingChanges changes, RequestPreparerOptions rules, IReconfigurationContext ensemble, DataCapacityTracker dataCapacityTracker, ulong seed)
{
    private const long MaxTtl = (1L << 40) - 1;
    private readonly AclResolver _acls = new(seed);
    private bool _isDryRun;
    private Queue<AclList>? _inheritedInDryRun;
    private readonly ByteBuffer _scratch = new();
    private readonly SlabAllocator _slabAllocator = new();
    private readonly List<ReadOnlyMemory<byte>> _paths = [];
    private ReadOnlyMemory<byte> _wantedPlaceholder;

    /// <summary>The new configuration if the last prepared transaction is a reconfiguration; otherwise null.</summary>
    public QuorumConfiguration? Reconfigured { get; private set; }

    /// <summary>What the last prepared request does to a lock with further contenders; otherwise null.</summary>
    public LockStep? LockStep { get; private set; }

    /// <summary>The result of the last prepared request. After an error, it has changed nothing.</summary>
    public ErrorCode Result { get; private set; }

    /// <summary>
    /// Whether the written operations leave no byte for the end marker. No log would accept such a transaction. It can
    /// be much larger than its request, because the ACLs <c>auth</c> and <c>inherit</c> are replaced.
    /// </summary>
    private bool IsTxnTooLarge => _scratch.Length >= rules.MaxTxnBytes;

    /// <summary>Prepares a request.</summary>
    /// <param name="request">The request; its session has been checked.</param>
    /// <param name="zxid">The zxid that its transaction will have.</param>
    /// <param name="wall">Milliseconds since the Unix epoch.</param>
    /// <param name="payload">The transaction.</param>
    /// <returns>
    /// False when there is nothing to propose: the request deletes an empty container or an expired TTL node, but that node no longer qualifies.
    /// </returns>
    public bool TryPrepare(in WriteRequest request, Zxid zxid, long wall, out ReadOnlyMemory<byte> payload)
    {
        _scratch.Clear();
        _removed = 0;
        _visitedBefore = changes.Visited;
        Reconfigured = null;
        LockStep = null;
        _wantedPlaceholder = ReleasedInReserve = default;
        var writer = new TxnWriter(_scratch);
        writer.Begin(HeaderOf(request, request.Type, wall));
        var code = Result = PrepareAny(request, writer, zxid, wall);
        LockStep = request.Type == OpCode.Multi ? null : LockStep;
        if (code == ErrorCode.Nothing)
        {
            payload = default;
            return false;
        }

        if (code != ErrorCode.Ok)
        {
            _scratch.Clear();
            writer.Begin(HeaderOf(request, OpCode.Error, wall));
            writer.Error(code);
        }

        writer.End();
        payload = _slabAllocator.Take(_scratch);
        return true;
    }

    /// <summary>
    /// Creates a transaction for a closing session that has too many nodes for one closeSession transaction. It sets
    /// the <see cref="SessionTable.EndingTimeout"/>, or deletes some of the nodes if the session has that mark.
    /// </summary>
    /// <returns>False when the remaining nodes fit into the closeSession transaction. No transaction is created then.</returns>
    public bool TryTrimSession(long sessionId, bool isMarked, Zxid zxid, long wall, out ReadOnlyMemory<byte> payload)
    {
        payload = default;
        if (!changes.CollectEphemerals(sessionId, rules.MaxTxnBytes, _paths))
        {
            _scratch.Clear();
            var writer = new TxnWriter(_scratch);
            if (isMarked)
            {
                writer.Begin(new TxnHeader(sessionId, 0, wall, OpCode.Multi));
                foreach (var path in _paths)
                {
                    writer.Delete(OpCode.Delete, path.Span);
                    PutDeleted(path, zxid);
                }
            }
            else
            {
                writer.Begin(new TxnHeader(sessionId, WriteRequest.Renewal, wall, OpCode.CreateSession));
                writer.CreateSession(SessionTable.EndingTimeout);
            }

            writer.End();
            payload = _slabAllocator.Take(_scratch);
        }

        _paths.Clear();
        return !payload.IsEmpty;
    }

    private ErrorCode PrepareAny(in WriteRequest request, TxnWriter writer, Zxid zxid, long wall)
    {
        try
        {
            var reader = new JuteReader(request.Body.Span);
            switch (request.Type)
            {
                case OpCode.CreateSession:
                    writer.CreateSession(reader.ReadInt(), request.CachesReply ? reader.ReadInt() : 0);
                    return ErrorCode.Ok;
                case OpCode.CloseSession:
                    CloseSession(request.SessionId, writer, zxid);
                    return ErrorCode.Ok;
                case OpCode.DeleteContainer:
                    var collectable = PathRecord.Read(ref reader);
                    return DeleteCollectable(PathAt(request.Body, 0, collectable.Path.Length), writer, zxid, wall);
                case OpCode.Multi:
                    return Multi(request, ref reader, writer, zxid, wall);
                case OpCode.Reconfig when request.SessionId == 0 && request.Body.Span.IndexOf("\nversion="u8) >= 0:
                    // Only the addresses have changed, so the list keeps the version of its reconfiguration.
                    SetServerList(request.Body.ToArray(), writer, zxid, wall);
                    return ErrorCode.Ok;
                case OpCode.Reconfig when request.SessionId == 0:
                    byte[] list = [.. request.Body.Span, .. Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"\nversion={zxid.Value:x}"))];
                    SetServerList(list, writer, zxid, wall);
                    return ErrorCode.Ok;
                case OpCode.Reconfig:
                    return rules.Reconfiguration ? Reconfigure(ReconfigRequest.Read(ref reader), request.Who, writer, zxid, wall) : ErrorCode.ReconfigDisabled;
                default:
                    return Operation(request.Type, request, ref reader, writer, zxid, wall);
            }
        }
        catch (JuteFormatException)
        {
            return ErrorCode.MarshallingError;
        }
    }

    private static TxnHeader HeaderOf(in WriteRequest request, OpCode type, long wall) =>
        new(request.SessionId, request.Cxid, wall, type, request.CachesReply);

    private ErrorCode DeleteCollectable(ReadOnlyMemory<byte> path, TxnWriter writer, Zxid zxid, long wall)
    {
        if (SystemPaths.IsPermanent(path.Span) || !changes.TryGet(path.Span, out var node) || node.Children > 0)
        {
            return ErrorCode.Nothing;
        }

        var due = node.Kind switch
        {
            NodeKind.Container => node.CVersion > 0,
            NodeKind.Ttl when !Placeholder.Is(node.Kind, node.Lifetime) => wall - node.Mtime > node.Lifetime,
            _ => (IsEmptyInReserve(node) || Placeholder.IsUnused(node.Kind, node.Lifetime, node.Stat, wall))
                && CanBeCreatedAgain(path, node),
        };
        if (!due)
        {
            return ErrorCode.Nothing;
        }

        writer.Delete(OpCode.DeleteContainer, path.Span);
        PutDeleted(path, zxid);
        return ErrorCode.Ok;
    }

    private ErrorCode Reconfigure(in ReconfigRequest request, Credentials caller, TxnWriter writer, Zxid zxid, long wall)
    {
        if (ensemble.IsReconfigurationPending)
        {
            return ErrorCode.ReconfigInProgress;
        }

        if (ensemble.Current is not { } current)
        {
            return ErrorCode.Unimplemented;
        }

        if (request.CurrentConfiguration != -1 && request.CurrentConfiguration != current.Version.Value)
        {
            return ErrorCode.BadVersion;
        }

        if (ReconfigurationPlan.Make(request, current, zxid, ensemble) is not { } next || QuorumOf(next) is not { } quorum)
        {
            return ErrorCode.BadArguments;
        }

        // ZooKeeper checks the permission last, so a malformed request gets the same error from every client. The rules
        // that ZooKeeper lacks apply only to a client with permission.
        Invariant.That(changes.TryGet(SystemPaths.Config, out var node), "the node of the configuration is missing");
        var isPermitted = Allows(node.Acl, Permissions.Write, caller);
        if (isPermitted && !ReconfigurationPlan.IsAllowed(next, current, ensemble))
        {
            return ErrorCode.BadArguments;
        }

        if (!ensemble.IsQuorumSynced(quorum))
        {
            return ErrorCode.NewConfigNoQuorum;
        }

        if (!isPermitted)
        {
            return ErrorCode.NoAuth;
        }

        if (ensemble.CheckDependents(quorum) is not ErrorCode.Ok and var refusal)
        {
            return refusal;
        }

        SetServerList(Encoding.UTF8.GetBytes(MembershipListFormat.Format(next.Servers, zxid)), writer, zxid, wall);
        Reconfigured = quorum;
        return ErrorCode.Ok;
    }

    private static QuorumConfiguration? QuorumOf(MembershipList list)
    {
        try
        {
            return list.ToQuorum();
        }
        catch (ArgumentException)
        {
            return null;
        }
    }

    /// <summary>Sets the server list. Its version is the transaction's zxid.</summary>
    private void SetServerList(byte[] text, TxnWriter writer, Zxid zxid, long wall)
    {
        Invariant.That(changes.TryGet(SystemPaths.Config, out var node), "the node of the configuration is missing");
        writer.SetData(OpCode.Reconfig, SystemPaths.Config, text, false, -1);
        node.Version = -1;
        node.Mtime = wall;
        node.Mzxid = zxid.Value;
        node.DataLength = text.Length;
        node.Zxid = zxid;
        changes.Put(SystemPaths.Config.ToArray(), node);
    }

    private void CloseSession(long sessionId, TxnWriter writer, Zxid zxid)
    {
        var isAll = changes.CollectEphemerals(sessionId, rules.MaxTxnBytes, _paths);
        Invariant.That(isAll, $"session 0x{sessionId:x} is closed with too many nodes for one transaction");
        writer.CloseSession(_paths.Count);
        foreach (var path in _paths)
        {
            writer.EphemeralPath(path.Span);
            PutDeleted(path, zxid);
        }

        _paths.Clear();
    }

    private void PutDeleted(ReadOnlyMemory<byte> path, Zxid zxid)
    {
        Invariant.That(TrySplit(path.Span, out var parentLength));
        var parentPath = ParentOf(path, parentLength);
        Invariant.That(changes.TryGet(parentPath.Span, out var parent));
        Invariant.That(changes.TryGet(path.Span, out var node));
        NoteUsage(zxid, path.Span, -1, -node.DataLength);
        dataCapacityTracker.Release(SizeOf(path.Span, node.DataLength));
        parent.Children--;
        parent.Pzxid = zxid.Value;
        parent.Zxid = zxid;
        changes.Put(parentPath, parent);
        changes.Put(path, new OutstandingNode { Zxid = zxid });
    }

    private void NoteUsage(Zxid zxid, ReadOnlySpan<byte> path, int count, int bytes)
    {
        if (rules.EnforceQuota)
        {
            changes.Usage.Add(zxid, path, count, bytes);
        }
    }

    private static long SizeOf(ReadOnlySpan<byte> path, long data) => DataTree.BytesOfNode + path.Length + data;

    private bool Allows(AclList acl, Permissions permission, Credentials caller) => rules.SkipAcl || AclChecker.Allows(acl, permission, caller);

    private static ReadOnlyMemory<byte> PathAt(ReadOnlyMemory<byte> body, int start, int length) => body.Slice(start + sizeof(int), length);

    private static ReadOnlyMemory<byte> RootPath { get; } = "/"u8.ToArray();

    private static ReadOnlyMemory<byte> ParentOf(ReadOnlyMemory<byte> path, int parentLength) => parentLength == 0 ? RootPath : path[..parentLength];

    /// <summary>Finds the last slash. Returns false when the path has no slash or contains a NUL.</summary>
    private static bool TrySplit(ReadOnlySpan<byte> path, out int parentLength)
    {
        parentLength = path.LastIndexOf((byte)'/');
        return parentLength >= 0 && !path.Contains((byte)0);
    }
}

/// <summary>The options of <see cref="RequestPreparer"/>.</summary>
/// <param name="TtlNodes">Whether TTL nodes may be created.</param>
/// <param name="SkipAcl">Whether ACLs are ignored.</param>
/// <param name="ListsTrees">Whether the children of <c>/zookeeper/trees</c> are the list of the ensemble's trees. True only in the root tree.</param>
/// <param name="EnforceQuota">Whether the hard limits of quotas are enforced.</param>
/// <param name="Reconfiguration">Whether clients may reconfigure.</param>
/// <param name="MaxTxnBytes">The maximum size of a transaction in bytes.</param>
internal readonly record struct RequestPreparerOptions(bool TtlNodes, bool SkipAcl, bool ListsTrees, bool EnforceQuota, bool Reconfiguration, int MaxTxnBytes);

/// <summary>
/// A write that looks like a step of ZooKeeper's lock recipe: it creates an ephemeral sequential node, or deletes an
/// ephemeral one, beside other nodes.
/// </summary>
/// <param name="Lock">The czxid of the parent.</param>
/// <param name="IsRelease">Whether the node is deleted.</param>
internal readonly record struct LockStep(long Lock, bool IsRelease);
