using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Deferred triggers must see the tenant of the operation that has caused them.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class DeferredTriggerTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    // A sale causes a receipt, and that a row in the journal of the session's tenant. A sale named "refused" fails.
    private const string Schema = """
        DROP SCHEMA IF EXISTS till, east, west CASCADE;
        CREATE SCHEMA till; CREATE SCHEMA east; CREATE SCHEMA west;
        CREATE TABLE till.journal (name text); CREATE TABLE east.journal (name text);
        CREATE TABLE west.journal (name text); CREATE TABLE till.receipt (name text);
        CREATE TABLE till.sale ("Id" text PRIMARY KEY, parent text REFERENCES till.sale INITIALLY DEFERRED);
        CREATE FUNCTION till.print() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF new."Id" = 'refused' THEN RAISE 'the trigger refuses'; END IF;
            INSERT INTO till.receipt VALUES (new."Id"); RETURN NULL; END $$;
        CREATE FUNCTION till.enter() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO journal VALUES (new.name); RETURN NULL; END $$;
        CREATE FUNCTION till.sell(id text) RETURNS int LANGUAGE sql AS 'INSERT INTO till.sale VALUES (id) RETURNING 1';
        CREATE CONSTRAINT TRIGGER "Print" AFTER INSERT ON till.sale INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION till.print();
        CREATE CONSTRAINT TRIGGER enter AFTER INSERT ON till.receipt INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION till.enter();
        """;

    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.PooledPostgres);
    private string _tenant = "east";

    public enum Setup
    {
        None,
        Opened,
        OpenedAndUndone,
        OpenedWithoutReset,
    }

    public Task InitializeAsync() => ShopDatabases.RunAsync(shop.Stock, Schema);

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    [Theory]
    [InlineData(Setup.Opened, false)]
    [InlineData(Setup.Opened, true)]
    [InlineData(Setup.OpenedAndUndone, false)]
    [InlineData(Setup.OpenedAndUndone, true)]
    [InlineData(Setup.OpenedWithoutReset, false)]
    public async Task Trigger_runs_with_the_tenant_of_its_opening(Setup setup, bool blocks)
    {
        await StartAsync(setup, async till =>
        {
            foreach (var tenant in new[] { "east", "west" })
            {
                _tenant = tenant;
                till.Add(new Sale { Id = tenant });
                _ = blocks ? Save(till) : await till.SaveChangesAsync();
            }

            _tenant = "till";
            await till.Set<Sale>().CountAsync();
        });

        Assert.Equal(("200", "east:east west:west"), (await PostAsync(), await ReadAsync()));

        static int Save(Till till) => till.SaveChanges();
    }

    [Theory]
    [InlineData(Setup.Opened)]
    [InlineData(Setup.OpenedAndUndone)]
    public async Task Trigger_of_a_function_in_a_query_runs_with_the_tenant_of_its_opening(Setup setup)
    {
        await StartAsync(setup, async till =>
        {
            foreach (var tenant in new[] { "east", "west" })
            {
                _tenant = tenant;
                await till.Database.SqlQuery<int>($"SELECT till.sell({tenant}) AS \"Value\"").SingleAsync();
            }
        });

        Assert.Equal(("200", "east:east west:west"), (await PostAsync(), await ReadAsync()));
    }

    [Fact]
    public async Task Trigger_runs_before_a_later_statement_chooses_another_tenant()
    {
        await StartAsync(Setup.None, async till =>
        {
            await SellAsync(till, "shared");
            await using (var undone = await till.Database.BeginTransactionAsync())
            {
                await till.Database.ExecuteSqlAsync($"SET LOCAL search_path TO west");
            }

            await till.Database.OpenConnectionAsync();
            await till.Database.ExecuteSqlAsync($"SET search_path TO east");
            await SellAsync(till, "east");
            await till.Database.ExecuteSqlAsync($"SET search_path TO west");
        });

        Assert.Equal(("200", "east:east till:shared"), (await PostAsync(), await ReadAsync()));
    }

    [Fact]
    public async Task Later_triggers_and_all_keys_stay_deferred()
    {
        await StartAsync(Setup.Opened, async till =>
        {
            await till.Database.ExecuteSqlAsync($"INSERT INTO till.sale VALUES ('child', 'parent')");
            await using var own = await till.Database.BeginTransactionAsync();
            await SellAsync(till, "parent");
            await till.Database.ExecuteSqlAsync($"SET LOCAL search_path TO west");
            await own.CommitAsync();
        });

        Assert.Equal(("200", "east:child west:parent"), (await PostAsync(), await ReadAsync()));
    }

    [Theory]
    [InlineData(Setup.Opened)]
    [InlineData(Setup.OpenedAndUndone)]
    public async Task Trigger_that_fails_early_fails_the_call_with_its_error(Setup setup)
    {
        await StartAsync(setup, async till =>
        {
            await SellAsync(till, "first");
            await SellAsync(till, "refused");
            await SellAsync(till, "last");
        });

        Assert.Matches("^500 .*the trigger refuses", await PostAsync());
        Assert.Equal(string.Empty, await ReadAsync());
    }

    [Fact]
    public async Task Trigger_that_cannot_be_deferred_again_fails_the_call_with_its_remedy()
    {
        await ShopDatabases.RunAsync(shop.Stock, "ALTER TABLE till.journal ADD CONSTRAINT enter CHECK (name <> '')");
        await StartAsync(Setup.Opened, async till =>
        {
            await SellAsync(till, "first");
            await SellAsync(till, "second");
        });

        Assert.Matches("^500 .*shares its name.*\"enter\".*: rename it", await PostAsync());
        Assert.Equal(string.Empty, await ReadAsync());
    }

    [Fact]
    public async Task Trigger_of_an_earlier_call_keeps_its_tenant_after_an_undone_call()
    {
        var tenants = new Queue<string>(["east", "west", "till"]);
        await StartAsync(Setup.Opened, continues: true, endpoint: async till =>
        {
            _tenant = tenants.Dequeue();
            await till.Set<Sale>().CountAsync();
            await (_tenant == "west" ? throw new InvalidOperationException("undone") : SellAsync(till, _tenant));
        });

        Assert.Equal(("200,500 undone,200", "east:east till:till"), (await PostAsync(calls: 3), await ReadAsync()));
    }

    private static Task<int> SellAsync(Till till, string name)
    {
        till.Add(new Sale { Id = name });
        return till.SaveChangesAsync();
    }

    private Task StartAsync(Setup setup, Func<Till, Task> endpoint, bool continues = false)
    {
        var keeps = setup == Setup.OpenedWithoutReset;
        var text = $"{shop.Stock.ConnectionString};Search Path=till;No Reset On Close={keeps}";
        IInterceptor[] interceptors = setup switch
        {
            Setup.None => [],
            Setup.OpenedAndUndone => [new Chooser(() => _tenant), new Undoer()],
            _ => [new Chooser(() => _tenant)],
        };
        return _service.StartAsync(
            app => WorkStepTests.Report(app).MapPost("/", (Till till) => endpoint(till))
                .JoinTransaction<Till>(new() { Continues = continues }),
            builder => builder.Services.AddDbContext<Till>(options => options.UseNpgsql(text)
                .UseGrainKeeperTransactions().EnableServiceProviderCaching(false).AddInterceptors(interceptors)));
    }

    private async Task<string> PostAsync(int calls = 1)
    {
        List<string> responses = [];
        await using var transaction = await _service.Keeper.Transactions.BeginAsync();
        while (responses.Count < calls)
        {
            responses.Add(await transaction.CallAsync(async () =>
            {
                using var response = await _service.Http.PostAsync("/", null);
                return $"{(int)response.StatusCode} {await response.Content.ReadAsStringAsync()}".Trim();
            }));
        }

        await transaction.CommitOrThrowAsync();
        return string.Join(',', responses);
    }

    private async Task<string> ReadAsync()
    {
        await _service.Keeper.Branches.Idle;
        await using var connection = shop.Stock.CreateConnection();
        return string.Join(' ', await connection.QueryAsync<string>(
            "SELECT 'east:' || name FROM east.journal UNION ALL SELECT 'west:' || name FROM west.journal "
            + "UNION ALL SELECT 'till:' || name FROM till.journal ORDER BY 1"));
    }

    private sealed class Sale
    {
        public string Id { get; init; } = string.Empty;
    }

    private sealed class Till(DbContextOptions<Till> options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Sale>().ToTable("sale", "till");
    }

    private sealed class Chooser(Func<string> tenant) : DbConnectionInterceptor
    {
        public override void ConnectionOpened(DbConnection connection, ConnectionEndEventData eventData) =>
            connection.Execute($"SET search_path TO {tenant()}");

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default) =>
            connection.ExecuteAsync($"SET search_path TO {tenant()}");
    }

    private sealed class Undoer : DbConnectionInterceptor
    {
        public override InterceptionResult ConnectionClosing(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            connection.Execute("RESET search_path");
            return result;
        }

        public override ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result) =>
            new(ConnectionClosing(connection, eventData, result));
    }
}
