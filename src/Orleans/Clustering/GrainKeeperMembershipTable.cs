using System.Globalization;
using System.Text;
using System.Threading.Channels;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Orleans.Clustering;

/// <summary>
/// Orleans' membership table. A change replaces the node of its row and the node that represents the table in one transaction. A change that is based on an older table refers to a node that no longer exists, and therefore fails.
/// </summary>
/// <remarks>
/// A stopping silo waits for the servers until its ShutdownTimeout. If it still has no connection then, it stops
/// without updating the membership, and the other silos detect its end by their probes.
/// </remarks>
internal sealed class GrainKeeperMembershipTable(MembershipTableReader table, Func<string, MembershipTableReader> ofCluster) : IMembershipTable
{
    private const int DeleteBatchSize = 500;

    /// <summary>The table when it was last read. Most changes follow a read.</summary>
    private MembershipView? _last;

    private IGrainKeeperClient Client => table.Nodes.Client;

    public async Task InitializeMembershipTableAsync(bool tryInitTableVersion, CancellationToken cancellationToken = default)
    {
        await Client.ConnectedAsync(cancellationToken);
        if (!tryInitTableVersion)
        {
            return;
        }

        await table.Nodes.EnsureAsync(table.Nodes.RootPath, cancellationToken);
        var acl = await table.Nodes.AclAsync(cancellationToken);
        var made = await Client.TryMultiAsync(
            [
                new TreeOperation.Create(table.SilosPath, default, CreateMode.Persistent, acl),
                new TreeOperation.Create($"{table.SilosPath}/{MembershipNodeName.New(MembershipNodeName.Table, 0)}", default, CreateMode.Persistent, acl),
            ],
            cancellationToken);
        ThrowUnless(made, ErrorCode.NodeExists);
    }

    public async Task<MembershipTableData> ReadAllAsync(CancellationToken cancellationToken = default) => (await ReadAsync(cancellationToken)).ToData();

    public async Task<MembershipTableData> ReadRowAsync(SiloAddress key, CancellationToken cancellationToken = default) =>
        (await ReadAsync(cancellationToken)).ToData(key.ToParsableString());

    public async Task<bool> InsertRowAsync(MembershipEntry entry, TableVersion tableVersion, CancellationToken cancellationToken = default) =>
        await ViewOfAsync(tableVersion, cancellationToken) is { } view && !view.Rows.ContainsKey(entry.SiloAddress.ToParsableString()) && await ChangeAsync(entry, null, tableVersion, cancellationToken);

    public async Task<bool> UpdateRowAsync(MembershipEntry entry, string etag, TableVersion tableVersion, CancellationToken cancellationToken = default) =>
        await ViewOfAsync(tableVersion, cancellationToken) is { } view && view.Rows.TryGetValue(entry.SiloAddress.ToParsableString(), out var row) && row.Name.ETag == etag
        && await ChangeAsync(entry, etag, tableVersion, cancellationToken);

    public async Task UpdateIAmAliveAsync(MembershipEntry entry, CancellationToken cancellationToken = default)
    {
        var path = $"{table.IAmAlivePath}/{entry.SiloAddress.ToParsableString()}";
        var time = Encoding.UTF8.GetBytes(entry.IAmAliveTime.ToString("O", CultureInfo.InvariantCulture));
        try
        {
            await Client.SetDataAsync(path, time, cancellationToken: cancellationToken);
        }
        catch (NoNodeException)
        {
            await table.Nodes.EnsureAsync(path, cancellationToken);
            await Client.SetDataAsync(path, time, cancellationToken: cancellationToken);
        }
    }

    public async Task CleanupDefunctSiloEntriesAsync(DateTimeOffset beforeDate, CancellationToken cancellationToken = default)
    {
        if (await table.ReadAsync(cancellationToken) is not { } view)
        {
            return;
        }

        await DeleteSupersededAsync(view, cancellationToken);
        var defunct = view.Rows.Values
            .Where(r => r.Silo.Status == SiloStatus.Dead && LastSign(view.EntryOf(r.Silo)) < beforeDate.UtcTicks)
            .ToList();
        foreach (var some in defunct.Chunk(DeleteBatchSize))
        {
            // Separate requests: a row that is replaced or deleted concurrently must not prevent the deletion of the others.
            await Task.WhenAll(some.Select(r => DeleteAsync($"{table.SilosPath}/{r.Name}", cancellationToken)));
            await Task.WhenAll(some.Select(r => DeleteAsync($"{table.IAmAlivePath}/{r.Silo.Silo}", cancellationToken)));
        }

        // Suspicions also count: a silo that was recently declared dead must remain visible.
        static long LastSign(MembershipEntry entry) => (entry.SuspectTimes ?? []).Select(s => s.Item2.Ticks).Append(entry.IAmAliveTime.Ticks).Append(entry.StartTime.Ticks).Max();
    }

    public async Task DeleteMembershipTableEntriesAsync(string clusterId, CancellationToken cancellationToken = default)
    {
        var nodes = ofCluster(clusterId);
        foreach (var parent in new[] { nodes.SilosPath, nodes.IAmAlivePath })
        {
            IReadOnlyList<string> names;
            do
            {
                names = await ChildrenAsync(parent, cancellationToken);
                foreach (var some in names.Chunk(DeleteBatchSize))
                {
                    await Task.WhenAll(some.Select(n => DeleteAsync($"{parent}/{n}", cancellationToken)));
                }
            }
            while (names.Count > 0);

            await DeleteAsync(parent, cancellationToken);
        }

        await DeleteAsync(nodes.Nodes.RootPath, cancellationToken);
    }

    Task IMembershipTable.InitializeMembershipTable(bool tryInitTableVersion) => InitializeMembershipTableAsync(tryInitTableVersion);

    Task<MembershipTableData> IMembershipTable.ReadAll() => ReadAllAsync();

    Task<MembershipTableData> IMembershipTable.ReadRow(SiloAddress key) => ReadRowAsync(key);

    Task<bool> IMembershipTable.InsertRow(MembershipEntry entry, TableVersion tableVersion) => InsertRowAsync(entry, tableVersion);

    Task<bool> IMembershipTable.UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) => UpdateRowAsync(entry, etag, tableVersion);

    Task IMembershipTable.UpdateIAmAlive(MembershipEntry entry) => UpdateIAmAliveAsync(entry);

    Task IMembershipTable.CleanupDefunctSiloEntries(DateTimeOffset beforeDate) => CleanupDefunctSiloEntriesAsync(beforeDate);

    Task IMembershipTable.DeleteMembershipTableEntries(string clusterId) => DeleteMembershipTableEntriesAsync(clusterId);

    private async Task<MembershipView> ReadAsync(CancellationToken cancellationToken) =>
        _last = await table.ReadAsync(cancellationToken) ?? throw new NoNodeException($"the membership table {table.SilosPath} does not exist: it was deleted, or no silo has started yet", table.SilosPath);

    /// <summary>Returns the table if it still has this version; otherwise null.</summary>
    private async Task<MembershipView?> ViewOfAsync(TableVersion version, CancellationToken cancellationToken)
    {
        var view = _last;
        if (view?.Table.ETag != version.VersionEtag)
        {
            view = await ReadAsync(cancellationToken);
        }

        await DeleteSupersededAsync(view, cancellationToken);
        return view.Table.ETag == version.VersionEtag ? view : null;
    }

    /// <summary>
    /// Must precede each change. A table that was stored before 0.6.0 can continue an old version, and an old row would
    /// become valid again when its successor is deleted.
    /// </summary>
    private async Task DeleteSupersededAsync(MembershipView view, CancellationToken token)
    {
        foreach (var some in view.Superseded.Chunk(DeleteBatchSize))
        {
            await Task.WhenAll(some.Select(name => DeleteAsync($"{table.SilosPath}/{name}", token)));
        }
    }

    private async Task<bool> ChangeAsync(MembershipEntry entry, string? etag, TableVersion tableVersion, CancellationToken cancellationToken)
    {
        var silo = entry.SiloAddress.ToParsableString();
        var acl = await table.Nodes.AclAsync(cancellationToken);
        var operations = new List<TreeOperation>
        {
            new TreeOperation.Delete($"{table.SilosPath}/{new MembershipNodeName(MembershipNodeName.Table, tableVersion.VersionEtag)}"),
            new TreeOperation.Create($"{table.SilosPath}/{MembershipNodeName.New(MembershipNodeName.Table, tableVersion.Version)}", default, CreateMode.Persistent, acl),
        };
        if (etag is not null)
        {
            operations.Add(new TreeOperation.Delete($"{table.SilosPath}/{new MembershipNodeName(silo, etag)}"));
        }

        operations.Add(new TreeOperation.Create($"{table.SilosPath}/{MembershipNodeName.New(silo, tableVersion.Version)}", SiloRecord.Of(entry).Encode(), CreateMode.Persistent, acl));
        var result = await Client.TryMultiAsync(operations, cancellationToken);
        ThrowUnless(result, ErrorCode.NoNode);
        return result.Succeeded;
    }

    private async Task<IReadOnlyList<string>> ChildrenAsync(string path, CancellationToken cancellationToken)
    {
        try
        {
            return (await Client.GetChildrenAsync(path, null, ReadConsistency.Linearizable, cancellationToken)).Names;
        }
        catch (NoNodeException)
        {
            return [];
        }
    }

    private async Task DeleteAsync(string path, CancellationToken cancellationToken)
    {
        try
        {
            await Client.DeleteAsync(path, -1, cancellationToken);
        }
        catch (GrainKeeperException e) when (e is NoNodeException or NotEmptyException)
        {
            // Another silo has deleted the row first, or has written a new one.
            return;
        }
    }

    private void ThrowUnless(MultiResult result, ErrorCode expected)
    {
        if (result.FailedAt is >= 0 and var at && result.Results[at].Error is var error && error != expected)
        {
            var reason = $"the membership table {table.SilosPath} cannot be changed: {error}";
            throw new GrainKeeperException(error, GrainKeeperException.WithAclRemedy(reason), table.SilosPath);
        }
    }
}

/// <summary>Refreshes a silo's view of the membership table as soon as the table changes, instead of once a minute. Combines changes in quick succession, and skips those that other silos have already announced.</summary>
internal sealed class MembershipRefresher(MembershipTableReader table, IClusterMembershipService membership, ILogger<MembershipRefresher> logger) : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan _pauseAfterFailure = TimeSpan.FromSeconds(5);

    private readonly CancellationTokenSource _end = new();

    /// <summary>The last version that the watch has reported.</summary>
    private readonly Channel<long> _versions = Channel.CreateBounded<long>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropOldest });

    private Task _running = Task.CompletedTask;

    public void Participate(ISiloLifecycle lifecycle) => lifecycle.Subscribe(
        nameof(MembershipRefresher),
        ServiceLifecycleStage.AfterRuntimeGrainServices,
        _ =>
        {
            _running = Task.Run(RunAsync, CancellationToken.None);
            return Task.CompletedTask;
        },
        async timeout =>
        {
            await _end.CancelAsync();
            await _running.WaitAsync(timeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        });

    public void Dispose() => _end.Dispose();

    private async Task RunAsync()
    {
        // Never disposed of: the watch ends with the session, and a silo that stops while GrainKeeper is unavailable must not wait for its removal.
        IAsyncDisposable? watch = null;
        while (true)
        {
            try
            {
                watch ??= await table.Nodes.Client.AddWatchAsync(table.SilosPath, WatchMode.PersistentRecursive, Take, cancellationToken: _end.Token);
                if (membership.CurrentSnapshot.Version.Value < await _versions.Reader.ReadAsync(_end.Token))
                {
                    await membership.Refresh(cancellationToken: _end.Token);
                }

                await Task.Delay(_pause, _end.Token);
            }
            catch (Exception e) when (!_end.IsCancellationRequested)
            {
                // Orleans still reads the table once a minute.
                logger.LogWarning(e, "A change of the membership table {Table} could not be read immediately", table.SilosPath);
                await Task.Delay(_pauseAfterFailure, _end.Token);
            }
        }
    }

    private void Take(WatchEvent change)
    {
        if (change.Type == WatchEventType.EventsLost)
        {
            _versions.Writer.TryWrite(long.MaxValue);
        }
        else if (change.Type == WatchEventType.NodeCreated && MembershipNodeName.Parse(change.Path[(change.Path.LastIndexOf('/') + 1)..]) is { Subject: MembershipNodeName.Table } name)
        {
            _versions.Writer.TryWrite(name.Version);
        }
    }
}
