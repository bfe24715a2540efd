using System.Runtime.CompilerServices;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Elects one leader among all candidates: the one that has been a candidate for the longest time. Candidates queue as for a <see cref="DistributedLock"/>, so the end of a leadership wakes one client.
/// </summary>
/// <example>
/// <code>
/// await using var leadership = await new LeaderElection(client, "/leaders/billing").CampaignAsync("host1:8080");
/// await BillAsync(leadership.Lost);
/// </code>
/// </example>
/// <param name="client">The client.</param>
/// <param name="path">The election's node; created if it is missing.</param>
public sealed class LeaderElection(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="LeaderElection(GrainKeeperClient, string)"/>
    public LeaderElection(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Becomes a candidate, and waits until it is elected.</summary>
    /// <param name="name">Data about the candidate that other clients can read, for example its address.</param>
    /// <param name="cancellationToken">Ends the candidacy.</param>
    /// <returns>The leadership, until it is disposed of or lost.</returns>
    /// <exception cref="LockLostException">The candidacy was lost.</exception>
    public Task<Holding> CampaignAsync(ReadOnlyMemory<byte> name, CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Lock.Acquire", _path, call => EnterAsync(call, name), cancellationToken);

    /// <summary>Campaigns repeatedly and leads whenever elected, until cancelled. For a background service.</summary>
    /// <param name="name">Data about the candidate that other clients can read.</param>
    /// <param name="lead">The leader's work. It receives the leadership and a token that is cancelled when the leadership is lost or <paramref name="cancellationToken"/> is cancelled. When it returns, another candidate may become the leader.</param>
    /// <param name="cancellationToken">Ends the candidacy.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    /// <remarks>
    /// An exception of the work ends the candidacy, and is thrown. If it only reports an outage or a lost lock, it goes
    /// to <see cref="GrainKeeperClientOptions.CallbackFailed"/> instead, and the client campaigns again. So does a
    /// <see cref="CommitAbortedException"/>, because outages and conflicts abort transactions too, and a driver's
    /// exception for an outage of its database.
    /// </remarks>
    public async Task RunAsync(ReadOnlyMemory<byte> name, Func<Holding, CancellationToken, Task> lead, CancellationToken cancellationToken)
    {
        var caller = CallerScheduler.Capture();
        for (var hasFailed = false; ;)
        {
            try
            {
                var leadership = await RecipeCall.RunAsync(client, null, _path, ContendAsync, cancellationToken)
                    .ConfigureAwait(client.KeepsContext);
                await using var leadershipEnd = leadership.ConfigureAwait(client.KeepsContext);
                await leadership.TryRunAsync(caller, end => lead(leadership, end), cancellationToken)
                    .ConfigureAwait(client.KeepsContext);
                hasFailed = false;
            }
            catch (Exception e) when (!client.IsSessionEnded
                && (e is LockLostException or CommitAbortedException or GrainKeeperException { IsTransient: true }
                    or SessionExpiredException or GrainKeeperException { IsOutcomeUnknown: true }
                    || (e is not GrainKeeperException && DatabaseOutages.IsCausedByOutage(e))))
            {
                hasFailed = true;
                client.ReportCallbackFailure(e);
            }

            async Task<Holding> ContendAsync(RecipeCall call)
            {
                call.OutlastsOutages = true;
                await (hasFailed ? call.PauseAsync(Pause) : Task.CompletedTask);
                return await EnterAsync(call, name);
            }
        }
    }

    /// <summary>Returns the name of the current leader.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null while no candidate exists.</returns>
    public Task<ReadOnlyMemory<byte>?> GetLeaderAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Election.GetLeader", _path, ReadLeaderAsync, cancellationToken);

    /// <summary>Returns the leader's name now and after each change; null while no candidate exists. Changes in quick succession may be reported as one.</summary>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>?> ObserveAsync([EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await RecipeCall.RunAsync(
            client, null, _path, call => call.EnsureObservedAsync(_path, Placeholder.Mode), cancellationToken)
            .ConfigureAwait(client.KeepsContext);
        var cache = new SubtreeCache(client, _path, SubtreeCacheOptions.Largest);
        await using var cacheEnd = cache.ConfigureAwait(client.KeepsContext);
        SubtreeSnapshot? snapshot = null;
        for (long? reported = -1; ;)
        {
            snapshot = await cache.NextAsync(snapshot, cancellationToken).ConfigureAwait(client.KeepsContext);
            var leader = await RecipeCall
                .RunAsync(client, null, _path, call => FindLeaderAsync(call, snapshot), cancellationToken)
                .ConfigureAwait(client.KeepsContext);
            if (leader?.Czxid != reported)
            {
                reported = leader?.Czxid;
                yield return leader?.Data;
            }
        }
    }

    // The name tells 'gk locks' that this is an election. Its end lets Curator and kazoo treat it as a lock's entry.
    private Task<Holding> EnterAsync(RecipeCall call, ReadOnlyMemory<byte> name) =>
        new Contender(call, _path, "leader-lock-") { Data = name }.AcquireAsync();

    private async Task<CachedNode?> FindLeaderAsync(RecipeCall call, SubtreeSnapshot snapshot)
    {
        call.OutlastsOutages = true;
        var names = snapshot.ChildrenOf(_path).Select(node => node.Path)
            .Concat(snapshot.Unreadable.Where(node => Chroot.Parent(node) == _path))
            .Select(node => node[(node.LastIndexOf('/') + 1)..]).ToList();
        var first = snapshot.Unreadable.Contains(_path) ? _path
            : FirstOf(await call.EntriesAsync(_path, new SelectedChildren(names, names.Count, null)));
        return first is null ? null
            : snapshot.Find(first) ?? throw GrainKeeperException.Of(ErrorCode.NoAuth, "getData", first);
    }

    private async Task<ReadOnlyMemory<byte>?> ReadLeaderAsync(RecipeCall call)
    {
        while (FirstOf(await call.EntriesAsync(_path, ZxidRange.Empty)) is { } first)
        {
            if (await call.GetAsync(first) is { } leader)
            {
                return leader.Data;
            }
        }

        return null;
    }

    private string? FirstOf(QueueListing queue) =>
        queue.Names.Find(name => !QueueListing.IsBarrier(name)) is { } first ? Chroot.Child(_path, first) : null;
}
