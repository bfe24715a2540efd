using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>A record of another tree that a standby must have before it copies a transaction.</summary>
/// <param name="Tree">The other tree.</param>
/// <param name="Role">The transaction role that writes the record.</param>
/// <param name="MustBeDecided">Whether the role must know the decision, or have forgotten the transaction. Otherwise any record is enough.</param>
internal readonly record struct TransactionDependency(string Tree, TransactionRoleKey Role, bool MustBeDecided);

/// <summary>The result of waiting for a record of another tree.</summary>
internal enum DependencyResult
{
    /// <summary>The record exists, or existed and was removed.</summary>
    Reached,

    /// <summary>
    /// The record is missing, but the transaction does not wait, because the trees have not caught up with the last full copy and are inconsistent with
    /// each other anyway.
    /// </summary>
    Passed,

    /// <summary>The record is missing, and the wait was abandoned because the trees appear to wait for each other.</summary>
    Abandoned,
}

/// <summary>Decides how long a copied transaction waits for one record of another tree.</summary>
/// <param name="maxStandstill">The maximum time in ms that the transaction waits while the other tree has contact with the active ensemble but makes no progress. After that time the two trees are assumed to be waiting for each other.</param>
/// <param name="receivedAt">Monotonic ms at which the transaction was received.</param>
internal sealed class DependencyWait(int maxStandstill, long receivedAt)
{
    private readonly long _receivedAt = receivedAt;
    private Zxid _last;
    private long _movedAt = receivedAt;

    /// <summary>The result of the wait. Valid once <see cref="IsOver"/> has returned true.</summary>
    public DependencyResult Result { get; private set; }

    /// <summary>
    /// Whether all trees have caught up to the time of the last full copy of any tree. Until then the copied tree is newer than the others, and may have removed records that they need, so transactions do not wait.
    /// </summary>
    /// <param name="trees">The states of all trees; null for one that does not run yet.</param>
    public static bool AreConsistent(IEnumerable<StandbyStatus?> trees)
    {
        var (complete, copied, isFirstCopy) = (long.MaxValue, 0L, false);
        foreach (var tree in trees)
        {
            if (tree is { Mode: not StandbyMode.Following })
            {
                // This ensemble is becoming active, and no longer copies.
                return true;
            }

            isFirstCopy |= tree is { Record.IsComplete: false };
            if (tree is { CompleteUntil: > 0 } or { CopiedAt: > 0 })
            {
                complete = Math.Min(complete, tree.CompleteUntil);
                copied = Math.Max(copied, tree.CopiedAt);
            }
        }

        return !isFirstCopy && complete >= copied;
    }

    /// <summary>Whether the transaction can be copied.</summary>
    /// <param name="hasRecord">Whether the other tree has the record.</param>
    /// <param name="areConsistent">See <see cref="AreConsistent"/>.</param>
    /// <param name="other">The state of the other tree; null if it does not run.</param>
    /// <param name="lastApplied">The other tree's last transaction.</param>
    /// <param name="now">Monotonic ms.</param>
    public bool IsOver(bool hasRecord, bool areConsistent, StandbyStatus? other, Zxid lastApplied, long now)
    {
        // The record was committed before the transaction. If the other tree has caught up to the time when the transaction was received, it had the record and has since removed it.
        if (hasRecord || other?.CompleteAt >= _receivedAt)
        {
            Result = DependencyResult.Reached;
            return true;
        }

        if (!areConsistent)
        {
            Result = DependencyResult.Passed;
            return true;
        }

        if (lastApplied != _last)
        {
            (_last, _movedAt) = (lastApplied, now);
        }

        // A part of a large transaction is progress too.
        _movedAt = Math.Max(_movedAt, other?.ReceivingAt ?? _movedAt);

        // Abandon the wait only if the other tree has contact with the active ensemble but makes no progress. Without contact, the record may still arrive
        // at any later time. If it never arrives, a promotion begins without this transaction.
        Result = DependencyResult.Abandoned;
        return other?.ContactAt - _movedAt > maxStandstill;
    }
}

/// <summary>
/// Keeps a standby's copies of several trees consistent, although each tree is copied at its own speed. A two-phase commit over several trees is either
/// complete in the standby, or can be completed there. To ensure this, a commit decision is copied only after the prepared records of all participating
/// trees. The decision is then applied and forgotten in the same order as in the active ensemble.
/// </summary>
internal static class TransactionDependencies
{
    /// <summary>Whether a transaction changes the records of atomic commit.</summary>
    /// <exception cref="FormatException">The transaction is malformed.</exception>
    public static bool IsCommitRecord(Txn txn) =>
        txn.Kind == TxnKind.Application && new TxnReader(txn.Payload.Span).Header.Type is OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish;

    /// <summary>Applies a transaction that satisfies <see cref="IsCommitRecord"/> to a copy of the records.</summary>
    /// <exception cref="FormatException">The transaction is malformed.</exception>
    public static void Apply(Txn txn, TransactionRecordTable records)
    {
        var reader = new TxnReader(txn.Payload.Span);
        if (reader.MoveNext(out var operation))
        {
            records.Apply(operation, reader.Header.Time);
        }
    }

    /// <summary>Returns the records that other trees must have before a transaction that satisfies <see cref="IsCommitRecord"/> is copied; empty for most transactions.</summary>
    /// <param name="tree">The tree of the transaction.</param>
    /// <param name="txn">The transaction.</param>
    /// <param name="records">The tree's records after all preceding transactions.</param>
    /// <exception cref="FormatException">The transaction is malformed.</exception>
    public static IReadOnlyList<TransactionDependency> Of(string tree, Txn txn, TransactionRecordTable records)
    {
        var reader = new TxnReader(txn.Payload.Span);
        if (reader.Header.Type is not (OpCode.CommitRecord or OpCode.CommitForget) || !reader.MoveNext(out var operation))
        {
            return [];
        }

        if (reader.Header.Type == OpCode.CommitForget)
        {
            var key = TransactionRecordCodec.DecodeKey(operation.Data.ToArray());
            return key.Role == TransactionRole.Coordinator && records.Find(key)?.Records().OfType<TransactionRecord.Decided>().FirstOrDefault() is { Decision: Decision.Commit } known
                ? ParticipantsOf(tree, key.Id, known.Descriptor, mustBeDecided: true)
                : [];
        }

        var (id, role, record) = TransactionRecordCodec.Decode(operation.Data.ToArray());
        if (record is not TransactionRecord.Decided { Decision: Decision.Commit, ByHand: false } decided
            || records.Find(new TransactionRoleKey(id, role))?.Records().Any(r => r is TransactionRecord.Decided) == true)
        {
            // A repeated decision has no dependencies, because the other trees may have forgotten the transaction since the first decision.
            return [];
        }

        if (role == TransactionRole.Coordinator)
        {
            return ParticipantsOf(tree, id, decided.Descriptor, mustBeDecided: false);
        }

        var prepared = records.Find(new TransactionRoleKey(id, role)) is { } own ? TreeResourceManager.PreparedOf(own) : null;
        return id.Home != tree && prepared?.Descriptor.Protocol == CommitProtocol.TwoPhase ? [new TransactionDependency(id.Home, new TransactionRoleKey(id, TransactionRole.Coordinator), false)] : [];
    }

    /// <summary>Whether a tree's records satisfy the dependency of a transaction in another tree.</summary>
    public static bool IsMet(TransactionDependency dependency, TransactionRecordTable records) => records.Find(dependency.Role) is { } known
        ? known.Records() is var found && !LockOrder.IsDeferral(found[^1])
            && (!dependency.MustBeDecided || found.Any(r => r is TransactionRecord.Decided))
        : dependency.MustBeDecided;

    private static TransactionDependency[] ParticipantsOf(string tree, TransactionId id, TransactionDescriptor? descriptor, bool mustBeDecided) => descriptor is not { Protocol: CommitProtocol.TwoPhase }
        ? []
        : [.. descriptor.Participants
            .Where(p => p.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal) && p.Name[ParticipantId.TreePrefix.Length..] != tree)
            .Select(p => new TransactionDependency(p.Name[ParticipantId.TreePrefix.Length..], new TransactionRoleKey(id, TransactionRole.Of(p)), mustBeDecided))];
}
