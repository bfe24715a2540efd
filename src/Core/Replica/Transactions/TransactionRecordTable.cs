using System.Buffers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Transactions;

/// <summary>
/// The records of atomic commit that a tree keeps beside its nodes. They are built from the log, transaction by transaction, and are the same on every
/// server. Unlike the tree, this table is not fuzzy in a snapshot, so a replay never applies a transaction to it twice.
/// </summary>
public sealed class TransactionRecordTable
{
    private const int BytesOfEntry = 64;
    private readonly Dictionary<TransactionRoleKey, TransactionRecordSet> _all = [];

    /// <summary>The number of transaction roles with records.</summary>
    public int RoleCount => _all.Count;

    /// <summary>The approximate size of all records in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>The number of roles that have not finished their transaction, see <see cref="TransactionRecordSet.IsOpen"/>.</summary>
    public int UnfinishedCount { get; private set; }

    /// <summary>
    /// The number of commits that a grain or database may not have applied yet. Such commits can be completed only from the records in this table.
    /// </summary>
    internal int UnappliedCount { get; private set; }

    /// <summary>A time before which all records restored from a snapshot were written, in milliseconds since the Unix epoch. It is the time of the first transaction applied after the restore, and 0 until then.</summary>
    public long KnownSince { get; private set; }

    /// <summary>The records of a role, or null.</summary>
    public TransactionRecordSet? Find(TransactionRoleKey key) => _all.GetValueOrDefault(key);

    /// <summary>All records, in no particular order.</summary>
    public TransactionRecordSet[] ToArray() => _all.Count == 0 ? [] : [.. _all.Values];

    /// <summary>The number of bytes that a record counts towards the limits.</summary>
    internal static int Cost(int length) => length + BytesOfEntry;

    /// <summary>Copies the table, so that more transactions can be applied to the copy. The records are shared.</summary>
    internal TransactionRecordTable Copy()
    {
        var copy = new TransactionRecordTable { KnownSince = KnownSince, Bytes = Bytes, UnfinishedCount = UnfinishedCount, UnappliedCount = UnappliedCount };
        foreach (var (key, role) in _all)
        {
            copy._all.Add(key, role);
        }

        return copy;
    }

    /// <summary>Records that a transaction of any kind is applied to the state.</summary>
    internal void Pass(long time)
    {
        if (KnownSince == 0)
        {
            KnownSince = time;
        }
    }

    internal void Apply(in TxnOperation operation, long time)
    {
        var bytes = operation.Data.ToArray();
        if (operation.Type == OpCode.CommitRecord)
        {
            Append(TransactionRecordCodec.KeyOf(bytes), bytes, time);
        }
        else if (operation.Type == OpCode.CommitFinish)
        {
            Finish(TransactionRecordCodec.DecodeKey(bytes));
        }
        else
        {
            Forget(TransactionRecordCodec.DecodeKey(bytes));
        }
    }

    internal void Finish(TransactionRoleKey key)
    {
        if (_all.TryGetValue(key, out var known) && !known.IsFinished)
        {
            Count(known, -1);
            _all[key] = known = known.Finish();
            Count(known, 1);
        }
    }

    internal void Append(TransactionRoleKey key, ReadOnlyMemory<byte> entry, long time = 0)
    {
        var known = _all.GetValueOrDefault(key);
        var next = _all[key] = known?.With(entry) ?? new TransactionRecordSet(key, entry, time);
        UnfinishedCount += (next.IsOpen ? 1 : 0) - (known?.IsOpen == true ? 1 : 0);
        UnappliedCount += (next.IsUnapplied ? 1 : 0) - (known?.IsUnapplied == true ? 1 : 0);
        Bytes += Cost(entry.Length);
    }

    private void Forget(TransactionRoleKey key)
    {
        if (_all.Remove(key, out var known))
        {
            Count(known, -1);
        }
    }

    private void Count(TransactionRecordSet role, int sign)
    {
        UnfinishedCount += role.IsOpen ? sign : 0;
        UnappliedCount += role.IsUnapplied ? sign : 0;
        foreach (var entry in role.Entries)
        {
            Bytes += sign * Cost(entry.Length);
        }
    }
}

/// <summary>A role's records of a transaction, as a tree keeps them. Immutable.</summary>
public sealed class TransactionRecordSet
{
    internal TransactionRecordSet(TransactionRoleKey key, ReadOnlyMemory<byte> entry, long since)
        : this(key, [entry], since, isFinished: false, TransactionRecordCodec.LeavesUnfinished(entry) == true) => IsUnapplied = TransactionRecordCodec.LeavesUnapplied(entry) == true;

    private TransactionRecordSet(TransactionRoleKey key, ReadOnlyMemory<byte>[] entries, long since, bool isFinished, bool isOpen) =>
        (Key, Entries, Since, IsFinished, IsOpen) = (key, entries, since, isFinished, isOpen);

    /// <summary>The time of the first record by the leader's clock, in milliseconds since the Unix epoch. 0 for records from a snapshot, because snapshots do not contain this time.</summary>
    public long Since { get; }

    /// <summary>For the tree's own participant: whether the transaction is applied or aborted. Then its redo and undo are deleted.</summary>
    public bool IsFinished { get; }

    /// <summary>
    /// Whether the role is unfinished. A participant is unfinished if it may have voted Yes and does not know the decision. A coordinator is unfinished if
    /// it has not delivered its decision to all participants.
    /// </summary>
    public bool IsOpen { get; }

    /// <summary>The role that the records belong to.</summary>
    public TransactionRoleKey Key { get; }

    /// <summary>The entries in the order in which they were written, in the format of <see cref="TransactionRecordCodec"/>. There is at least one.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Entries { get; }

    /// <summary>Whether the role is a grain or database that has logged a commit, but not its completion.</summary>
    internal bool IsUnapplied { get; private init; }

    /// <summary>Decodes the records, for the state machine that continues from them.</summary>
    /// <exception cref="FormatException">One of them was written by a newer version.</exception>
    public IReadOnlyList<TransactionRecord> Records()
    {
        var records = new TransactionRecord[Entries.Count];
        for (var i = 0; i < records.Length; i++)
        {
            records[i] = TransactionRecordCodec.Decode(Entries[i]).Record;
        }

        return records;
    }

    internal TransactionRecordSet With(ReadOnlyMemory<byte> entry) => new(Key, [.. Entries, entry], Since, IsFinished, !IsFinished && (TransactionRecordCodec.LeavesUnfinished(entry) ?? IsOpen))
    {
        IsUnapplied = TransactionRecordCodec.LeavesUnapplied(entry) ?? IsUnapplied,
    };

    /// <summary>Returns the same records without the data that is needed to apply the transaction.</summary>
    internal TransactionRecordSet Finish()
    {
        var entries = Entries.ToArray();
        for (var i = 0; i < entries.Length; i++)
        {
            var entry = TransactionRecordCodec.Decode(entries[i]);
            if (entry.Record is TransactionRecord.Prepared prepared)
            {
                var buffer = new ArrayBufferWriter<byte>();
                TransactionRecordCodec.Encode(buffer, entry with { Record = prepared with { Redo = default, Undo = default } });
                entries[i] = buffer.WrittenSpan.ToArray();
            }
        }

        return new TransactionRecordSet(Key, entries, Since, isFinished: true, isOpen: false);
    }
}
