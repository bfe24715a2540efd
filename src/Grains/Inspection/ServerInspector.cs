using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Inspection;

/// <summary>Answers the queries of <see cref="EnsembleInspector"/> with what this server knows. Thread-safe.</summary>
internal sealed class ServerInspector(
    TreeHosts trees,
    GrainKeeperServerOptions options,
    EnsembleDirectory ensemble,
    ILoggerFactory loggers,
    ITrustSource? trust = null)
{
    /// <summary>Each query in progress can delay a write by one step.</summary>
    private const int MaxQueries = 4;

    private const int MaxWaiting = 64;

    private readonly Task[] _lanes = [.. Enumerable.Repeat(Task.CompletedTask, MaxQueries)];
    private readonly Lock _gate = new();
    private int _waiting;
    private bool _isWarm;

    private Now Now => new(MonotonicClock.Milliseconds, trees.Clock.Now);

    /// <summary>Sorts sessions by their ephemeral nodes, then by their watches.</summary>
    public static IEnumerable<SessionDetails> Sort(IEnumerable<SessionDetails> sessions) =>
        sessions.OrderByDescending(s => s.Ephemerals).ThenByDescending(s => s.Watches ?? 0).ThenBy(s => s.Id);

    /// <returns>Null if this server cannot read the tree now.</returns>
    public Task<InspectionReport?> AnswerAsync(string tree, Credentials caller, InspectionQuery query)
    {
        if (query.Topic == InspectionTopic.Settings)
        {
            return Task.FromResult(CheckSettings());
        }

        if (options.IsWitness || trees.Find(tree)?.Replica is not { Storage: not null } replica)
        {
            return Task.FromResult<InspectionReport?>(null);
        }

        if (query.Topic is InspectionTopic.Revoke or InspectionTopic.Disconnect)
        {
            return RevokeAsync(replica, caller, query);
        }

        lock (_gate)
        {
            if (Volatile.Read(ref _waiting) >= MaxWaiting)
            {
                return Task.FromResult<InspectionReport?>(InspectionReport.Failed(
                    ErrorCode.Throttled, $"server {options.Self} has {MaxWaiting} such queries: try again later"));
            }

            // Short queries do not wait for those that read the whole tree or the disk.
            var lane = query.Topic switch
            {
                InspectionTopic.Locks or InspectionTopic.Usage or InspectionTopic.Protection => 0,
                InspectionTopic.Authors => 1,
                InspectionTopic.Traffic => 2,
                _ => 3,
            };
            Interlocked.Increment(ref _waiting);
            var answer = RunAfterAsync(_lanes[lane]);
            _lanes[lane] = answer;
            return answer;
        }

        async Task<InspectionReport?> RunAfterAsync(Task previous)
        {
            await previous.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ForceYielding
                | ConfigureAwaitOptions.ContinueOnCapturedContext);
            try
            {
                return await ReadAsync(replica, caller, query);
            }
            finally
            {
                Interlocked.Decrement(ref _waiting);
            }
        }
    }

    /// <summary>Audits the end of a session. A success is logged even without audit.enable.</summary>
    public void Audit(string tree, Credentials caller, long session, bool succeeded)
    {
        if (succeeded || options.Replica.Audit)
        {
            loggers.CreateLogger(ReplicaHost.AuditCategory)
                .LogInformation("{Entry}", AuditEntry.OfEndedSession(caller, tree, session, succeeded));
        }
    }

    internal static async Task<T?> ScanAsync<T>(
        ReplicaHost replica, Credentials caller, Func<ReplicaInspector, T?> begin)
        where T : TreeScan
    {
        var scan = await replica.InspectAsync(core => core.Queries.Inspect(caller) is { } tree ? begin(tree) : null);
        for (var hasMore = true; hasMore && scan is not null;)
        {
            scan = await replica.InspectAsync(_ =>
            {
                hasMore = scan.Step();
                return scan;
            });
        }

        return scan;
    }

    private static async Task<InspectionReport?> FindChrootsAsync(
        ReplicaHost replica, Credentials caller, InspectionQuery query)
    {
        var top = Encoding.UTF8.GetBytes(query.Path);
        var scan = await ScanAsync(replica, caller, tree => tree.ScanChroots(top, query.Filter, query.Limit));
        return scan is null ? null : new()
        {
            Chroots = [.. scan.Result.Select(chroot => new RecordLocation(replica.Tree, chroot))],
            Total = scan.Result.Count + scan.Omitted,
        };
    }

    private static bool Matches(SessionDetails session, string? filter)
    {
        if (string.IsNullOrEmpty(filter))
        {
            return true;
        }

        var (client, name) = (session.Client, session.Client?.Claimed);
        string?[] texts = [name?.Application, name?.Host, name?.Version, client?.Address, .. client?.Identities ?? []];
        return texts.Any(text => text?.Contains(filter, StringComparison.OrdinalIgnoreCase) == true)
            || filter == $"{name?.ProcessId}"
            || $"0x{session.Id:x}".StartsWith(filter, StringComparison.OrdinalIgnoreCase);
    }

    private InspectionReport? CheckSettings()
    {
        var pair = trees.GetLatestSample(TreeName.Root)?.Status.Standby?.Record;
        var (stores, ofTrust) = trust?.Inspect() ?? ([], []);
        return options.Checklist?.OfSettings(ensemble.List.Servers, pair) is { } findings
            ? new() { Findings = [.. findings, .. ofTrust], Trees = trees.Names, Trust = stores }
            : null;
    }

    private async Task<InspectionReport?> CheckNodesAsync(ReplicaHost replica, Credentials caller) =>
        options.Checklist is { } checklist
        && await ScanAsync(replica, caller, tree => tree.ScanProtection(options.Replica.SuperCertificate)) is { } scan
            ? new InspectionReport { Findings = [.. checklist.OfNodes(replica.Tree, scan)] }
                .WarnIf(replica.Leader is null, $"tree {replica.Tree} has no leader, so its nodes may be outdated")
            : null;

    private async Task<InspectionReport?> ReadAsync(ReplicaHost replica, Credentials caller, InspectionQuery query)
    {
        switch (query.Topic)
        {
            case InspectionTopic.Locks or InspectionTopic.Usage:
                return (await ReadNodesAsync(replica, caller, query))?.WarnIf(
                    replica.Leader is null, $"server {options.Self} has no leader, so its answer may be outdated");
            case InspectionTopic.Protection:
                return await CheckNodesAsync(replica, caller);
            case InspectionTopic.Chroots:
                return await FindChrootsAsync(replica, caller, query);
            case InspectionTopic.Traffic:
                return await ScanAsync(replica, caller, tree => tree.ScanTraffic(Now)) is { } traffic
                    ? new() { Traffic = traffic.GetResult(query.Order, query.Limit) }
                    : null;
            case InspectionTopic.Authors:
                var (sessions, zxids) = (query.Sessions!, query.Zxids!);
                var callers = await replica.History.FindCallersAsync(zxids.Where((_, i) => sessions[i] == 0));
                var clients = await BackgroundScheduler.Names.CallAsync(() => replica.Journal.Find(sessions, zxids));
                return new() { Authors = [.. clients.Select((c, i) => c ?? callers.GetValueOrDefault(zxids[i]))] };
            default:
                var paths = query.Topic == InspectionTopic.Session ? query.Limit : 0;
                if (await ScanAsync(replica, caller, tree => tree.ScanSessions(query.Sessions, paths, query.ExactPaths))
                    is not { } scan)
                {
                    return null;
                }

                var named = await BackgroundScheduler.Names.CallAsync(() => replica.Journal.Complete(scan.Result));
                var matching = named.Where(s => Matches(s, query.Filter)).ToList();
                var shown = Sort(matching).Take(query.Sessions?.Length ?? query.Limit)
                    .Select(s => s with { Server = s.Watches is null ? null : options.Self.Value });
                return new() { Sessions = [.. shown], Total = matching.Count };
        }
    }

    private async Task<InspectionReport?> ReadNodesAsync(ReplicaHost replica, Credentials caller, InspectionQuery query)
    {
        if (!Interlocked.Exchange(ref _isWarm, true))
        {
            ReplicaInspector.WarmUp();
        }

        var (path, error) = (Encoding.UTF8.GetBytes(query.Path), ErrorCode.Ok);
        var scan = await ScanAsync<TreeScan>(replica, caller, tree => (error = tree.Check(path)) != ErrorCode.Ok ? null
            : query.Topic == InspectionTopic.Usage ? tree.ScanUsage(path, query.Limit, query.ByNodes)
            : tree.ScanLocks(path, query.Limit, Now, query.Sessions is [var session] ? session : 0));
        return scan switch
        {
            UsageScan { Result: { } usage } => new InspectionReport { Usage = usage }
                .WarnIf(usage.Hidden > 0, $"ACLs hide {usage.Hidden} of the subtrees; the total includes them"),
            LockScan locks => new InspectionReport { Locks = locks.GetResult(), Total = locks.Total }
                .WarnIf(locks.Hidden > 0, $"ACLs hide {locks.Hidden} of the tree's locks, and their cycles")
                .WarnIf(locks.MayMissCycles, "there are too many waiters to search all of them for cycles"),
            null when error == ErrorCode.Ok => null,
            _ when error == ErrorCode.NoAuth =>
                InspectionReport.Failed(error, $"the ACL of {query.Path} denies reading"),
            _ => InspectionReport.Failed(ErrorCode.NoNode, $"{query.Path} does not exist"),
        };
    }

    private async Task<InspectionReport?> RevokeAsync(ReplicaHost replica, Credentials caller, InspectionQuery query)
    {
        var needsLeader = query.Topic == InspectionTopic.Revoke;
        if (needsLeader && replica.Leader != replica.Self)
        {
            return new();
        }

        var before = await ScanAsync(replica, caller, tree => tree.ScanSessions(query.Sessions, 0));
        replica.Revoke(query.Sessions![0], needsLeader);
        var after = await ScanAsync(replica, caller, tree => tree.ScanSessions(query.Sessions, 0));
        if (needsLeader && before?.Result is [{ IsEnding: false }] && after?.Result is [{ IsEnding: true } ended])
        {
            Audit(replica.Tree, caller, ended.Id, succeeded: true);
        }

        return after is null ? null : new() { Sessions = [.. after.Result] };
    }
}
