using System.Collections.Immutable;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Wraps Orleans' membership table in an external store that may lose its last writes, or all data: for example a Redis that restarts empty, or a
/// PostgreSQL that fails over to a lagging standby. Orleans considers a silo dead if it is missing from a newer table, so the first silos that
/// restart after a loss would terminate all others. To prevent this, each server remembers the newest table that it has seen, detects lost data, and
/// writes that data again before Orleans reads the table.
/// </summary>
/// <remarks>
/// A loss is logged as an error, and the rows are back within seconds. If a server starts in this time, the process of
/// another one may exit, and its supervisor must restart it. The table is the hash grainkeeper/members/CLUSTERID in
/// Redis, and Orleans' usual tables in PostgreSQL.
/// </remarks>
internal sealed class RepairingMembershipTable(
    IMembershipTable store,
    string name,
    Func<ClusterMembershipSnapshot?> currentView,
    ILogger<RepairingMembershipTable> logger) : IMembershipTable, IAsyncDisposable
{
    // The interval between two checks of the store. Orleans' own reads of the table are not sufficient: Orleans pauses for up to a minute after
    // the store was unavailable, and other silos may start during that time.
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(2);

    // The maximum number of writes in one repair. Each write increases the table's version by only one. If this limit is reached, the next check
    // continues the repair.
    private const int MaxSteps = 10_000;

    private readonly CancellationTokenSource _stop = new();
    private readonly Lock _gate = new();
    private KnownTable _knownTable = new(0, ImmutableDictionary<SiloAddress, MembershipEntry>.Empty);
    private Task? _watching;

    /// <inheritdoc/>
    public async Task InitializeMembershipTable(bool tryInitTableVersion)
    {
        await store.InitializeMembershipTableAsync(tryInitTableVersion, CancellationToken.None);
        _watching ??= Task.Run(WatchAsync);
    }

    /// <inheritdoc/>
    public async Task<MembershipTableData> ReadAll()
    {
        // The known table is taken before the read: only writes that were seen before the read began must be in its result.
        var knownTable = Volatile.Read(ref _knownTable);
        var view = currentView();
        var table = await ReadStoreAsync();

        // Orleans also learns tables by gossip. It would ignore a repaired table that is not newer than those.
        if (view?.Version.Value > knownTable.Version && (knownTable.HasLostWrites(table) || Contradicts(table, view)))
        {
            table = await RepairAsync(knownTable with { Version = (int)view.Version.Value }, table);
        }
        else if (knownTable.HasLostWrites(table))
        {
            table = await RepairAsync(knownTable, table);
        }

        Remember(table.Version.Version, table.Members.Select(m => m.Item1), all: true);
        return table;
    }

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadRow(SiloAddress key) => store.ReadRowAsync(key, CancellationToken.None);

    /// <inheritdoc/>
    public async Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion) => Remember(await store.InsertRowAsync(entry, tableVersion, CancellationToken.None), entry, tableVersion);

    /// <inheritdoc/>
    public async Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) => Remember(await store.UpdateRowAsync(entry, etag, tableVersion, CancellationToken.None), entry, tableVersion);

    /// <inheritdoc/>
    public Task UpdateIAmAlive(MembershipEntry entry) => store.UpdateIAmAliveAsync(entry, CancellationToken.None);

    /// <inheritdoc/>
    public Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate) => store.CleanupDefunctSiloEntriesAsync(beforeDate, CancellationToken.None);

    /// <inheritdoc/>
    public Task DeleteMembershipTableEntries(string clusterId) => store.DeleteMembershipTableEntriesAsync(clusterId, CancellationToken.None);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        if (_watching is { } watching)
        {
            await watching.WaitAsync(Period).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        switch (store)
        {
            case IAsyncDisposable disposable:
                await disposable.DisposeAsync();
                break;
            case IDisposable disposable:
                disposable.Dispose();
                break;
        }

        _stop.Dispose();
    }

    /// <summary>Whether the table is older than Orleans' view, or has used its version for other silos.</summary>
    private static bool Contradicts(MembershipTableData table, ClusterMembershipSnapshot view) =>
        table.Version.Version < view.Version.Value
        || (table.Version.Version == view.Version.Value && table.Members.Any(
            m => m.Item1.Status == SiloStatus.Active && view.GetSiloStatus(m.Item1.SiloAddress) != SiloStatus.Active));

    private async Task<MembershipTableData> ReadStoreAsync()
    {
        try
        {
            return await store.ReadAllAsync(CancellationToken.None);
        }
        catch (ArgumentOutOfRangeException)
        {
            // Orleans' provider for PostgreSQL fails in this way if the row with the version is missing.
            await store.InitializeMembershipTableAsync(true, CancellationToken.None);
            return await store.ReadAllAsync(CancellationToken.None);
        }
    }

    private async Task WatchAsync()
    {
        using var timer = new PeriodicTimer(Period);
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                await timer.WaitForNextTickAsync(_stop.Token);
                await ReadAll();
            }
            catch (OperationCanceledException) when (_stop.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e)
            {
                // Orleans reads the table as well, and logs that the store is unavailable.
                logger.LogDebug("The membership in {Store} cannot be read: {Problem}", name, e.Message);
            }
        }
    }

    private async Task<MembershipTableData> RepairAsync(KnownTable knownTable, MembershipTableData table)
    {
        logger.LogError(
            "{Store}, which stores the membership of the servers, has lost writes: its table has version {Found}, and had {Seen}; {Missing} of its silos are missing or out of date. This server restores the data that it knows. " +
            "Configure {Store} to persist its data (docs/use/configuration.md, clustering)",
            name,
            table.Version.Version,
            knownTable.Version,
            knownTable.FindLostRows(table).Count(),
            name);
        if (table.Version.Version == 0)
        {
            // Nothing can be written without the row that contains the version.
            await store.InitializeMembershipTableAsync(true, CancellationToken.None);
        }

        for (var step = 0; step < MaxSteps; step++)
        {
            table = await store.ReadAllAsync(CancellationToken.None);
            var next = table.Version.Next();

            // If another server writes at the same time, this write has no effect, and the loop reads the table again.
            if (knownTable.FindLostRows(table).FirstOrDefault() is { } lost)
            {
                _ = table.TryGet(lost.SiloAddress) is { } row ? await store.UpdateRowAsync(lost, row.Item2, next, CancellationToken.None) : await store.InsertRowAsync(lost, next, CancellationToken.None);
            }
            else if (table.Version.Version > knownTable.Version || table.Members.Count == 0)
            {
                logger.LogWarning("The membership in {Store} is complete again, version {Version}", name, table.Version.Version);
                return table;
            }
            else
            {
                // All rows are restored. This write only increases the version, because silos accept a table only if it is newer than their last one.
                await store.UpdateRowAsync(table.Members[0].Item1, table.Members[0].Item2, next, CancellationToken.None);
            }
        }

        throw new TimeoutException($"the membership in {name} has version {table.Version.Version}, which must exceed {knownTable.Version}: the next check continues to increase it");
    }

    private bool Remember(bool written, MembershipEntry entry, TableVersion version)
    {
        if (written)
        {
            Remember(version.Version, [entry], all: false);
        }

        return written;
    }

    private void Remember(int version, IEnumerable<MembershipEntry> entries, bool all)
    {
        lock (_gate)
        {
            if (version >= _knownTable.Version)
            {
                var known = all ? ImmutableDictionary<SiloAddress, MembershipEntry>.Empty : _knownTable.Entries;
                _knownTable = new KnownTable(version, known.SetItems(entries.Select(e => KeyValuePair.Create(e.SiloAddress, EnsembleMembershipTable.Copy(e)))));
            }
        }
    }

    /// <summary>The newest known state of the table.</summary>
    private sealed record KnownTable(int Version, ImmutableDictionary<SiloAddress, MembershipEntry> Entries)
    {
        public bool HasLostWrites(MembershipTableData table) => table.Version.Version < Version || FindLostRows(table).Any();

        /// <summary>
        /// Returns active silos that are missing, and silos with a reverted status. Active silos are never removed otherwise, and a
        /// status never decreases.
        /// </summary>
        public IEnumerable<MembershipEntry> FindLostRows(MembershipTableData table) => Entries.Values.Where(e => table.TryGet(e.SiloAddress) is { } row
            ? row.Item1.Status < e.Status
            : e.Status == SiloStatus.Active && !table.Members.Any(m => m.Item1.SiloAddress.Endpoint.Equals(e.SiloAddress.Endpoint) && m.Item1.SiloAddress.Generation > e.SiloAddress.Generation));
    }
}
