using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary><c>Transactions.RunAsync</c> with the real conflicts and outages of databases.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistedWorkFaultTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly int[] _ids = [shop.NextOrder(), shop.NextOrder()];
    private GrainKeeperClient _client = null!;
    private int _attempts;

    public static TheoryData<bool, bool> Targets =>
        new() { { false, false }, { false, true }, { true, false }, { true, true } };

    public async Task InitializeAsync() => _client = await server.ConnectAsync();

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Theory]
    [MemberData(nameof(Targets))]
    public async Task Work_is_repeated_if_its_connection_breaks_before_a_statement_or_the_commit(bool mySql, bool ef)
    {
        await using var other = Connect(mySql);
        await RunAsync(mySql, ef, async (ask, insert) =>
        {
            var session = await ask(mySql ? "SELECT CONNECTION_ID()" : "SELECT pg_backend_pid()");
            var kill = mySql ? $"KILL {session}" : $"SELECT pg_terminate_backend({session}, 30000)";
            await insert(_ids[0]);
            await KillInAsync(attempt: 1);
            await insert(_ids[1]);
            await KillInAsync(attempt: 2);

            async Task KillInAsync(int attempt)
            {
                using var separately = TransactionWork.Separately();
                await other.ExecuteAsync(_attempts == attempt ? kill : "SELECT 1");
            }
        });

        Assert.Equal((3, 2), (_attempts, await other.ExecuteScalarAsync<int>(Count())));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_is_not_repeated_on_a_session_that_replaces_the_one_that_the_program_has_opened(bool mySql)
    {
        await using DbConnection own = Connect(mySql), other = Connect(mySql);
        await own.OpenAsync();
        var session = await own.ExecuteScalarAsync<int>(mySql ? "SELECT CONNECTION_ID()" : "SELECT pg_backend_pid()");

        var error = await Assert.ThrowsAsync<GrainKeeperException>(() => _client.Transactions.RunAsync(own, WorkAsync));

        Assert.EndsWith("try again later, with a new connection", error.Message, StringComparison.Ordinal);
        Assert.Equal((1, true, 0), (_attempts, error.IsNotApplied, await other.ExecuteScalarAsync<int>(Count())));

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            using (TransactionWork.Separately())
            {
                var kill = mySql ? $"KILL {session}" : $"SELECT pg_terminate_backend({session}, 30000)";
                await other.ExecuteAsync(++_attempts == 1 ? kill : "SELECT 1");
            }

            await own.ExecuteAsync($"INSERT INTO taken VALUES ({_ids[0]})");
        }
    }

    [Theory]
    [MemberData(nameof(Targets))]
    public async Task Victim_of_a_deadlock_is_repeated(bool mySql, bool ef)
    {
        TaskCompletionSource[] holds = [new(), new()];

        await Task.WhenAll(Enumerable.Range(0, 2).Select(own => RunAsync(mySql, ef, async (_, insert) =>
        {
            if (!holds[own].Task.IsCompleted)
            {
                await insert(_ids[own]);
                holds[own].SetResult();
                await holds[1 - own].Task.WaitAsync(TimeSpan.FromMinutes(1));
                await insert(_ids[1 - own]);
            }
        })));

        await using var other = Connect(mySql);
        Assert.Equal((3, 2), (_attempts, await other.ExecuteScalarAsync<int>(Count())));
    }

    [Fact]
    public async Task Work_that_has_lost_its_lock_is_not_repeated()
    {
        await Assert.ThrowsAsync<LockLostException>(
            () => RunAsync(false, false, (_, _) => throw new LockLostException("the session has expired")));

        Assert.Equal(1, _attempts);
    }

    private string Count() => $"SELECT count(*) FROM taken WHERE id IN ({_ids[0]}, {_ids[1]})";

    private DbConnection Connect(bool mySql) =>
        mySql ? shop.MySql.Stock.CreateConnection() : shop.Stock.CreateConnection();

    private async Task RunAsync(bool mySql, bool ef, Func<Func<string, Task<int>>, Func<int, Task>, Task> work)
    {
        var options = new DbContextOptionsBuilder();
        await using var context = new Stock((mySql
            ? options.UseMySql(shop.MySql.TextOf("stock"), new MariaDbServerVersion("10.11.0"))
            : options.UseNpgsql(shop.Stock.ConnectionString)).Options);
        var connection = context.Database.GetDbConnection();
        await (ef
            ? _client.Transactions.RunAsync(new NoGrains(), context, WorkAsync)
            : _client.Transactions.RunAsync(new NoGrains(), connection, WorkAsync));

        Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            Interlocked.Increment(ref _attempts);
            var local = context.Database.CurrentTransaction?.GetDbTransaction();
            return work(query => connection.ExecuteScalarAsync<int>(query, transaction: local), id => ef
                ? context.Add(new Item(id)).Context.SaveChangesAsync(token)
                : connection.ExecuteAsync($"INSERT INTO taken VALUES ({id})"));
        }
    }

    private sealed record Item(int Id);

    private sealed class Stock(DbContextOptions options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Item>().ToTable("taken").Property(i => i.Id).HasColumnName("id").ValueGeneratedNever();
    }

    private sealed class NoGrains : IEnlistableGrains
    {
        public Task EnlistAsync(
            TransactionBuilder transaction, Func<Task> calls, CancellationToken cancellationToken) => calls();
    }
}
