using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Collects the deletions of finished records for which no program waits. A transaction across services has a record
/// in each service, and their deletions would take almost half of its rounds of proposals. Thread-safe.
/// </summary>
/// <param name="client">The session.</param>
internal sealed class DeferredDeletions(GrainKeeperClient client)
{
    // Workers take over records that they see in two rounds, which are more than a second apart.
    private const int DelayMilliseconds = 250;
    private const int MaxBatch = 100;
    private readonly Lock _lock = new();
    private List<string> _ids = [];

    /// <summary>Deletes the record of a committed transaction soon.</summary>
    public void Add(string id)
    {
        int count;
        lock (_lock)
        {
            _ids.Add(id);
            count = _ids.Count;
        }

        _ = count switch { 1 => FlushLaterAsync(), MaxBatch => FlushAsync(), _ => null };
    }

    /// <summary>Sends the waiting deletions at once.</summary>
    public async Task FlushAsync()
    {
        List<string> ids;
        lock (_lock)
        {
            (ids, _ids) = (_ids, []);
        }

        if (ids.Count == 0)
        {
            return;
        }

        var paths = ids.Select(RecordStore.PathOf);
        var all = client.TryMultiAsync([.. paths.Select(path => new TreeOperation.Delete(path))]);
        await all.EndedOnPool();
        if (!all.IsCompletedSuccessfully || !(await all.OnPool()).Succeeded)
        {
            ids.ForEach(id => _ = client.TransactionCleaner
                .RunAsync(id, (store, record, token) => store.DeleteAsync(record, -1, token)));
        }
    }

    private async Task FlushLaterAsync()
    {
        await ProgramContext.DelayAsync(DelayMilliseconds, CancellationToken.None).OnPool();
        await FlushAsync().OnPool();
    }
}
