using System.Buffers.Binary;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// The records of atomic commit that a tree keeps beside its nodes. They are built from the log, transaction by transaction, and are the same on every
/// server. Unlike the tree, this table is not fuzzy in a snapshot, so a replay never applies a transaction to it twice.
/// </summary>
/// <remarks>
/// Most roles are <i>settled</i>: they hold nothing, and are kept only for late messages. Their records are packed, and
/// decoded on demand. The log of an acceptor keeps its records in such a table, too.
/// </remarks>
internal sealed class TransactionRecordTable
{
    private const int BytesOfEntry = 64;
    private const int BytesOfLength = 3;
    private const int BytesOfSettledRole = 32;
    private const int BytesOfUnsettledRole = 384;

    /// <summary>The resolution of a role's age in ms. Roles with equal times take less memory.</summary>
    private const int AgeUnit = 1_000;

    private readonly Dictionary<TransactionRoleKey, TransactionRecordSet> _unsettled = [];
    private readonly ByteBuffer _buffer = new();
    private PackedRoles _settled = new();
    private long _unsettledBytes;
    private long _settledSnapshotBytes;
    private long _age;

    // Whether this server measures the time. The marks of the log would count it twice.
    private bool _hasClock;

    /// <summary>The number of transaction roles with records.</summary>
    public int RoleCount => _unsettled.Count + _settled.Count;

    /// <summary>The approximate size of all records in bytes. It is the same on every server.</summary>
    public long Bytes => _unsettledBytes + ((long)_settled.Count * BytesOfSettledRole);

    /// <summary>The memory that the table takes on this server.</summary>
    public long MemoryBytes => _unsettledBytes + ((long)_unsettled.Count * BytesOfUnsettledRole) + _settled.Bytes;

    /// <summary>The size of the table on this server.</summary>
    public RecordTableSize Size =>
        new(RoleCount, MemoryBytes, _unsettledBytes + _settledSnapshotBytes) { Bytes = Bytes };

    /// <summary>The roles that are not settled, in no particular order. They include all unfinished ones.</summary>
    public IReadOnlyCollection<TransactionRecordSet> Unsettled => _unsettled.Values;

    /// <summary>The number of roles that have not finished their transaction, see <see cref="TransactionRecordSet.IsOpen"/>.</summary>
    public int UnfinishedCount { get; private set; }

    /// <summary>
    /// The number of commits that a grain or database may not have applied yet. Such commits can be completed only from the records in this table.
    /// </summary>
    internal int UnappliedCount { get; private set; }

    /// <summary>A time before which all records restored from a snapshot were written, in milliseconds since the Unix epoch. It is the time of the first transaction applied after the restore, and 0 until then.</summary>
    public long KnownSince { get; private set; }

    /// <summary>The newest id whose coordinator this server knows to be forgotten, or null.</summary>
    internal TransactionId? LastForgotten { get; private set; }

    /// <summary>The records of a role, or null.</summary>
    public TransactionRecordSet? Find(TransactionRoleKey key) => _unsettled.GetValueOrDefault(key)
        ?? (_settled.Find(key) is { } packed ? TransactionRecordSet.Unpack(key, packed.Span) : null);

    /// <summary>The role that was settled first; null if none is settled.</summary>
    public TransactionRoleKey? FindOldestSettled() => _settled.FindOldest()?.Key;

    /// <summary>All records, in no particular order. A large table needs <see cref="Snapshot"/> instead.</summary>
    public TransactionRecordSet[] ToArray() => [.. Snapshot()];

    /// <summary>The present records, which are decoded one by one. Later changes do not affect the result.</summary>
    public IEnumerable<TransactionRecordSet> Snapshot() => _unsettled.Values.ToArray()
        .Concat(_settled.Snapshot().Select(static role => TransactionRecordSet.Unpack(role.Key, role.Value.Span)));

    /// <summary>Like <see cref="Snapshot"/>, with each <see cref="AgeMark"/> as a role without entries.</summary>
    internal IEnumerable<TransactionRecordSet> SnapshotWithAges()
    {
        return _unsettled.Values.ToArray().Concat(Enumerate(_settled.Snapshot(), _age));

        static IEnumerable<TransactionRecordSet> Enumerate(
            IEnumerable<(TransactionRoleKey Key, ReadOnlyMemory<byte> Value)> roles, long now)
        {
            long? reached = null;
            foreach (var (key, packed) in roles)
            {
                var since = Math.Min(SettledSince(packed.Span), now);
                if (since > reached)
                {
                    yield return TransactionRecordSet.OfAgeMark(since - reached.Value);
                }

                reached = Math.Max(reached ?? 0, since);
                yield return TransactionRecordSet.Unpack(key, packed.Span);
            }

            if (now > reached)
            {
                yield return TransactionRecordSet.OfAgeMark(now - reached.Value);
            }
        }
    }

    /// <summary>Copies the table, so that the copy can be changed. The records are shared.</summary>
    public TransactionRecordTable Copy()
    {
        var copy = new TransactionRecordTable { KnownSince = KnownSince, _settled = _settled.Copy() };
        (copy._settledSnapshotBytes, copy._age, copy.LastForgotten) = (_settledSnapshotBytes, _age, LastForgotten);
        foreach (var role in _unsettled.Values)
        {
            copy.Add(role);
        }

        return copy;
    }

    /// <summary>Appends an entry to those of its role. The entry must not change afterwards.</summary>
    /// <param name="key">The role.</param>
    /// <param name="entry">The entry, in the format of <see cref="TransactionRecordCodec"/>.</param>
    /// <param name="time">See <see cref="TransactionRecordSet.Since"/>.</param>
    public void Append(TransactionRoleKey key, ReadOnlyMemory<byte> entry, long time = 0) =>
        Add(Remove(key)?.With(entry) ?? new TransactionRecordSet(key, entry, time));

    /// <summary>Removes the records of a role, and returns them; null if it has none.</summary>
    public TransactionRecordSet? Remove(TransactionRoleKey key)
    {
        if (_unsettled.Remove(key, out var known))
        {
            Count(known, -1);
            return known;
        }

        known = _settled.Remove(key) is { } packed ? TransactionRecordSet.Unpack(key, packed.Span) : null;
        _settledSnapshotBytes -= known is null ? 0 : SnapshotBytesOf(known);
        return known;
    }

    /// <summary>The number of bytes that a record counts towards the limits.</summary>
    internal static int Cost(int length) => length + BytesOfEntry;

    /// <summary>Records that a transaction of any kind is applied to the state.</summary>
    internal void Pass(long time)
    {
        if (KnownSince == 0)
        {
            KnownSince = time;
        }
    }

    /// <summary>Makes the settled roles older by this server's clock. Later age marks are ignored.</summary>
    internal void Age(long milliseconds) => (_age, _hasClock) = (_age + milliseconds, true);

    /// <summary>Applies a removal from a log, which may be an <see cref="AgeMark"/>.</summary>
    /// <returns>The records of the role; null if it has none.</returns>
    internal TransactionRecordSet? Forget(TransactionRoleKey key)
    {
        _age += _hasClock ? 0 : AgeMark.Read(key);
        return Remove(key);
    }

    /// <summary>Returns the time in ms for which a role has at least been settled; 0 for other roles.</summary>
    internal long AgeOf(TransactionRoleKey key) =>
        _settled.Find(key) is { } packed ? Math.Max(0, _age - SettledSince(packed.Span)) : 0;

    /// <summary>Updates <see cref="LastForgotten"/> at the end of a role's retention.</summary>
    internal void OnForgotten(TransactionRoleKey key)
    {
        if (key.Role == TransactionRole.Coordinator && !(key.Id <= LastForgotten))
        {
            LastForgotten = key.Id;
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
        else if (Forget(TransactionRecordCodec.DecodeKey(bytes)) is { } forgotten)
        {
            OnForgotten(forgotten.Key);
        }
    }

    internal void Finish(TransactionRoleKey key)
    {
        if (Forget(key) is { } known)
        {
            Add(known.IsFinished ? known : known.Finish());
        }
    }

    private static long SettledSince(ReadOnlySpan<byte> packed) =>
        (long)BinaryPrimitives.ReadUInt32LittleEndian(packed[^sizeof(uint)..]) * AgeUnit;

    // A finished role also has a mark, which is shorter than its last entry.
    private static int SnapshotBytesOf(TransactionRecordSet role)
    {
        var bytes = role.IsFinished ? role.Entries[^1].Length : 0;
        for (var i = 0; i < role.Entries.Count; i++)
        {
            bytes += role.Entries[i].Length + BytesOfLength;
        }

        return bytes;
    }

    private void Add(TransactionRecordSet role)
    {
        if (role.IsSettled)
        {
            _buffer.Clear();
            role.Pack(_buffer);
            var since = _age + (_hasClock ? 0 : AgeMark.MaxOfLog);
            BinaryPrimitives.WriteUInt32LittleEndian(_buffer.GetSpan(sizeof(uint)), (uint)(since / AgeUnit) + 1);
            _buffer.Advance(sizeof(uint));
            _settled.Add(role.Key, _buffer.Written);
            _settledSnapshotBytes += SnapshotBytesOf(role);
        }
        else
        {
            _unsettled.Add(role.Key, role);
            Count(role, 1);
        }
    }

    private void Count(TransactionRecordSet role, int sign)
    {
        UnfinishedCount += role.IsOpen ? sign : 0;
        UnappliedCount += role.IsUnapplied ? sign : 0;
        foreach (var entry in role.Entries)
        {
            _unsettledBytes += sign * Cost(entry.Length);
        }
    }
}

/// <summary>The size of a <see cref="TransactionRecordTable"/>.</summary>
/// <param name="Roles">The number of roles.</param>
/// <param name="MemoryBytes">Their memory.</param>
/// <param name="SnapshotBytes">Their approximate size in a snapshot, where they are not packed.</param>
internal readonly record struct RecordTableSize(int Roles, long MemoryBytes, long SnapshotBytes)
{
    /// <inheritdoc cref="TransactionRecordTable.Bytes"/>
    internal long Bytes { get; init; }
}

/// <summary>A role's records of a transaction, as a tree keeps them. Immutable.</summary>
internal sealed class TransactionRecordSet
{
    /// <summary>A role with more entries is not packed, because each further entry would unpack them all.</summary>
    private const int MaxPackedEntries = 16;

    internal TransactionRecordSet(TransactionRoleKey key, ReadOnlyMemory<byte> entry, long since)
        : this(key, [entry], since, isFinished: false, TransactionRecordCodec.LeavesUnfinished(entry) == true)
    {
        IsUnapplied = TransactionRecordCodec.LeavesUnapplied(entry) == true;
        HasWork = TransactionRecordCodec.LeavesWork(entry) == true;
    }

    private TransactionRecordSet(TransactionRoleKey key, ReadOnlyMemory<byte>[] entries, long since, bool isFinished, bool isOpen) =>
        (Key, Entries, Since, IsFinished, IsOpen) = (key, entries, since, isFinished, isOpen);

    /// <summary>The time of the first record by the leader's clock, in milliseconds since the Unix epoch. 0 for records from a snapshot, because snapshots do not contain this time.</summary>
    /// <remarks>It is also 0 for a settled role.</remarks>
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

    /// <summary>Whether the role holds nothing, and its records are kept only for late messages.</summary>
    internal bool IsSettled => !IsOpen && !IsUnapplied && !HasWork && Entries.Count <= MaxPackedEntries
        && Entries.All(static entry => TransactionRecordCodec.IsKnown(entry.Span));

    /// <summary>See <see cref="TransactionRecordCodec.LeavesWork"/>.</summary>
    private bool HasWork { get; init; }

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

    /// <summary>Returns an <see cref="AgeMark"/> for <see cref="TransactionRecordTable.SnapshotWithAges"/>.</summary>
    internal static TransactionRecordSet OfAgeMark(long milliseconds) =>
        new(AgeMark.Of(milliseconds), [], since: 0, isFinished: true, isOpen: false);

    /// <summary>Reads the bytes of <see cref="Pack"/>.</summary>
    internal static TransactionRecordSet Unpack(TransactionRoleKey key, ReadOnlySpan<byte> packed)
    {
        var buffer = new ByteBuffer();
        TransactionRecordCodec.EncodeKey(buffer, key);
        var reader = new CompactReader(packed);
        var isFinished = reader.Byte("finished") == 1;
        var entries = new ReadOnlyMemory<byte>[reader.Byte("entries")];
        for (var i = 0; i < entries.Length; i++)
        {
            var header = reader.Raw(TransactionRecordCodec.KeyOffset, "header");
            entries[i] = (byte[])[.. header, .. buffer.Written, .. reader.Bytes("fields")];
        }

        return new TransactionRecordSet(key, entries, since: 0, isFinished, isOpen: false);
    }

    /// <summary>Writes the entries of a settled role, without the key that each of them contains.</summary>
    internal void Pack(ByteBuffer output)
    {
        TransactionRecordCodec.EncodeKey(output, Key);
        var fields = TransactionRecordCodec.KeyOffset + output.Length;
        output.Clear();
        var writer = new CompactWriter(output);
        writer.Byte(IsFinished ? (byte)1 : (byte)0);
        writer.Byte((byte)Entries.Count);
        foreach (var entry in Entries)
        {
            writer.Raw(entry.Span[..TransactionRecordCodec.KeyOffset]);
            writer.Bytes(entry.Span[fields..]);
        }
    }

    internal TransactionRecordSet With(ReadOnlyMemory<byte> entry)
    {
        var hasWork = !IsFinished && (TransactionRecordCodec.LeavesWork(entry) ?? HasWork);
        var isOpen = !IsFinished && (TransactionRecordCodec.LeavesUnfinished(entry) ?? IsOpen);
        var earlier = HasWork && !hasWork && IsCompletedBy(entry) ? WithoutPayloads() : Entries;
        return new TransactionRecordSet(Key, [.. earlier, entry], Since, IsFinished, isOpen)
        {
            IsUnapplied = TransactionRecordCodec.LeavesUnapplied(entry) ?? IsUnapplied,
            HasWork = hasWork,
        };
    }

    /// <summary>Returns the same records without the data that is needed to apply the transaction.</summary>
    internal TransactionRecordSet Finish() => new(Key, WithoutPayloads(), Since, isFinished: true, isOpen: false);

    /// <summary>
    /// Whether an entry repeats a grain's decision, which shows that the grain has carried it out. A database's records
    /// keep their data, because it identifies the transaction there.
    /// </summary>
    private bool IsCompletedBy(ReadOnlyMemory<byte> entry) => Key.Role.Kind == TransactionRoleKind.Participant
        && Entries.All(static e => TransactionRecordCodec.IsKnown(e.Span))
        && Records() is [TransactionRecord.Prepared, ..] records
        && records.OfType<TransactionRecord.Decided>().LastOrDefault() is { } decided
        && TransactionRecordCodec.Decode(entry).Record is TransactionRecord.Decided repeated
        && repeated.Decision == decided.Decision;

    private ReadOnlyMemory<byte>[] WithoutPayloads()
    {
        var entries = Entries.ToArray();
        for (var i = 0; i < entries.Length; i++)
        {
            entries[i] = TransactionRecordCodec.WithoutPayloads(entries[i]);
        }

        return entries;
    }
}
