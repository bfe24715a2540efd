using System.Data.Common;
using System.Transactions;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using Microsoft.EntityFrameworkCore.Storage;
using static GrainKeeper.Client.Tests.Guard.DatabaseGuardTests;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests locks that guard a context of EF Core.</summary>
[Collection(nameof(GuardDatabases))]
[Trait("Tier", "Full")]
public sealed class ContextGuardTests(GuardDatabases databases) : RecipeTest
{
    private const string Increment = "UPDATE counters SET n = n + 1 WHERE id = 1";
    private const string Insert = "INSERT INTO counters SELECT MAX(id) + 1, 1 FROM counters RETURNING id, n";

    /// <summary>Each adds 1 to the sum of the counters.</summary>
    private static readonly Func<CounterContext, Task>[] _writes =
    [
        db => Change(db).SaveChangesAsync(),
        db => Task.FromResult(Change(db).SaveChanges()),
        db => db.Counters.Where(c => c.Id == 1).ExecuteUpdateAsync(s => s.SetProperty(c => c.N, c => c.N + 1)),
        db => db.Database.ExecuteSqlRawAsync(Increment),
        db => Task.FromResult(db.Database.ExecuteSqlRaw(Increment)),
        db => InTransactionAsync(db, () => Change(db).SaveChangesAsync()),
        db => InTransactionAsync(
            db, () => db.Counters.FromSqlRaw(Increment + "; SELECT * FROM counters").ToListAsync()),
        async db =>
        {
            await using var transaction = await db.Database.BeginTransactionAsync();
            await Change(db).SaveChangesAsync();
            await transaction.GetDbTransaction().CommitAsync();
        },
        async db =>
        {
            await db.Database.OpenConnectionAsync();
            await using var own = await db.Database.GetDbConnection().BeginTransactionAsync();
            await using var used = await db.Database.UseTransactionAsync(own);
            await Change(db).SaveChangesAsync();
            await own.CommitAsync();
        },
    ];

    public static TheoryData<string> Databases => new(GuardDatabases.Kinds);

    [Theory]
    [MemberData(nameof(Databases))]
    public async Task Every_kind_of_write_commits_only_under_the_lock(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        foreach (var (index, write) in _writes.Index())
        {
            await using var db = new CounterContext(database.Options());
            await using var held = await client.GetLock("/l").AcquireAsync(db);
            await write(db);
            await database.DisplaceAsync();

            await Assert.ThrowsAsync<LockLostException>(() => write(db));

            Assert.True(held.Lost.IsCancellationRequested);
            await Assert.ThrowsAsync<LockLostException>(() => write(db));
            await Assert.ThrowsAsync<LockLostException>(() => db.Counters.ExecuteDeleteAsync());
            Assert.Equal(index + 1, await db.Counters.SumAsync(c => c.N));
        }
    }

    [Theory]
    [MemberData(nameof(Databases))]
    public async Task Writes_that_cannot_be_guarded_are_refused(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var db = new CounterContext(database.Options());
        await using var held = await client.GetLock("/l").AcquireAsync(db);

        await RefusedAsync("BeginTransaction", () => db.Counters.FromSqlRaw(Insert).ToListAsync());
        await RefusedAsync("BeginTransaction", () => db.Database.SqlQueryRaw<int>(Insert).ToListAsync());
        await RefusedAsync("BeginTransaction", () => db.Database.ExecuteSqlRawAsync(Increment + "; commit"));
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await Assert.ThrowsAsync<InvalidOperationException>(() => db.Counters.ExecuteDeleteAsync());
        }

        db.Database.AutoTransactionBehavior = AutoTransactionBehavior.Never;
        await Assert.ThrowsAsync<DbUpdateException>(() => Change(db).SaveChangesAsync());
        await Assert.ThrowsAnyAsync<DbException>(() => db.Database.ExecuteSqlRawAsync("wrong"));

        Assert.Equal(0, await database.ValueAsync());
        Assert.Single(await db.Counters.FromSqlRaw("SELECT * FROM counters WHERE id IN (1, 2)").ToListAsync());
        Assert.Equal(1, await db.Counters.ExecuteDeleteAsync());
    }

    [Theory]
    [InlineData("select count(*), coalesce(max(n), 0) from t where (a = 1 or b in (select 2));", true)]
    [InlineData("with gone as (delete from t returning *) select * from gone", false)]
    [InlineData("/* all */ (select abs(n), now() from t) -- update later", true)]
    [InlineData("select \"update\" from t where a = 'delete; it''s' for update", true)]
    [InlineData("select 1 -- it's\n; delete from t where a = ''", false)]
    [InlineData(@"select '\''; delete from t where a = ''", false)]
    [InlineData("select 1; vacuum", false)]
    [InlineData("select * into copy from t", false)]
    public void Raw_query_counts_as_a_write_unless_it_is_a_plain_select(string sql, bool onlyReads) =>
        Assert.Equal(onlyReads, RawSql.OnlyReads(sql));

    [Fact]
    public async Task Retries_of_the_execution_strategy_are_guarded()
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await database.RunAsync(
            "CREATE SEQUENCE tries; CREATE FUNCTION fail_first() RETURNS trigger AS $$ BEGIN "
            + "IF nextval('tries') % 2 = 1 THEN RAISE serialization_failure; END IF; RETURN NEW; END $$ "
            + "LANGUAGE plpgsql; CREATE TRIGGER t AFTER UPDATE ON counters FOR EACH ROW EXECUTE FUNCTION fail_first()");
        await using var db = new CounterContext(new DbContextOptionsBuilder<CounterContext>()
            .UseNpgsql(database.Text, npgsql => npgsql.EnableRetryOnFailure()).UseLockGuard().Options);
        await using var held = await client.GetLock("/l").AcquireAsync(db);

        await Change(db).SaveChangesAsync();
        await db.Counters.ExecuteUpdateAsync(s => s.SetProperty(c => c.N, c => c.N + 10));
        await database.DisplaceAsync();
        await Assert.ThrowsAsync<LockLostException>(() => Change(db).SaveChangesAsync());

        Assert.Equal((11, 6), (await database.ValueAsync(), await database.RunAsync("SELECT last_value FROM tries")));
    }

    [Fact]
    public async Task Transaction_that_has_met_a_deadlock_in_MariaDB_refuses_further_writes()
    {
        var (database, client) = (await databases.ResetAsync("mariadb"), await ConnectAsync());
        await using var db = new CounterContext(database.Options());
        await using var held = await client.GetLock("/l").AcquireAsync(db);
        await using var transaction = await db.Database.BeginTransactionAsync();
        await Assert.ThrowsAsync<MySqlConnector.MySqlException>(
            () => db.Database.ExecuteSqlRawAsync("SIGNAL SQLSTATE '40001'"));

        await RefusedAsync("procedures", () => db.Database.ExecuteSqlRawAsync("CALL p()"));
        await RefusedAsync("begin another one", () => db.Database.ExecuteSqlRawAsync(Increment));

        await transaction.RollbackAsync();
    }

    [Fact]
    public async Task Write_commits_after_a_failure_that_another_interceptor_has_replaced()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var db = new CounterContext(new DbContextOptionsBuilder<CounterContext>()
            .UseSqlite(database.Text).AddInterceptors(new Translator()).UseLockGuard().Options);
        await db.Database.OpenConnectionAsync();
        await using var held = await client.GetLock("/l").AcquireAsync(db);
        Assert.Throws<FormatException>(() => db.Database.ExecuteSqlRaw("wrong"));

        await db.Database.ExecuteSqlRawAsync(Increment);

        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Next_user_of_a_pooled_context_is_not_guarded()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        var pool = new PooledDbContextFactory<CounterContext>(database.Options());
        var first = await pool.CreateDbContextAsync();
        await (await client.GetLock("/l").AcquireAsync(first)).DisposeAsync();
        await Assert.ThrowsAsync<LockLostException>(() => Change(first).SaveChangesAsync());
        await first.DisposeAsync();

        await using var next = await pool.CreateDbContextAsync();
        await Change(next).SaveChangesAsync();

        Assert.Same(first, next);
        Assert.Equal(AutoTransactionBehavior.WhenNeeded, next.Database.AutoTransactionBehavior);
        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Context_with_old_entities_or_no_interceptors_is_refused()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        var mutex = client.GetLock("/l");
        await using CounterContext db = new(database.Options()),
            bare = new(new DbContextOptionsBuilder<CounterContext>().UseSqlite(database.Text).Options);

        await RefusedAsync("UseLockGuard", () => mutex.AcquireAsync(bare));
        await using var late = new CounterContext(
            new DbContextOptionsBuilder<CounterContext>(database.Options()).AddInterceptors(new Outbox()).Options);
        await RefusedAsync("after adding", () => mutex.AcquireAsync(late));
        await RefusedAsync("ChangeTracker.Clear", () => mutex.AcquireAsync(Change(db)));
        db.ChangeTracker.Clear();
        await using var held = await SoonAsync(mutex.AcquireAsync(db));
        await RefusedAsync("older than", () => client.GetLock("/other").TryAcquireAsync(Change(db), TimeSpan.Zero));
        await RefusedAsync("another context", () => db.Database.GetAppliedMigrationsAsync());
    }

    [Theory]
    [MemberData(nameof(Databases))]
    public async Task Migration_creates_the_table(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await database.RunAsync("DROP TABLE grainkeeper_locks");
        await using var db = new CounterContext(database.Options());
        var migration = new MigrationBuilder(db.Database.ProviderName);

        migration.CreateLockTable();
        await database.RunAsync(db.GetService<IMigrationsSqlGenerator>().Generate(migration.Operations)[0].CommandText);

        await using var held = await client.GetLock("/l").AcquireAsync(db);
        Assert.Equal(1, await database.ClaimsAsync());
    }

    [Theory]
    [InlineData("/a")]
    [InlineData("/b")]
    public async Task Every_kind_of_write_checks_both_locks(string displaced)
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        foreach (var (index, write) in _writes.Index())
        {
            await using var db = new CounterContext(database.Options());
            await using Holding a = await client.GetLock("/a").AcquireAsync(db),
                b = await client.GetLock("/b").AcquireAsync(db);
            await write(db);
            await database.DisplaceAsync(displaced);

            await Assert.ThrowsAsync<LockLostException>(() => write(db));

            Assert.Equal(index + 1, await database.ValueAsync());
        }
    }

    [Fact]
    public async Task Ended_lock_prevents_writes_until_it_is_released_and_the_context_is_guarded_again()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var db = new CounterContext(database.Options());
        var first = await client.GetLock("/a").AcquireAsync(db);
        first.Revoke();
        await using var second = await client.GetLock("/b").AcquireAsync(db);

        await Assert.ThrowsAsync<LockLostException>(() => Change(db).SaveChangesAsync());
        await first.DisposeAsync();
        await Assert.ThrowsAsync<LockLostException>(() => db.SaveChangesAsync());
        db.ChangeTracker.Clear();
        await db.GuardAsync(second);
        await Change(db).SaveChangesAsync();

        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Single_change_is_guarded_without_autocommit()
    {
        var (database, client) = (await databases.ResetAsync("mariadb"), await ConnectAsync());
        await using var db = new CounterContext(database.Options());
        await db.Database.OpenConnectionAsync();
        await db.Database.ExecuteSqlRawAsync("SET autocommit = 0");
        await using var held = await client.GetLock("/l").AcquireAsync(db);
        await database.DisplaceAsync();

        await Assert.ThrowsAsync<LockLostException>(() => Change(db).SaveChangesAsync());

        Assert.Equal(0, await database.ValueAsync());
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task Claim_uses_the_execution_strategy_and_ends_the_holding_in_an_outage(int retries)
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await using CounterContext db = Create($"Application Name=broken{retries}"),
            unreachable = Create($"Port={LoopbackPorts.Take()}");
        await db.Counters.CountAsync();
        await database.RunAsync("SELECT COUNT(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity "
            + $"WHERE application_name = 'broken{retries}'");
        await using Holding a = await client.GetLock("/a").AcquireAsync(),
            b = await client.GetLock("/b").AcquireAsync();

        var error = await Record.ExceptionAsync(() => db.GuardAsync(a));
        await Assert.ThrowsAsync<LockLostException>(() => unreachable.GuardAsync(b));

        Assert.Equal(retries == 0 ? typeof(LockLostException) : null, error?.GetType());
        Assert.Equal((retries == 0, true), (a.HasEnded, b.HasEnded));

        CounterContext Create(string settings) => new(new DbContextOptionsBuilder<CounterContext>().UseNpgsql(
            database.With(settings).Text,
            retries == 0 ? null : o => o.EnableRetryOnFailure(retries, TimeSpan.Zero, null)).UseLockGuard().Options);
    }

    [Fact]
    public async Task Entities_from_between_a_cancelled_claim_and_its_repetition_are_refused()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var db = new CounterContext(database.Options());
        await using var held = await client.GetLock("/l").AcquireAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => db.GuardAsync(held, new(canceled: true)));

        await RefusedAsync("older than", () => Change(db).GuardAsync(held));
    }

    private static CounterContext Change(CounterContext db)
    {
        db.Counters.Single(c => c.Id == 1).N++;
        return db;
    }

    private static async Task InTransactionAsync(CounterContext db, Func<Task> write)
    {
        await using var transaction = await db.Database.BeginTransactionAsync();
        await transaction.CreateSavepointAsync("step");
        try
        {
            await write();
            await transaction.CommitAsync();
        }
        catch (LockLostException)
        {
            await transaction.RollbackToSavepointAsync("step");
            await transaction.ReleaseSavepointAsync("step");
            await transaction.RollbackAsync();
            throw;
        }
    }

    private sealed class Outbox : DbTransactionInterceptor;

    private sealed class Translator : DbCommandInterceptor
    {
        public override void CommandFailed(DbCommand command, CommandErrorEventData eventData) =>
            throw new FormatException();
    }
}
