using System.Diagnostics;
using System.Globalization;
using System.Transactions;
using GrainKeeper.Benchmarks.Transactions;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit.Sql;
using Npgsql;

namespace GrainKeeper.Benchmarks.Databases;

/// <summary>Changes a row in each of two PostgreSQL databases, in several ways. They alternate, because the speed of a machine changes within minutes.</summary>
internal sealed class DatabasesBenchmark : IAsyncDisposable
{
    private const string Change = "update bench set n = n + 1 where id = $1";
    private const int Rows = 1_000;
    private static readonly TimeSpan WarmUp = TimeSpan.FromMilliseconds(300);
    private static readonly string[] Names = ["gk_bench_1", "gk_bench_2"];
    private readonly NpgsqlDataSource[] _sources;
    private GrainKeeperClient _client = null!;

    private DatabasesBenchmark(NpgsqlDataSource[] sources, IReadOnlyList<string> settings) => (_sources, ServerSettings) = (sources, settings);

    /// <summary>The servers' settings, with which the databases take part in their transactions.</summary>
    public IReadOnlyList<string> ServerSettings { get; }

    public static async Task<DatabasesBenchmark> CreateAsync(string postgres, CancellationToken cancellationToken)
    {
        string[] texts = [.. Names.Select(n => new NpgsqlConnectionStringBuilder(postgres) { Database = n, MaxPoolSize = 64 }.ConnectionString)];
        await using (var source = NpgsqlDataSource.Create(postgres))
        {
            foreach (var name in Names)
            {
                await using var find = source.CreateCommand($"select 1 from pg_database where datname = '{name}'");
                if (await find.ExecuteScalarAsync(cancellationToken) is null)
                {
                    await using var create = source.CreateCommand("create database " + name);
                    await create.ExecuteNonQueryAsync(cancellationToken);
                }
            }
        }

        NpgsqlDataSource[] sources = [.. texts.Select(NpgsqlDataSource.Create)];
        foreach (var source in sources)
        {
            await using var create = source.CreateCommand($"create table if not exists bench (id bigint primary key, n bigint); insert into bench select id, 0 from generate_series(0, {Rows - 1}) id on conflict do nothing");
            await create.ExecuteNonQueryAsync(cancellationToken);
        }

        return new DatabasesBenchmark(sources, [.. texts.Select((text, i) => $"transactions.postgres.{i}={text}")]);
    }

    /// <summary>Connects as the administrator, who may use all databases.</summary>
    public async Task ConnectAsync(ConnectString servers, CancellationToken cancellationToken) =>
        _client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = servers, Credentials = [ClientCredentials.Parse("digest:" + TxEnsemble.Credentials)] }, cancellationToken);

    /// <summary>Measures all ways with a number of concurrent transactions, once without a result while programs and servers still compile their code, and prints the medians of the rounds and of their ratios.</summary>
    public async Task MeasureAsync(int clients, int rounds, TimeSpan duration, TextWriter output, CancellationToken cancellationToken)
    {
        (string Name, Func<long, CancellationToken, Task> Run)[] ways = [("two local commits", CommitLocallyAsync), ("own connections", CommitOwnAsync), ("TransactionScope", CommitScopeAsync), ("by the servers", CommitByServersAsync)];
        var results = ways.Select(_ => new List<(double PerSecond, double Median)>()).ToArray();
        for (var round = -1; round < rounds; round++)
        {
            foreach (var way in round % 2 == 0 ? Enumerable.Range(0, ways.Length) : Enumerable.Range(0, ways.Length).Reverse())
            {
                var result = await MeasureAsync(ways[way].Run, clients, duration, cancellationToken);
                if (round >= 0)
                {
                    results[way].Add(result);
                }
            }
        }

        for (var way = 0; way < ways.Length; way++)
        {
            double Of(Func<(double PerSecond, double Median), double> value) => Median(results[way].Select(value));
            double Ratio(Func<(double PerSecond, double Median), double> value) => Median(results[way].Zip(results[0], (r, local) => value(r) / value(local)));
            await output.WriteLineAsync(string.Create(
                CultureInfo.InvariantCulture, $"| {clients} | {ways[way].Name} | {Of(r => r.PerSecond):0} | {Ratio(r => r.PerSecond):0.00} | {Of(r => r.Median):0.0} | {Ratio(r => r.Median):0.00} |"));
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        foreach (var source in _sources)
        {
            await source.DisposeAsync();
        }
    }

    private static double Median(IEnumerable<double> values) => values.Order().ToList() is var sorted && sorted.Count % 2 == 1 ? sorted[sorted.Count / 2] : (sorted[(sorted.Count / 2) - 1] + sorted[sorted.Count / 2]) / 2;

    private static async Task<(double PerSecond, double Median)> MeasureAsync(Func<long, CancellationToken, Task> run, int clients, TimeSpan duration, CancellationToken cancellationToken)
    {
        var start = Stopwatch.GetTimestamp();
        var times = await Task.WhenAll(Enumerable.Range(0, clients).Select(client => Task.Run(
            async () =>
            {
                var own = new List<double>();
                while (Stopwatch.GetElapsedTime(start) is var now && now < WarmUp + duration)
                {
                    await run(client, cancellationToken);
                    if (now >= WarmUp)
                    {
                        own.Add((Stopwatch.GetElapsedTime(start) - now).TotalMilliseconds);
                    }
                }

                return own;
            },
            cancellationToken)));
        var all = times.SelectMany(t => t).ToList();
        return (all.Count / (Stopwatch.GetElapsedTime(start) - WarmUp).TotalSeconds, Median(all));
    }

    private static async Task ChangeAsync(NpgsqlConnection connection, long row, CancellationToken cancellationToken)
    {
        await using var command = new NpgsqlCommand(Change, connection) { Parameters = { new() { Value = row } } };
        await command.ExecuteNonQueryAsync(cancellationToken);
    }

    public static void RequireCommitted(TransactionOutcome outcome)
    {
        if (outcome is not TransactionOutcome.Committed)
        {
            throw new InvalidOperationException($"a transaction was not committed: {outcome}");
        }
    }

    // If the program dies between the commits, the databases differ.
    private async Task CommitLocallyAsync(long row, CancellationToken cancellationToken)
    {
        await using var first = await _sources[0].OpenConnectionAsync(cancellationToken);
        await using var second = await _sources[1].OpenConnectionAsync(cancellationToken);
        await using var one = await first.BeginTransactionAsync(cancellationToken);
        await using var other = await second.BeginTransactionAsync(cancellationToken);
        await ChangeAsync(first, row, cancellationToken);
        await ChangeAsync(second, row, cancellationToken);
        await one.CommitAsync(cancellationToken);
        await other.CommitAsync(cancellationToken);
    }

    // The least that any coordinator needs: no decision is stored, and nothing is checked.
    public async Task CommitPreparedAsync(long row, CancellationToken cancellationToken)
    {
        await using var first = await _sources[0].OpenConnectionAsync(cancellationToken);
        await using var second = await _sources[1].OpenConnectionAsync(cancellationToken);
        await using var one = await first.BeginTransactionAsync(cancellationToken);
        await using var other = await second.BeginTransactionAsync(cancellationToken);
        await ChangeAsync(first, row, cancellationToken);
        await ChangeAsync(second, row, cancellationToken);
        var id = Guid.NewGuid();
        foreach (var verb in new[] { "PREPARE TRANSACTION", "COMMIT PREPARED" })
        {
            await Task.WhenAll(RunAsync(first, $"{verb} '{id}-1'"), RunAsync(second, $"{verb} '{id}-2'"));
        }

        async Task RunAsync(NpgsqlConnection connection, string statement)
        {
            await using var command = new NpgsqlCommand(statement, connection);
            await command.ExecuteNonQueryAsync(cancellationToken);
        }
    }

    public async Task CommitOwnAsync(long row, CancellationToken cancellationToken)
    {
        await using var first = await _sources[0].OpenConnectionAsync(cancellationToken);
        await using var second = await _sources[1].OpenConnectionAsync(cancellationToken);
        await using var transaction = await _client.Transactions.BeginAsync(cancellationToken: cancellationToken);
        await transaction.EnlistAsync(first, cancellationToken: cancellationToken);
        await transaction.EnlistAsync(second, cancellationToken: cancellationToken);
        await ChangeAsync(first, row, cancellationToken);
        await ChangeAsync(second, row, cancellationToken);
        RequireCommitted(await transaction.TryCommitAsync(cancellationToken));
    }

    public async Task CommitScopeAsync(long row, CancellationToken cancellationToken)
    {
        using var scope = new TransactionScope(TransactionScopeOption.Required, new TransactionOptions { IsolationLevel = IsolationLevel.ReadCommitted }, TransactionScopeAsyncFlowOption.Enabled);
        await using var first = _sources[0].CreateConnection();
        await using var second = _sources[1].CreateConnection();
        await _client.Transactions.EnlistScopeAsync([first, second], cancellationToken);
        await first.OpenAsync(cancellationToken);
        await second.OpenAsync(cancellationToken);
        await ChangeAsync(first, row, cancellationToken);
        await ChangeAsync(second, row, cancellationToken);
        scope.Complete();
    }

    private async Task CommitByServersAsync(long row, CancellationToken cancellationToken)
    {
        var transaction = await _client.Transactions.BeginAsync(cancellationToken: cancellationToken);
        var change = new SqlStatement(Change, [new SqlValue.BigInt(row)], Rows: 1);
        RequireCommitted(
            await transaction.Database("0", change).Database("1", change).TryCommitAsync(cancellationToken));
    }
}
