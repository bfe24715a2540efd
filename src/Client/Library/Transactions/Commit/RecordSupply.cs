using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Client.Transactions;

/// <summary>Hosts the <see cref="RecordsAhead"/> of a session. Thread-safe.</summary>
/// <param name="client">The session.</param>
internal sealed class RecordSupply(GrainKeeperClient client)
{
    private const int SweepInterval = RecordsAhead.Lifetime / 4;
    private readonly Lock _lock = new();
    private readonly RecordsAhead _core = new();
    private bool _isSweeping;
    private bool _isClosed;

    /// <inheritdoc cref="RecordsAhead.IsWanted"/>
    public bool IsWanted => WithCore((core, now) => !_isClosed && core.IsWanted(now));

    private long Now => (long)Time.GetElapsedTime(0).TotalMilliseconds;

    private TimeProvider Time => field ??= BootTimeProvider.For(client.Time);

    /// <summary>For a worker: deletes the unused records that programs have left. Never throws.</summary>
    public static async Task DeleteLeftAsync(RecordStore store, List<EnlistedTransaction> all, CancellationToken token)
    {
        var left = all.FindAll(t => t is { Record.IsUnused: true, State: EnlistedTransactionState.InDoubt });
        await (left is [] ? Task.CompletedTask : DeleteAsync()).EndedOnPool();

        async Task DeleteAsync()
        {
            var (lineage, latest) = (await store.ReadLineageAsync(token).OnPool(), all.Max(t => t.Changed));
            await Task.WhenAll(left
                .Where(t => RecordsAhead.MayDelete(t.Epoch, t.EndedIn, lineage.MayHaveLost(t.Epoch), latest - t.Since))
                .Select(t => store.DeleteAsync(t.Id, t.Version, token))).OnPool();
        }
    }

    /// <inheritdoc cref="RecordsAhead.NoteDemand"/>
    public void NoteDemand() => WithCore((core, now) =>
    {
        core.NoteDemand(now);
        return true;
    });

    /// <summary>Returns a record, which the caller must remove; null if none is ready.</summary>
    public RecordAhead? Take() =>
        client.State == ClientState.Connected ? WithCore((core, now) => core.Take(client.SessionId, now)) : null;

    /// <summary>Writes the first content of a record of <see cref="Take"/>.</summary>
    /// <param name="id">The record.</param>
    /// <param name="record">Its content.</param>
    /// <param name="isWanted">Whether the same write creates the next record.</param>
    /// <param name="withZxid">See <see cref="RecordStore.CreateAsync"/>.</param>
    public async Task UseAsync(string id, EnlistedTransactionRecord record, bool isWanted, bool withZxid)
    {
        var writes = RecordStore.Amend(id, record);
        if (isWanted)
        {
            await CreateAsync(withZxid, writes).OnPool();
        }
        else if (await client.TryMultiAsync([.. writes]).OnPool() is { Succeeded: false } result)
        {
            throw RecordStore.NotWritten(result);
        }
    }

    /// <summary>Creates a record beside that of a transaction which has found none. Never throws.</summary>
    public async Task RefillAsync(bool withZxid) => await CreateAsync(withZxid, []).EndedOnPool();

    /// <summary>Begins to delete all records, because the client is being disposed of.</summary>
    public void Close()
    {
        Volatile.Write(ref _isClosed, true);
        Sweep();
    }

    private async Task CreateAsync(bool withZxid, IReadOnlyList<TreeOperation> others)
    {
        var (session, since, created) = (client.SessionId, Now, default(Zxid));
        var content = RecordWriter.WithProcess(EnlistedTransactionRecord.Unused, client);
        var id = await client.EnlistedTransactions.CreateAsync(content, null, withZxid, at => created = at, others)
            .OnPool();
        var isFirst = WithCore((core, _) =>
        {
            core.Add(new(id, created, session, since));
            return !Interlocked.Exchange(ref _isSweeping, true);
        });
        _ = isFirst ? client.Session.Scheduler.RunOnPoolAsync(() => UntracedFlow.RunAsync(SweepAsync)) : null;
    }

    private async Task SweepAsync()
    {
        WorkScope.Current = new();
        do
        {
            await ProgramContext.DelayAsync(SweepInterval, CancellationToken.None).OnPool();
            Sweep();
        }
        while (WithCore((core, _) => _isSweeping = !core.IsEmpty));
    }

    private void Sweep()
    {
        var all = WithCore((core, now) => core.TakeExpired(_isClosed ? now + RecordsAhead.Lifetime : now));
        foreach (var expired in all)
        {
            _ = client.TransactionCleaner.RunAsync(expired.Id, (store, id, token) => store.RemoveAsync(id, token));
        }
    }

    private T WithCore<T>(Func<RecordsAhead, long, T> use)
    {
        lock (_lock)
        {
            return use(_core, Now);
        }
    }
}
