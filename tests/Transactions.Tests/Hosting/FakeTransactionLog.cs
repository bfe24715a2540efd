using System.Buffers;
using System.Collections.Concurrent;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>The records of one tree, with the guarantees of its ensemble: only the last leader can write. A test can make a write fail, get lost, or never complete.</summary>
internal sealed class FakeTransactionLog : ITransactionRecordLog
{
    private readonly Lock _gate = new();
    private readonly List<KeyedTransactionRecord> _entries = [];
    private long _epoch;

    /// <summary>Returns the fault of a forced record; null for none.</summary>
    public Func<KeyedTransactionRecord, LogFault>? FaultOf { get; set; }

    /// <summary>Called before each read; the read fails if it returns true.</summary>
    public Func<bool>? FailsRead { get; set; }

    public IReadOnlyList<KeyedTransactionRecord> Entries
    {
        get
        {
            lock (_gate)
            {
                return [.. _entries];
            }
        }
    }

    /// <summary>The records that were not forced, with the hints that are not stored.</summary>
    public ConcurrentQueue<KeyedTransactionRecord> Appended { get; } = new();

    /// <summary>The pair to which the ensemble belongs.</summary>
    public StandbyRecord? Pair { get; set; }

    /// <summary>The lineage that the next leaders get.</summary>
    public Lineage Lineage { get; set; }

    /// <summary>Ends the leadership and removes records, as the promotion of a standby without them does.</summary>
    public void Lose(Predicate<KeyedTransactionRecord> isLost)
    {
        lock (_gate)
        {
            _entries.RemoveAll(isLost);
            Lineage = Lineage with { CompleteFrom = new((int)++_epoch) };
        }
    }

    /// <summary>Starts a leadership.</summary>
    public (ITransactionRecordLog Log, long Epoch, IReadOnlyList<StoredTransactionRole> Stored) Lead()
    {
        lock (_gate)
        {
            var epoch = ++_epoch;
            var stored = _entries.GroupBy(e => new TransactionRoleKey(e.Id, e.Role)).Select(g => new StoredTransactionRole(g.Key, [.. g.Select(e => e.Record)])).ToArray();
            return (this, epoch, stored);
        }
    }

    /// <summary>Makes a host the leader.</summary>
    public void Lead(TransactionHost host)
    {
        var (log, epoch, stored) = Lead();
        host.Lead(log, epoch, stored, lineage: Lineage, pair: Pair);
    }

    public async Task<bool> WriteAsync(long incarnation, KeyedTransactionRecord entry)
    {
        LogFault trouble;
        lock (_gate)
        {
            if (_epoch != incarnation)
            {
                return false;
            }

            trouble = FaultOf?.Invoke(entry) ?? LogFault.None;
            if (trouble is LogFault.None or LogFault.WrittenButUnknown or LogFault.WrittenAndSilent)
            {
                Add(entry);
            }
        }

        await Task.Yield();
        if (trouble is LogFault.WrittenAndSilent or LogFault.LostAndSilent)
        {
            await Task.Delay(Timeout.Infinite);
        }

        return trouble == LogFault.None;
    }

    public void Append(long incarnation, KeyedTransactionRecord entry)
    {
        lock (_gate)
        {
            if (_epoch == incarnation)
            {
                Add(entry);
                Appended.Enqueue(entry);
            }
        }
    }

    public Task<IReadOnlyList<TransactionRecord>?> ReadAsync(long incarnation, TransactionRoleKey key)
    {
        lock (_gate)
        {
            return Task.FromResult<IReadOnlyList<TransactionRecord>?>(
                _epoch == incarnation && FailsRead?.Invoke() != true ? [.. _entries.Where(e => e.Id == key.Id && e.Role == key.Role).Select(e => e.Record)] : null);
        }
    }

    public void Forget(long incarnation, TransactionRoleKey key)
    {
        lock (_gate)
        {
            if (_epoch == incarnation)
            {
                _entries.RemoveAll(e => e.Id == key.Id && e.Role == key.Role);
            }
        }
    }

    private void Add(KeyedTransactionRecord entry)
    {
        var bytes = new ArrayBufferWriter<byte>(256);
        TransactionRecordCodec.Encode(bytes, entry);
        _entries.Add(TransactionRecordCodec.Decode(bytes.WrittenMemory));
    }
}
