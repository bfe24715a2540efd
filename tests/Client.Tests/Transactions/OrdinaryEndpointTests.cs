using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Xunit.Abstractions;
using static GrainKeeper.Client.Tests.Transactions.HotelDatabases;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Compares <see cref="HotelEndpoints"/> in transactions with the same requests without one.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class OrdinaryEndpointTests(ShopDatabases shop, GrainKeeperTestServer server, ITestOutputHelper output)
    : IClassFixture<GrainKeeperTestServer>
{
    private readonly List<string> _faults = [];
    private HotelDatabases _databases = null!;
    private HotelService _service = null!;
    private List<string> _unchanged = [];

    [Theory]
    [InlineData("PostgreSQL", false)]
    [InlineData("PostgreSQL", true)]
    [InlineData("MySQL", false)]
    [InlineData("MySQL", true)]
    public async Task Endpoint_works_as_without_a_transaction_or_is_refused_with_its_remedy(string kind, bool continues)
    {
        await using var databases = new HotelDatabases(shop, isMySql: kind == "MySQL");
        await using var service = new HotelService(databases);
        var runs = await StartAsync(databases, service, continues);

        foreach (var endpoint in HotelEndpoints.All)
        {
            var hasTenants = HotelEndpoints.WithTenants.Contains(endpoint);
            var next = await RunPlainAsync(databases.NextDay(), [new(endpoint, South)]);
            var run = runs & (continues ? HotelRuns.First : HotelRuns.Alone);
            var plain = await CompareAsync(endpoint, run, [new(endpoint, North)], next[0]);
            Require(hasTenants == (plain[0] != next[0]), endpoint, run, $"the tenants get {plain[0]} and {next[0]}");
            if (continues)
            {
                Call first = new(hasTenants ? endpoint : HotelEndpoints.Neighbour, South);
                Call[] calls = [first, new(endpoint, North), new(HotelEndpoints.Lobby, North)];
                await CompareAsync(endpoint, runs & HotelRuns.Later, calls, next[0]);
            }
        }

        Assert.True(_faults.Count == 0, string.Join('\n', _faults));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    [Theory]
    [InlineData("PostgreSQL", HotelWork.Begins)]
    [InlineData("PostgreSQL", HotelWork.Behaviour)]
    [InlineData("MySQL", HotelWork.Begins)]
    [InlineData("MySQL", HotelWork.Behaviour)]
    public async Task Endpoint_has_the_rows_or_the_refusal_of_a_call_in_its_own_transaction(string kind, HotelWork work)
    {
        await using var databases = new HotelDatabases(shop, isMySql: kind == "MySQL");
        await using var service = new HotelService(databases);
        var run = await StartAsync(databases, service, continues: false) & HotelRuns.Alone;

        foreach (var endpoint in HotelEndpoints.All)
        {
            var next = (await RunPlainAsync(databases.NextDay(), [new(endpoint, South)]))[0];
            var isOpen = work == HotelWork.Behaviour && endpoint.LikeOpenContext.HasFlag(run);
            var plain = await RunAsync(isOpen ? HotelWork.OpenContext : HotelWork.None);
            var remedy = isOpen || endpoint.CommitsInOnePhase.HasFlag(run) ? null
                : endpoint.BlocksItself.HasFlag(run) ? "try again"
                : Array.Find(endpoint.Refused, refusal => refusal.Runs.HasFlag(run)).Remedy;
            var (committed, failed) = (await RunAsync(work), await RunAsync(work, fails: true));
            var after = (await RunPlainAsync(databases.NextDay(), [new(endpoint, South)]))[0];

            var isRight = remedy is null ? plain.IsSuccess && committed == plain : committed.IsRefusal(remedy);
            Require(isRight, endpoint, run, $"{committed} instead of {remedy ?? $"{plain}"}");
            var isAborted = failed.IsRefusal(HotelService.Overbooked) || (remedy is { } own && failed.IsRefusal(own));
            Require(isAborted, endpoint, run, $"abort: {failed}");
            Require(after == next, endpoint, run, $"after the abort: {after} instead of {next}");

            async Task<Result> RunAsync(HotelWork below, bool fails = false)
            {
                var day = databases.NextDay();
                return new(await service.PostAsync(endpoint, North, day, below, fails), await ReadChangesAsync(day));
            }
        }

        Assert.True(_faults.Count == 0, string.Join('\n', _faults));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    /// <summary>Returns the runs for the kind of the databases.</summary>
    private async Task<HotelRuns> StartAsync(HotelDatabases databases, HotelService service, bool continues)
    {
        (_databases, _service) = (databases, service);
        await databases.CreateAsync();
        await service.StartAsync(
            server.ConnectString, new() { Continues = continues, LockWait = TimeSpan.FromSeconds(1) });
        _unchanged = await databases.ReadAsync(databases.NextDay());
        return !databases.IsMySql ? HotelRuns.Postgres
            : await shop.MySql.IsMariaDbAsync() ? HotelRuns.MariaDb
            : HotelRuns.MySql;
    }

    /// <summary>Makes calls without a transaction, in one that commits, and in one that aborts.</summary>
    /// <param name="endpoint">The endpoint under test.</param>
    /// <param name="run">Selects its expectation.</param>
    /// <param name="calls">The calls.</param>
    /// <param name="next">The result of a plain request for the other tenant.</param>
    /// <returns>The results without a transaction.</returns>
    private async Task<List<Result>> CompareAsync(HotelEndpoint endpoint, HotelRuns run, Call[] calls, Result next)
    {
        var remedy = Array.Find(endpoint.Refused, refusal => refusal.Runs.HasFlag(run)).Remedy;
        var plain = await RunPlainAsync(_databases.NextDay(), calls);
        Require(plain.TrueForAll(r => r is { IsSuccess: true, Rows: not "" }), endpoint, run, $"plain: {plain[^1]}");
        foreach (var commits in new[] { true, false })
        {
            var day = _databases.NextDay();
            var (responses, rows) = await RunJoinedAsync(day, calls, commits);
            var equal = responses.TakeWhile((response, i) => i < plain.Count && response == plain[i].Response).Count();
            var failsCommit = endpoint.FailsCommit.HasFlag(run);
            var isRight = remedy is null || (failsCommit && !commits)
                ? equal == responses.Count
                : equal == responses.Count - 1 && responses[^1] is not ['2', ..]
                    && responses[^1].Contains(remedy, StringComparison.Ordinal);

            // The caller commits after a refusal too, which must keep exactly the earlier calls.
            var kept = commits && !failsCommit && equal > 0 ? plain[equal - 1].Rows : string.Empty;
            Require(
                isRight && rows == kept,
                endpoint,
                run,
                $"{(commits ? "commit" : "abort")}: [{string.Join(" | ", responses)}] with [{rows}] instead of "
                    + $"[{remedy ?? string.Join(" | ", plain.Select(r => r.Response))}] with [{kept}]");
            if (commits)
            {
                output.WriteLine($"{endpoint.Name} {run}: {(!isRight || rows != kept ? "wrong" : remedy ?? "equal")}");
            }
            else
            {
                var after = (await RunPlainAsync(day, [new(endpoint, South)]))[0];
                Require(after == next, endpoint, run, $"after the abort: {after} instead of {next}");
            }
        }

        return plain;
    }

    private async Task<List<Result>> RunPlainAsync(int day, Call[] calls)
    {
        List<Result> results = [];
        foreach (var call in calls)
        {
            results.Add(new(await _service.PostAsync(call.Endpoint, call.Tenant, day), await ReadChangesAsync(day)));
        }

        return results;
    }

    /// <summary>Returns the responses up to the first failure, and the rows after the end of the transaction.</summary>
    private async Task<(List<string> Responses, string Rows)> RunJoinedAsync(int day, Call[] calls, bool commits)
    {
        List<string> responses = [];
        var failure = await Record.ExceptionAsync(async () =>
        {
            await using var transaction = await _service.Keeper.Transactions.BeginAsync();
            foreach (var call in calls.TakeWhile(_ => responses is [] or [.., ['2', ..]]))
            {
                responses.Add(await transaction.CallAsync(() => _service.PostAsync(call.Endpoint, call.Tenant, day)));
            }

            await (commits ? transaction.CommitOrThrowAsync() : Task.CompletedTask);
        });
        responses.AddRange(failure is null ? [] : [$"{failure.GetType().Name}: {failure.Message}"]);
        await _service.Keeper.Branches.Idle.WaitAsync(TimeSpan.FromMinutes(1));
        return (responses, await ReadChangesAsync(day));
    }

    private async Task<string> ReadChangesAsync(int day)
    {
        var rows = await _databases.ReadAsync(day);
        return string.Join(' ', rows.Except(_unchanged).Concat(_unchanged.Except(rows).Select(row => $"-{row}")));
    }

    private void Require(bool holds, HotelEndpoint endpoint, HotelRuns run, string fault) =>
        _faults.AddRange(holds ? [] : [$"{endpoint.Name} {run}, {fault}"]);

    private sealed record Call(HotelEndpoint Endpoint, string Tenant);

    private sealed record Result(string Response, string Rows)
    {
        public bool IsSuccess => Response is ['2', ..];

        public bool IsRefusal(string words) =>
            !IsSuccess && Rows.Length == 0 && Response.Contains(words, StringComparison.Ordinal);
    }
}
