using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Transactions;

/// <summary>Reads transactions from this server's own copies of the trees' logs, which are the only source if a tree has no leader.</summary>
/// <remarks>
/// "gk tx list" merges the roles at the leaders with these records. For a tree without a leader it uses the longest
/// log, which may end with records that the next leader removes. A record from a snapshot may be older than its
/// displayed age. The refusal to delete a tree with unfinished transactions also rests on the copies of one server,
/// which may be some milliseconds old.
/// </remarks>
internal sealed class UnfinishedTransactionReader(LocalServer local, TreeHosts trees)
{
    /// <summary>The timeout of a query. A replica that takes longer is still reading its log.</summary>
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(1);

    /// <summary>Returns all transaction roles with pending work.</summary>
    public async Task<LoggedTransactions> ListAsync(int limit, bool withPaths)
    {
        var (roles, standings, isCut) = (new List<TransactionSummary>(), new List<TreeStanding>(), false);
        foreach (var (tree, view) in await ViewAsync(Math.Clamp(limit, 1, 10_000)))
        {
            standings.Add(StandingOf(tree, view));
            roles.AddRange((view?.Report.UnfinishedTransactions ?? []).Select(c => Summary(tree, view!.Status, c, withPaths)));
            isCut |= view?.Report.IsCut == true;
        }

        return new LoggedTransactions([.. roles], [.. standings], isCut);
    }

    /// <summary>
    /// Returns the records of one transaction in trees without a leader. No server runs the roles of such a tree, and
    /// no other timeline contains their events from before this server started.
    /// </summary>
    public async Task<IEnumerable<TransactionLine>> ShowAsync(TransactionId id) =>
        from found in await ViewAsync(10_000)
        where found.View is { Status.Serving: false }
        from party in found.View.Report.UnfinishedTransactions
        where party.Key.Id == id
        from record in party.Records
        select new TransactionLine(party.Since, local.Id.Value, party.Key.Role.ToString(), $"in this server's log, without a leader: {record}") { Host = found.Tree };

    private async Task<(string Tree, ReplicaView? View)[]> ViewAsync(int limit) => await Task.WhenAll(trees.Names.Select(async tree =>
    {
        using var timeout = new CancellationTokenSource(QueryTimeout);
        try
        {
            return (tree, await trees.InspectAsync(tree, ReplicaReportParts.UnfinishedTransactions, limit, timeout.Token));
        }
        catch (OperationCanceledException)
        {
            return (tree, null);
        }
    }));

    private TreeStanding StandingOf(string tree, ReplicaView? view)
    {
        if (view is null)
        {
            return new TreeStanding(tree, local.Id.Value, 0, 0, 0, IsLoading: true);
        }

        var status = view.Status;
        var leaderless = status.LeaderlessSince is { } since ? Math.Max(0, MonotonicClock.Milliseconds - since) : 0;
        var leader = status.Serving ? status.Leader?.Value : null;
        return new(tree, local.Id.Value, leader ?? 0, leaderless, status.LastLogged.Value, IsLoading: false)
        {
            IsLeaderZero = leader == 0,
            IsStandby = status is { Phase: ZabPhase.Broadcast, Standby.Mode: StandbyMode.Following },
        };
    }

    private TransactionSummary Summary(string tree, ReplicaStatus status, UnfinishedTransaction role, bool withPaths)
    {
        var (owner, now) = (role.Key.Role, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
        var isParticipant = owner.Kind == TransactionRoleKind.Participant;
        var isTree = role.PathCount > 0;
        return new TransactionSummary(
            role.Key.Id.ToString(),
            local.Id.Value,
            owner.ToString(),
            (int)(role.Terms?.Protocol ?? 0),
            role.Records[^1].Split(" (")[0],
            isParticipant && role.Decision is null,
            Finished: false,
            role.Since == 0 ? now : role.Since,
            [.. role.Terms?.Participants.Select(p => p.Name) ?? []])
        {
            Host = tree,
            Decision = (int)(role.Decision ?? 0),
            ByHand = role.IsDecidedManually,
            Locks = !isParticipant || (isTree && !withPaths) ? [] : isTree ? [.. role.Paths] : [owner.ToString()],
            LockCount = isTree ? role.PathCount : isParticipant ? 1 : 0,
            Age = role.Since == 0 ? null : Math.Max(0, now - role.Since),
            IsOlder = role.IsOlder,
            IsFromLog = !status.Serving,
        };
    }
}

/// <summary>Answers queries about the transactions that this server knows. All administrative interfaces share this class.</summary>
internal sealed class TransactionQueries(TransactionHosts servers, UnfinishedTransactionReader logs)
{
    /// <summary>Returns the transaction roles hosted on this server, unfinished ones first, then by age.</summary>
    public async Task<TransactionSummary[]> ListAsync(int limit)
    {
        var lists = await Task.WhenAll(servers.Hosts.Select(h => h.ListAsync(limit)));
        return [.. lists.SelectMany(l => l).OrderBy(s => s.Finished).ThenBy(s => s.Since).Take(Math.Clamp(limit, 1, 10_000))];
    }

    /// <summary>Returns the transactions in this server's copies of the logs.</summary>
    public Task<LoggedTransactions> ListLoggedAsync(int limit, bool withPaths) => logs.ListAsync(limit, withPaths);

    /// <summary>Returns the timeline of a transaction as recorded by the roles on this server.</summary>
    public async Task<TransactionLine[]> ShowAsync(string? transaction, bool withReasons)
    {
        if (!TransactionId.TryParse(transaction, out var id))
        {
            return [];
        }

        var hosted = await Task.WhenAll(servers.Hosts.Select(h => h.ShowAsync(id, withReasons)));
        return [.. hosted.SelectMany(l => l), .. await logs.ShowAsync(id)];
    }
}
