using System.Buffers;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>A process's log. A flush makes all written records durable; a crash keeps any prefix of the unflushed ones.</summary>
internal sealed class CommitSimulationDisk(EventLoop loop, SimRandom random, CommitSimulationProfile profile, CommitSimulationStatistics statistics)
{
    private readonly List<KeyedTransactionRecord> _durable = [];
    private readonly List<(KeyedTransactionRecord Entry, Action<bool>? Done)> _pending = [];
    private int _generation;
    private bool _flushing;

    /// <summary>Raised for each record that becomes durable.</summary>
    public event Action<KeyedTransactionRecord>? Stored;

    /// <summary>The records that a start finds.</summary>
    public IReadOnlyList<KeyedTransactionRecord> Durable => _durable;

    /// <summary>Writes a record. If it is forced, the callback receives whether it is known to be durable.</summary>
    public void Write(KeyedTransactionRecord entry, Action<bool>? done)
    {
        _pending.Add((RoundTrip(entry), done));
        if (done is not null && !_flushing)
        {
            _flushing = true;
            Flush(_generation);
        }
    }

    /// <summary>Crashes the process.</summary>
    public void Crash()
    {
        _generation++;
        _flushing = false;
        var kept = random.Chance(profile.LosesUnflushed) ? 0 : random.Between(0, _pending.Count);
        for (var i = 0; i < kept; i++)
        {
            _durable.Add(_pending[i].Entry);
            Stored?.Invoke(_pending[i].Entry);
        }

        statistics.LostRecords += _pending.Count - kept;
        _pending.Clear();
    }

    /// <summary>The transactions that are older than this disk.</summary>
    public HashSet<TransactionId> Older { get; } = [];

    /// <summary>Replaces the disk of a process that is down by an empty one.</summary>
    public void Replace(IEnumerable<TransactionId> begun)
    {
        _durable.Clear();
        Older.UnionWith(begun);
    }

    /// <summary>Removes the records of one party of a transaction.</summary>
    public void Remove(TransactionId id, TransactionRole owner)
    {
        _durable.RemoveAll(e => e.Id == id && e.Role == owner);
        _pending.RemoveAll(e => e.Entry.Id == id && e.Entry.Role == owner && e.Done is null);
    }

    /// <summary>Returns the records of one party of a transaction.</summary>
    public List<TransactionRecord> RecordsOf(TransactionId id, TransactionRole owner)
    {
        var records = new List<TransactionRecord>();
        foreach (var entry in _durable)
        {
            if (entry.Id == id && entry.Role == owner)
            {
                records.Add(entry.Record);
            }
        }

        return records;
    }

    private void Flush(int generation)
    {
        var taken = _pending.Count;
        loop.After(random.Between(50, profile.MaxFlush), () =>
        {
            if (generation != _generation)
            {
                return;
            }

            var batch = _pending.GetRange(0, taken);
            _pending.RemoveRange(0, taken);
            _flushing = false;
            foreach (var (entry, done) in batch)
            {
                var known = done is null || !random.Chance(profile.UnknownWrites);
                if (known || random.Chance(0.5))
                {
                    _durable.Add(entry);
                    Stored?.Invoke(entry);
                }

                done?.Invoke(known);
                if (generation != _generation)
                {
                    return;
                }
            }

            if (!_flushing && _pending.Exists(p => p.Done is not null))
            {
                _flushing = true;
                Flush(generation);
            }
        });
    }

    private KeyedTransactionRecord RoundTrip(KeyedTransactionRecord entry)
    {
        if (!profile.UseCodecs)
        {
            return entry;
        }

        var buffer = new ArrayBufferWriter<byte>(256);
        TransactionRecordCodec.Encode(buffer, entry);
        return TransactionRecordCodec.Decode(buffer.WrittenMemory);
    }
}
