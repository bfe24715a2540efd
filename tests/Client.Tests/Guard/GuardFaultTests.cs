using System.Data.Common;
using System.Text.Json;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>
/// Three processes transfer between eight accounts under two locks, by plain reads and writes, and never look at
/// <see cref="Holding.Lost"/>. Each combination of database and library has one such bank with the guard, and one with
/// only the locks. All meet the same faults. One process runs the build of this assembly that the variable
/// GRAINKEEPER_EARLIER_CLIENT names, if any.
/// </summary>
[Collection(nameof(GuardDatabases))]
[Trait("Depth", "Long")]
[Trait("Part", "guard")]
public sealed class GuardFaultTests(GuardDatabases databases, ITestOutputHelper output)
{
    private const int Faults = 70;
    private const int Accounts = 8;
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(2);

    [Fact]
    public async Task Suspensions_kills_restarts_and_leader_changes_change_the_total_only_without_the_guard()
    {
        await using var snapshots = await MySqlServer.StartAsync("--loose-innodb-snapshot-isolation=ON");
        ExternalStoreProcess[] stores = [databases.PostgresProcess, databases.MySql.Process, snapshots.Process];
        var lanes = await CreateLanesAsync(snapshots);
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync();
        var observer = await ensemble.ConnectAsync(options => options with { RenewSession = true });
        List<ChildProcess> all = [];
        ChildProcess[] running = [Start(0), Start(1), Start(2)];
        try
        {
            for (var fault = 0; fault < Faults; fault++)
            {
                var victim = running[fault % 3];
                await victim.WaitForLineAsync(IsCommit, Limit, victim.Lines.Count);
                if (fault % 7 == 2)
                {
                    await victim.KillAsync();
                    running[fault % 3] = Start(fault % 3);
                }
                else if (fault % 7 == 4)
                {
                    stores[fault % 3].Kill();
                    await stores[fault % 3].StartAgainAsync();
                }
                else if (fault % 7 == 6)
                {
                    var leader = await ensemble.WaitForLeaderAsync();
                    await ensemble.KillAsync(leader);
                    await ensemble.WaitForLeaderAsync();
                    await ensemble.RestartAsync(leader);
                }
                else
                {
                    victim.Signal(Signals.Stop);
                    await Eventually.Is(async () => await observer.ExistsAsync($"/{victim.Id}") is null, "the expiry");
                    var before = Commits().Count;
                    await Eventually.Is(() => Commits().Count > before + lanes.Count, "commits of the next holders");
                    victim.Signal(Signals.Continue);
                }
            }

            var during = Commits().ToHashSet();
            await Eventually.Is(
                () => Commits().Except(during).DistinctBy(line => line.Split(' ')[1]).Count() == lanes.Count,
                "progress of every bank");
        }
        finally
        {
            all.ForEach(program => program.Dispose());
        }

        var wrong = new List<string>();
        foreach (var lane in lanes)
        {
            await using var connection = lane.Database.With("Pooling=false").Connect();
            var total = await connection.ExecuteScalarAsync<long>(
                $"SELECT SUM(n) FROM counters WHERE id >= {lane.First} AND id < {lane.First + Accounts}");
            var log = (await connection.QueryAsync<string>($"SELECT id FROM log WHERE bank = {lane.First}")).ToList();
            var told = all.SelectMany(program => program.Lines).Select(line => line.Split(' '))
                .Where(words => words is [_, var name, _, ..] && name == lane.Name).ToLookup(w => w[0], w => w[2]);
            output.WriteLine($"{lane.Name}: total {total}; "
                + string.Join(", ", told.Select(t => $"{t.Count()} {t.Key}")));
            var isExact = total == 0 && log.Distinct().Count() == log.Count
                && !told["committed"].Except(log).Any() && !told["refused"].Intersect(log).Any();
            if (lane.IsGuarded ? !isExact || !told.Contains("refused") || told.Contains("unexpected") : total == 0)
            {
                wrong.Add(lane.Name);
            }
        }

        all.SelectMany(program => program.Lines).Where(line => line.StartsWith("unexpected", StringComparison.Ordinal))
            .ToList().ForEach(output.WriteLine);
        Assert.Empty(wrong);

        static bool IsCommit(string line) => line.StartsWith("committed ", StringComparison.Ordinal);

        List<string> Commits() => [.. all.SelectMany(program => program.Lines).Where(IsCommit)];

        ChildProcess Start(int place)
        {
            var earlier = place == 0 ? Environment.GetEnvironmentVariable("GRAINKEEPER_EARLIER_CLIENT") : null;
            var (program, work) = (earlier ?? GetType().Assembly.Location, JsonSerializer.Serialize(lanes));
            all.Add(ChildProcess.Start("dotnet", [program, nameof(GuardFaultTests), ensemble.ConnectString, work]));
            return all[^1];
        }
    }

    /// <summary>The program. It ends with its input.</summary>
    internal static async Task RunAsync(string servers, string lanes)
    {
        // SQLite blocks its threads.
        ThreadPool.SetMinThreads(16, 16);
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(servers), SessionTimeout = TimeSpan.FromSeconds(1.5), RenewSession = true,
        });
        JsonSerializer.Deserialize<List<Lane>>(lanes)!.ForEach(lane => Task.Run(() => lane.RepeatAsync(client)));
        await System.Console.In.ReadToEndAsync();
    }

    private async Task<List<Lane>> CreateLanesAsync(MySqlServer snapshots)
    {
        var lanes = new List<Lane>();
        foreach (var (kind, index) in GuardDatabases.Kinds.SelectMany(_ => Enumerable.Range(0, 4), (k, i) => (k, i)))
        {
            // A suspended transaction blocks a whole file of SQLite.
            var database = index > 0 && kind != "sqlite" ? lanes[^1].Database
                : kind == "snapshots" ? await new TestDatabase(kind, snapshots.TextOf("stock")).ResetAsync(4 * Accounts)
                : await databases.ResetAsync(kind, 4 * Accounts);
            await database.RunAsync("CREATE TABLE IF NOT EXISTS log (bank int, id varchar(32))");
            lanes.Add(new(database, (index * Accounts) + 1, index >= 2, index % 2 == 0));
        }

        return lanes;
    }

    private sealed record Lane(TestDatabase Database, int First, bool UsesEf, bool IsGuarded)
    {
        public string Name => $"{Database.Kind}-{(UsesEf ? "ef" : "dapper")}-{(IsGuarded ? "guarded" : "unguarded")}";

        public async Task RepeatAsync(GrainKeeperClient client)
        {
            while (true)
            {
                var transfer = new Transfer(this, client);
                try
                {
                    await transfer.RunAsync();
                    System.Console.WriteLine($"committed {Name} {transfer.Id}");
                }
                catch (Exception e) when (e is not OutOfMemoryException)
                {
                    var outcome = e.IsNotApplied ? "refused" : e is CommitUnknownException && e.IsTransient ? "unknown"
                        : transfer.IsOneCall ? "unexpected" : "failed";
                    var details = outcome == "unexpected" ? $"{e}".ReplaceLineEndings(" ") : null;
                    System.Console.WriteLine($"{outcome} {Name} {transfer.Id} {details}");
                    await Transfer.ThinkAsync();
                }
            }
        }
    }

    private sealed class Transfer(Lane lane, GrainKeeperClient client)
    {
        private readonly int[] _accounts = [.. Enumerable.Range(lane.First, Accounts).Shuffle().Take(2)];
        private readonly int _amount = Random.Shared.Next(1, 100_000);

        public string Id { get; } = Guid.NewGuid().ToString("N");

        /// <summary>Half of the guarded transfers use RunAsync. The others read before their transaction.</summary>
        public bool IsOneCall { get; private set; }

        private string[] Locks => [.. _accounts.Select(id => $"/locks/{lane.Name}/{id}")];

        private string Log => $"INSERT INTO log VALUES ({lane.First}, '{Id}')";

        public static Task ThinkAsync() => Task.Delay(Random.Shared.Next(900));

        public async Task RunAsync()
        {
            await client.CreateIfMissingAsync($"/{Environment.ProcessId}", mode: CreateModes.Ephemeral);
            IsOneCall = lane.IsGuarded && Random.Shared.Next(2) == 0;
            await (lane.UsesEf ? WithEfAsync() : WithDapperAsync());
        }

        private async Task WithDapperAsync()
        {
            await using var connection = lane.Database.Connect();
            if (IsOneCall)
            {
                await client.RunAsync(
                    Locks, connection, async (t, _) => await connection.ExecuteAsync(await PlanAsync(t), null, t));
                return;
            }

            await connection.OpenAsync();
            await using Holding first = await AcquireAsync(0), second = await AcquireAsync(1);
            var statements = await PlanAsync(null);
            await using var transaction = await connection.BeginTransactionAsync();
            await connection.ExecuteAsync(statements, null, transaction);
            await (lane.IsGuarded ? first.CommitAsync(transaction) : transaction.CommitAsync());

            Task<Holding> AcquireAsync(int i) =>
                lane.IsGuarded ? LockAt(i).AcquireAsync(connection) : LockAt(i).AcquireAsync();

            async Task<string> PlanAsync(DbTransaction? tx)
            {
                var text = Log;
                foreach (var id in _accounts)
                {
                    var n = await connection.QuerySingleAsync<int>($"SELECT n FROM counters WHERE id = {id}", null, tx);
                    text += $"; UPDATE counters SET n = {n + ChangeOf(id)} WHERE id = {id}";
                }

                await ThinkAsync();
                return text;
            }
        }

        private async Task WithEfAsync()
        {
            await using var db = new CounterContext(lane.Database.Options());
            if (IsOneCall)
            {
                await client.RunAsync(Locks, db, async _ =>
                {
                    await ChangeAsync();
                    await db.Database.ExecuteSqlRawAsync(Log, CancellationToken.None);
                });
                return;
            }

            await using Holding first = await AcquireAsync(0), second = await AcquireAsync(1);
            await ChangeAsync();
            await using var transaction = await db.Database.BeginTransactionAsync();
            await db.Database.ExecuteSqlRawAsync(Log);
            await db.SaveChangesAsync();
            await transaction.CommitAsync();

            Task<Holding> AcquireAsync(int i) => lane.IsGuarded ? LockAt(i).AcquireAsync(db) : LockAt(i).AcquireAsync();

            async Task ChangeAsync()
            {
                foreach (var id in _accounts)
                {
                    (await db.Counters.SingleAsync(c => c.Id == id)).N += ChangeOf(id);
                }

                await ThinkAsync();
            }
        }

        private DistributedLock LockAt(int i) => client.GetLock(Locks.Order(StringComparer.Ordinal).ElementAt(i));

        private int ChangeOf(int id) => id == _accounts[0] ? -_amount : _amount;
    }
}
