using System.Text;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Inspection;

/// <summary>Answers the queries of <c>gk</c> and the dashboard for an admitted caller. Thread-safe.</summary>
internal interface IEnsembleInspector
{
    Task<InspectionReport> AnswerAsync(string tree, Credentials caller, InspectionQuery query);

    /// <summary>
    /// Revokes a session for the administrator, and returns it; no session if it has ended. Repeat the call until then,
    /// because servers that restart forget it.
    /// </summary>
    /// <remarks>
    /// First the leader refuses the session's requests and attaches. Then all servers close its connection, and
    /// remember to refuse it if they become the leader. Finally the session expires like any other. Only this last
    /// step deletes nodes, so a lost message, a restart or an election can delay or cancel the end, but cannot shorten
    /// a lease.
    /// </remarks>
    Task<InspectionReport> EndSessionAsync(string tree, Credentials caller, long session);

    /// <summary>Lists sessions by id, with exact paths. Returns null if this server cannot read the tree.</summary>
    Task<SessionsById?> PageSessionsAsync(string tree, Credentials caller, long from, int limit);
}

/// <summary>A page of sessions.</summary>
/// <param name="Total">The number of all sessions.</param>
/// <param name="Sessions">Those of the page that have not ended during the query.</param>
/// <param name="Next">The first id of the next page; null for the last page.</param>
/// <param name="Silent">The servers that did not answer.</param>
internal sealed record SessionsById(int Total, SessionDetails[] Sessions, long? Next, int[] Silent);

/// <summary>Reads nodes from one server, and combines what all servers know about clients.</summary>
internal sealed class EnsembleInspector(
    ServerInspector local,
    GrainKeeperServerOptions options,
    TreeHosts trees,
    EnsembleDirectory ensemble,
    EnsembleAuthorization rights,
    IPeerLiveness liveness,
    IGrainFactory grains,
    DelegatedCredentialsSigner signer) : IEnsembleInspector
{
    private const int MaxText = 4_096;
    private const int MaxPathsInPage = 20;

    /// <summary>Each server returns further rows, because a path may be the busiest only in the sum.</summary>
    private const int SpareRows = 100;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan ScanTimeout = TimeSpan.FromSeconds(20);

    private IEnumerable<ServerId> Servers =>
        ensemble.Quorum.Members.Where(m => m.Role != MemberRole.Witness).Select(m => m.Id);

    public async Task<InspectionReport> AnswerAsync(string tree, Credentials caller, InspectionQuery query)
    {
        if ((CheckTree(tree) ?? Check(query)) is { } mistake)
        {
            return InspectionReport.Failed(ErrorCode.BadArguments, mistake);
        }

        // Exact paths would lift the limit on the size of a report.
        query = query with { ExactPaths = false };
        var call = new Call(tree, caller);
        switch (query.Topic)
        {
            case InspectionTopic.Settings or InspectionTopic.Protection when await RefuseCheckAsync(caller) is { } why:
                return InspectionReport.Failed(ErrorCode.NoAuth, why);
            case InspectionTopic.Settings:
                return await CheckSettingsAsync(call, query);
            case InspectionTopic.Protection or InspectionTopic.Chroots:
                return await AskOneAsync(call, query);
            case InspectionTopic.AllChroots:
                return await FindAllChrootsAsync(caller, query with { Topic = InspectionTopic.Chroots });
            default:
                break;
        }

        return WithSilent(call, query.Topic switch
        {
            InspectionTopic.Usage => await AskOneAsync(call, query),
            InspectionTopic.Locks => await ListLocksAsync(call, query),
            InspectionTopic.Traffic => await SumTrafficAsync(call, query),
            InspectionTopic.Sessions => await ListSessionsAsync(call, query),
            InspectionTopic.Session => await ShowSessionAsync(call, query),
            _ => await FindAuthorsAsync(call, query),
        });
    }

    public async Task<InspectionReport> EndSessionAsync(string tree, Credentials caller, long session)
    {
        if (!await rights.IsAdministratorAsync(caller))
        {
            local.Audit(tree, caller, session, succeeded: false);
            return InspectionReport.Failed(ErrorCode.NoAuth, EnsembleAuthorization.AccessDeniedMessage);
        }

        if (CheckTree(tree) is { } why)
        {
            return InspectionReport.Failed(ErrorCode.BadArguments, why);
        }

        // The leader comes first. Otherwise the disconnected client would attach its session again.
        var call = new Call(tree, caller);
        var query = new InspectionQuery(InspectionTopic.Revoke, Sessions: [session]);
        var leaders = await AskAllAsync(call, query);
        if (leaders.Find(a => a.Sessions is [{ IsEnding: true }]) is not { } revoked)
        {
            return leaders.Find(a => a.Sessions is []) ?? InspectionReport.Failed(
                ErrorCode.ConnectionLoss, $"tree {tree} has no leader that serves clients: see 'gk status'");
        }

        await AskAllAsync(call, query with { Topic = InspectionTopic.Disconnect });
        return WithSilent(call, revoked);
    }

    public async Task<SessionsById?> PageSessionsAsync(string tree, Credentials caller, long from, int limit)
    {
        if (options.IsWitness || trees.Find(tree)?.Replica is not { } replica
            || await replica.InspectAsync(core => core.Queries.ListSessionIds()).WaitAsync(Timeout) is not { } all)
        {
            return null;
        }

        long[] ids = [.. all.Where(id => id >= from).Order().Take(limit + 1)];
        var call = new Call(tree, caller);
        var query = new InspectionQuery(
            InspectionTopic.Session, Limit: MaxPathsInPage, Sessions: [.. ids.Take(limit)], ExactPaths: true);
        var answers = await AskAllAsync(call, query);
        return answers.Count == 0 ? null : new(
            all.Length,
            [.. Merge(answers).OrderBy(s => s.Id)],
            ids.Length > limit ? ids[limit] : null,
            [.. call.Silent.Order().Select(s => s.Value)]);
    }

    private static string? Check(InspectionQuery query) => query switch
    {
        { Topic: < 0 or InspectionTopic.Revoke or InspectionTopic.Disconnect or > InspectionTopic.AllChroots } =>
            $"{query.Topic} is not a query",
        { Limit: < 1 or > InspectionQuery.MaxLimit } or { Sessions.Length: > InspectionQuery.MaxLimit } =>
            $"ask for 1 to {InspectionQuery.MaxLimit} rows",
        { Path: null or { Length: > MaxText } } or { Filter.Length: > MaxText } =>
            $"a path or filter has at most {MaxText} characters",
        { Topic: InspectionTopic.Session, Sessions: not [_] } => "name one session",
        { Topic: InspectionTopic.Authors } when query.Zxids is null || query.Zxids.Length != query.Sessions?.Length =>
            "name a session for each zxid",
        _ when !PathValidator.Check(Encoding.UTF8.GetBytes(query.Path)).IsValid =>
            $"'{ClientName.Printable(query.Path, 200)}' is not a valid path: write it as /parent/child",
        _ => null,
    };

    private static InspectionReport Unavailable(Call call) => InspectionReport.Failed(
        ErrorCode.ConnectionLoss, $"no server can read tree {call.Tree} now: see 'gk status'");

    private static SessionClient? Newest(IEnumerable<SessionClient?> clients) =>
        clients.OfType<SessionClient>().MaxBy(c => c.Order);

    /// <summary>Prefers the server with the newest connection of each session.</summary>
    private static IEnumerable<SessionDetails> Merge(List<InspectionReport> answers) =>
        from session in answers.SelectMany(a => a.Sessions!).GroupBy(s => s.Id)
        select session.MaxBy(s => (s.Server is not null, s.Client?.Opened))! with
        {
            Client = Newest(session.Select(s => s.Client)), IsEnding = session.Any(s => s.IsEnding),
        };

    private string? CheckTree(string tree) => tree == TreeName.Root || trees.Find(tree) is not null ? null
        : $"server {options.Self} has no tree '{ClientName.Printable(tree, 64)}': see 'gk trees list'";

    /// <summary>Without an administrator the check is needed most, so the owner of <c>/</c> may run it.</summary>
    private async Task<string?> RefuseCheckAsync(Credentials caller)
    {
        if (await rights.IsAdministratorAsync(caller))
        {
            return null;
        }

        if (options.Checklist?.HasAdministrator != false)
        {
            return "only the administrator may check the ensemble: " + EnsembleAuthorization.Remedy;
        }

        return !options.IsWitness && trees.Find(TreeName.Root)?.Replica is { } root
            && await root.InspectAsync(core => core.Queries.Inspect(caller)?.OwnsRoot() == true ? caller : null)
                .WaitAsync(ScanTimeout) is not null
            ? null
            : $"server {options.Self} has no administrator, so you need the permission to change the ACL of /: "
                + "give such credentials, or run 'grainkeeper check' on each server";
    }

    /// <summary>Asks all servers, also witnesses and unlisted ones, and lists equal findings once.</summary>
    private async Task<InspectionReport> CheckSettingsAsync(Call call, InspectionQuery query)
    {
        var servers = ensemble.Quorum.Members.Select(m => m.Id).Append(options.Self).Union(liveness.Features.Connected);
        var answers = await Task.WhenAll(
            servers.Order().Select(async id => (Id: id, Report: await AskAsync(id, call, query, Timeout))));
        var findings =
            from answer in answers
            from finding in answer.Report?.Findings ?? []
            group answer.Id by finding into same
            select same.Key with { Where = $"server {string.Join(", ", same)}" };
        var stores = answers.SelectMany(a => (a.Report?.Trust ?? []).Select(store => (a.Id, store))).ToList();
        return new()
        {
            Findings = [.. findings, .. TrustComparison.Compare(stores)],
            Uncompared = [],
            Trees = [.. answers.SelectMany(a => a.Report?.Trees ?? []).Prepend(TreeName.Root).Distinct()],
            Silent = [.. answers.Where(a => a.Report?.Findings is null).Select(a => a.Id.Value)],
        };
    }

    private async Task<InspectionReport> FindAllChrootsAsync(Credentials caller, InspectionQuery query)
    {
        var (report, found) = (new InspectionReport { Total = 0 }, new List<RecordLocation>());
        foreach (var tree in trees.Names)
        {
            var answer = await AskOneAsync(new(tree, caller), query with { Limit = query.Limit - found.Count });
            found.AddRange(answer.Chroots ?? []);
            report = (report with { Total = report.Total + (answer.Total ?? 0) }).WarnIf(
                answer.Failure is not null, $"the chroots of tree {tree} were not searched: {answer.Failure?.Message}");
        }

        return report with { Chroots = [.. found] };
    }

    private async Task<InspectionReport> ListLocksAsync(Call call, InspectionQuery query)
    {
        var report = await AskOneAsync(call, query);
        if (report.Locks is not [_, ..] locks)
        {
            return report;
        }

        // Unlike a list of sessions, this also names a holder that has ended since the scan.
        long[] ids =
            [.. locks.SelectMany(l => l.Entries).Select(e => e.Session).Except([0]).Take(InspectionQuery.MaxLimit)];
        var named = await FindAuthorsAsync(
            call, new(InspectionTopic.Authors, Sessions: ids, Zxids: Array.ConvertAll(ids, _ => long.MaxValue)));
        var clients = ids.Zip(named.Authors!).ToDictionary();
        return report with { Locks = [.. locks.Select(l => l with { Entries = [.. l.Entries.Select(Name)] })] };

        LockEntry Name(LockEntry entry) => entry with { Client = clients.GetValueOrDefault(entry.Session) };
    }

    private async Task<InspectionReport> SumTrafficAsync(Call call, InspectionQuery query)
    {
        var answers = await AskAllAsync(call, query with { Limit = query.Limit + SpareRows });
        return new() { Traffic = TrafficReport.Merge(answers.ConvertAll(a => a.Traffic!), query.Order, query.Limit) };
    }

    private async Task<InspectionReport> ListSessionsAsync(Call call, InspectionQuery query)
    {
        // A session may be among the first of one server, but not among those of the server that has its connection.
        var answers = await AskAllAsync(call, query);
        var found = ServerInspector.Sort(Merge(answers)).ToList();
        var details = await AskAllAsync(
            call, new(InspectionTopic.Sessions, Sessions: [.. found.Take(query.Limit).Select(s => s.Id)]));
        SessionDetails[] sessions = [.. ServerInspector.Sort(Merge(details))];
        var total = answers.Select(a => a.Total).Append(found.Count).Max();
        return new() { Sessions = sessions, Total = total > query.Limit ? total : sessions.Length };
    }

    private async Task<InspectionReport> ShowSessionAsync(Call call, InspectionQuery query)
    {
        if (Merge(await AskAllAsync(call, query with { Filter = null })).FirstOrDefault() is not { } session)
        {
            return InspectionReport.Failed(
                ErrorCode.SessionExpired,
                $"session 0x{query.Sessions![0]:x} has ended, or does not belong to tree {call.Tree}");
        }

        var locks =
            session.Ephemerals > 0 ? await ListLocksAsync(call, query with { Topic = InspectionTopic.Locks }) : null;
        return new InspectionReport { Sessions = [session], Locks = locks?.Locks ?? [], Warnings = locks?.Warnings }
            .WarnIf(locks?.Failure is not null, $"its locks are not shown: {locks?.Failure?.Message}");
    }

    private async Task<InspectionReport> FindAuthorsAsync(Call call, InspectionQuery query)
    {
        var answers = await AskAllAsync(call, query);
        return new() { Authors = [.. query.Sessions!.Select((_, i) => Newest(answers.Select(a => a.Authors![i])))] };
    }

    /// <summary>Asks this server, unless it has no data or no leader.</summary>
    private async Task<InspectionReport> AskOneAsync(Call call, InspectionQuery query)
    {
        var hasLeader = trees.Find(call.Tree)?.Replica?.Leader is not null;
        foreach (var server in Servers.Except(call.Silent).OrderBy(s => s == options.Self != hasLeader).ToList())
        {
            var timeout = server == options.Self || options.IsWitness ? ScanTimeout : Timeout;
            if (await AskAsync(server, call, query, timeout) is { } answer)
            {
                return answer;
            }

            call.Silent.Add(server);
        }

        return Unavailable(call);
    }

    private async Task<List<InspectionReport>> AskAllAsync(Call call, InspectionQuery query)
    {
        var servers = Servers.Except(call.Silent).ToList();
        var answers = await Task.WhenAll(servers.Select(server => AskAsync(server, call, query, Timeout)));
        call.Silent.AddRange(servers.Where((_, i) => answers[i] is not { Failure: null }));
        return [.. answers.OfType<InspectionReport>().Where(a => a.Failure is null)];
    }

    private async Task<InspectionReport?> AskAsync(ServerId server, Call call, InspectionQuery query, TimeSpan timeout)
    {
        try
        {
            if (server == options.Self)
            {
                return await local.AnswerAsync(call.Tree, call.Caller, query).WaitAsync(timeout);
            }

            var grain = grains.GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, server));
            return liveness.IsUp(server)
                && await Task.Run(() => grain.Inspect(signer.Create(server, call.Caller), call.Tree, query.Encode()))
                    .WaitAsync(timeout, liveness.DownToken(server)) is { } answer
                ? InspectionReport.Decode(answer)
                : null;
        }
        catch (Exception e) when (server != options.Self || e is TimeoutException)
        {
            // The report names the server.
            return null;
        }
    }

    private InspectionReport WithSilent(Call call, InspectionReport report)
    {
        if (report is { Locks: null, Usage: null } && Servers.All(call.Silent.Contains))
        {
            return Unavailable(call);
        }

        var warnings = call.Silent.Order().Select(server =>
            $"server {server} did not answer, so details of its clients may be missing");
        return report with
        {
            Silent = [.. call.Silent.Order().Select(s => s.Value)], Warnings = [.. warnings, .. report.Warnings ?? []],
        };
    }

    private sealed record Call(string Tree, Credentials Caller)
    {
        /// <summary>The servers that have not answered. They are not asked again.</summary>
        public List<ServerId> Silent { get; } = [];
    }
}
