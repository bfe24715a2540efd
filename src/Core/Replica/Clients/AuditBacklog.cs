using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Keeps the audit entries of recent changes that other servers must log. A server can fail between a commit and its
/// line, so a leader logs these entries too when it is elected or loses a learner.
/// </summary>
/// <remarks>
/// It repeats the changes of syncTimeout plus 3 s. After a restart, these are at most the last commitLogCount
/// transactions. A repeated line does not show that a node is sequential, has a line for each node of a recursive
/// removal, and can lack the user of a new session. Failed requests and aborts are not repeated.
/// </remarks>
internal sealed class AuditBacklog
{
    private const int MaxEntries = 100_000;
    private const int MaxCharacters = 16 * 1024 * 1024;

    /// <summary>The time in ms that a line may take to leave its process.</summary>
    private const int OutputDelay = 3_000;

    private readonly Queue<(long Time, AuditEntry Entry)> _kept = new();
    private readonly List<AuditEntry> _due = [];
    private readonly long _window;
    private long _characters;
    private Zxid _repeatsUntil;

    /// <summary>Begins with the end of the log, whose lines the last process may not have written.</summary>
    public AuditBacklog(ReplicaOptions options, RecentTxnLog log, Zxid applied)
    {
        _window = options.Zab.SyncTimeout + OutputDelay;
        var authors = new TransactionAuthors(options.Tree);
        for (var i = 0; i < log.Count && log[i].Zxid <= applied; i++)
        {
            var (author, time) = (authors.Add(log[i]), new TxnReader(Membership.ChangeOf(log[i])).Header.Time);
            EntriesOf(log[i]).ForEach(entry => Add(entry.WithClient(author), time, isDue: false));
        }
    }

    /// <summary>Describes the changes of a transaction. The log has no identities, and no failed requests.</summary>
    public static List<AuditEntry> EntriesOf(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        var entries = new List<AuditEntry>();
        var common = new AuditEntry(reader.Header.SessionId, "", "", "", null, null, null, true) { Zxid = txn.Zxid };
        while (reader.MoveNext(out var operation))
        {
            switch (operation.Type)
            {
                case OpCode.CommitFinish:
                    var key = TransactionRecordCodec.DecodeKey(operation.Data.ToArray());
                    common = common with { Transaction = key.Id.ToString(), Participant = key.Role.Participant.Name };
                    break;
                case OpCode.CommitRecord when TransactionRecordCodec.Decode(operation.Data.ToArray()) is var record
                    && OperationOf(record) is { } name:
                    entries.Add(common with
                    {
                        Operation = name,
                        Transaction = record.Id.ToString(),
                        Participant = record.Role.Participant.Name,
                    });
                    break;
                case var _ when common is { SessionId: 0, Transaction: null }:
                    // The servers' own changes are not audited.
                    break;
                case var type when type.IsCreate():
                    var kind = Placeholder.VisibleKind(operation.Kind, operation.Lifetime);
                    entries.Add(Of("create", operation.Path) with { Kind = KindOf(kind) });
                    break;
                case OpCode.Delete:
                    entries.Add(Of("delete", operation.Path));
                    break;
                case OpCode.SetData or OpCode.Reconfig:
                    entries.Add(Of(operation.Type == OpCode.SetData ? "setData" : "reconfig", operation.Path));
                    break;
                case OpCode.SetAcl:
                    var acl = AuditTrail.Text(AclList.Decode(operation.Acl));
                    entries.Add(Of("setAcl", operation.Path) with { Acl = acl });
                    break;
                case OpCode.CloseSession:
                    foreach (var path in operation.Paths)
                    {
                        entries.Add(Of(AuditTrail.EphemeralDeletion, path));
                    }

                    break;
                default:
                    break;
            }
        }

        return entries;

        AuditEntry Of(string name, ReadOnlySpan<byte> path) =>
            common with { Operation = name, Path = Encoding.UTF8.GetString(path) };
    }

    /// <summary>Adds the entry of an applied change.</summary>
    /// <param name="entry">The entry.</param>
    /// <param name="time">The time of its transaction.</param>
    /// <param name="isDue">Whether it must be logged now, because no other server may do so.</param>
    public void Add(AuditEntry entry, long time, bool isDue)
    {
        if (isDue || entry.Zxid <= _repeatsUntil)
        {
            _due.Add(entry);
            return;
        }

        _kept.Enqueue((time, entry));
        _characters += LengthOf(entry);
        while (_kept.TryPeek(out var oldest)
            && (oldest.Time < time - _window || _kept.Count > MaxEntries || _characters > MaxCharacters))
        {
            _characters -= LengthOf(_kept.Dequeue().Entry);
        }
    }

    /// <summary>Logs the kept entries, and later those of the proposals up to a zxid.</summary>
    public void Repeat(Zxid proposed)
    {
        _due.AddRange(_kept.Select(k => k.Entry));
        _repeatsUntil = proposed;
        Clear();
    }

    /// <summary>Drops the kept entries. Call it when the state is replaced: they may not have been committed.</summary>
    public void Clear()
    {
        _kept.Clear();
        _characters = 0;
    }

    /// <summary>Appends the entries of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        if (_due.Count > 0)
        {
            effects.Add(new ReplicaEffect.AuditRepeated([.. _due]));
            _due.Clear();
        }
    }

    private static int LengthOf(AuditEntry entry) => (entry.Path?.Length ?? 0) + (entry.Acl?.Length ?? 0);

    private static string KindOf(NodeKind kind) => kind switch
    {
        NodeKind.Ephemeral => "ephemeral",
        NodeKind.Container => "container",
        NodeKind.Ttl => "persistent_with_ttl",
        _ => "persistent",
    };

    private static string? OperationOf(KeyedTransactionRecord entry) => entry.Record switch
    {
        _ when entry.Role.Kind != TransactionRoleKind.Participant => null,
        TransactionRecord.Decided { Descriptor: null } => null,
        TransactionRecord.Decided { ByHand: true } decided => $"resolve{decided.Decision}",
        TransactionRecord.Decided { Decision: Decision.Commit }
            when !entry.Role.Participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal) =>
            AuditTrail.Commit,
        _ => null,
    };
}
