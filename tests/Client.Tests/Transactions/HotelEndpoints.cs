using System.Data;
using System.Data.Common;
using Dapper;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.DependencyInjection;
using static GrainKeeper.Client.Tests.Transactions.HotelContexts;
using static GrainKeeper.Client.Tests.Transactions.HotelInterceptors;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Endpoints as teams write them that know nothing of their callers' transactions.</summary>
internal static class HotelEndpoints
{
    private const string UndoIt = "undo in ConnectionClosing", NameIt = "name it in JoinTransaction<T>";
    private const string OneWay = "use one connection string and one context for a database";
    private const string OwnConnection = "use the work's own connection";

    /// <summary>Has no tenant, and shows what earlier calls have left in its session.</summary>
    public static HotelEndpoint Lobby { get; } = new("lobby", async v => (await v.SessionAsync(), await v.BookAsync()));

    /// <summary>The call for another tenant that precedes an endpoint without tenants.</summary>
    public static HotelEndpoint Neighbour { get; } = new("schema-undone", BookAsync) { Interceptor = Schema };

    public static HotelEndpoint[] WithTenants { get; } = [.. BySchema(), .. ByDatabase(), .. BySession()];

    public static HotelEndpoint[] All { get; } = [.. WithTenants, .. WithSeveralContexts(), .. WithOneContext()];

    private static HotelEndpoint[] BySchema() =>
    [
        Neighbour,
        new("schema-left-to-the-pool", BookAsync)
        {
            Interceptor = v => new SetUp(() => v, Tenancy.Schema), Refused = [(HotelRuns.Xa, UndoIt)],
        },
        new("schema-blocking", v => Task.FromResult<object>((v.Book(), v.Book())))
        {
            Interceptor = v => new BlockingSetUp(v, Tenancy.Schema),
        },
        new("schema-pooled-by-filter", BookAsync) { Context = typeof(SchemaDesk), Filter = v => v.Tenant = v.Asked },
        new("schema-changed", v => MoveAsync(v, () => v.Tenant = v.Other)) { Context = typeof(SchemaDesk) },
        new("schema-then-shared", v => MoveAsync(v, () => v.Tenant = null))
        {
            Interceptor = v => new SetUp(() => v, Tenancy.Schema), Refused = [(HotelRuns.Xa, UndoIt)],
        },
        new("schema-by-statement", async v =>
        {
            await v.Database.OpenConnectionAsync();
            await v.Database.ExecuteSqlRawAsync(v.Choose(Tenancy.Schema));
            return await v.BookAsync();
        })
        {
            Context = typeof(PooledDesk), Refused = [(HotelRuns.XaLater, "Change it back")],
        },
        new("schema-in-rewritten-commands", BookAsync)
        {
            Interceptor = v => new BeforeCommand(command => Task.FromResult(command.CommandText = command.CommandText
                .Replace("`", string.Empty, StringComparison.Ordinal)
                .Replace(" room", $" {v.Tenant}.room", StringComparison.Ordinal))),
        },
        new("schema-in-connection-string", BookAsync)
        {
            Target = v => v.Databases.TextOfSchema(v.Asked), Refused = [(HotelRuns.PostgresLater, OneWay)],
        },
        new("schema-on-state-change", async v =>
        {
            var connection = v.Database.GetDbConnection();
            connection.StateChange += (_, change) =>
                _ = change.CurrentState == ConnectionState.Open ? connection.Execute(v.Choose(Tenancy.Schema)) : 0;
            return await v.BookAsync();
        })
        {
            Refused = [(HotelRuns.Always, "Use an interceptor of ConnectionOpened")],
        },
        new("schema-with-dapper-while-open", async v =>
        {
            await v.Database.OpenConnectionAsync();
            var booked = (await DapperAsync(v), await v.BookAsync(), await DapperAsync(v));
            await v.Database.CloseConnectionAsync();
            return booked;
        })
        {
            Context = typeof(SchemaDesk),
        },

        // Dapper opens the connection without interceptors, so it uses the shared tables.
        new("schema-with-dapper-in-shared-tables", async v =>
        {
            var connection = v.Database.GetDbConnection();
            return (await v.BookAsync(connection), await v.BookAsync(), await v.BookAsync(connection));
        })
        {
            Interceptor = Schema,
        },
        new("schema-after-rollback", async v =>
        {
            await using (var trial = await v.Database.BeginTransactionAsync())
            {
                await (await v.BookAsync() % 2 == 0 ? trial.CommitAsync() : trial.RollbackAsync());
            }

            return await MoveAsync(v, () => v.Tenant = null);
        })
        {
            Interceptor = Schema,
        },
        new("schema-after-duplicate", async v =>
        {
            v.Db.Add(new Offer { Day = v.Day, Name = "all" });
            await Assert.ThrowsAsync<DbUpdateException>(() => v.Db.SaveChangesAsync());
            v.Db.ChangeTracker.Clear();
            return await MoveAsync(v, () => v.Tenant = v.Other);
        })
        {
            Context = typeof(SchemaDesk),
        },
        new("schema-beside-shared-context", BookWithMealAsync)
        {
            Interceptor = Schema, Second = typeof(Kitchen), Refused = [(HotelRuns.Continued, OneWay)],
        },
    ];

    private static HotelEndpoint[] ByDatabase() =>
    [
        new("database-beside-catalog", BookWithMealAsync) { Target = v => v.Text, Second = typeof(Kitchen) },
        new("database-by-data-source", BookAsync) { Target = v => v.Databases.SourceOf(v.Asked) },
        new("database-on-configuring", BookAsync) { Context = typeof(ConfiguredDesk) },
        new("database-on-configuring-by-filter", BookAsync)
        {
            Context = typeof(ConfiguredDesk), Filter = v => v.Tenant = v.Asked,
        },
        new("database-looked-up-in-middleware", BookAsync)
        {
            Middleware = async v => v.Database.SetConnectionString(await v.All().AnyAsync() ? v.Text : null),
        },
        new("database-pooled-by-filter", BookAsync)
        {
            Context = typeof(RoutedDesk), Filter = v => v.Database.SetConnectionString(v.Databases.TextOf(v.Asked)),
        },
        new("database-changed", v => MoveAsync(v, () => v.Database.SetConnectionString(v.Databases.TextOf(v.Other))))
        {
            Context = typeof(RoutedDesk),
        },
        new("database-on-opening", v => MoveAsync(v, () => v.Tenant = null)) { Interceptor = v => new Route(v) },
        new("database-on-blocking-opening", v =>
        {
            var first = v.Book();
            v.Tenant = v.Other;
            var second = v.Book();
            v.Tenant = v.Asked;
            return Task.FromResult<object>((first, second, v.Book()));
        })
        {
            Interceptor = v => new Route(v),
        },

        // The connection keeps the string that the interceptor has given it.
        new("database-on-opening-then-dapper", async v => (await v.BookAsync(), await DapperAsync(v)))
        {
            Interceptor = v => new Route(v),
        },
        new("database-with-dapper", async v => (await DapperAsync(v), await v.BookAsync(), await DapperAsync(v)))
        {
            Context = typeof(RoutedDesk),
        },
        new("database-changed-after-dapper", async v =>
        {
            var shared = await DapperAsync(v);
            v.Database.SetConnectionString(v.Text);
            return (shared, await v.BookAsync());
        })
        {
            Refused = [(HotelRuns.Always, "Use one context for each connection string")],
        },
        new("database-set-on-the-connection", async v =>
        {
            v.Database.GetDbConnection().ConnectionString = v.Text;
            return await v.BookAsync();
        })
        {
            Refused = [(HotelRuns.Always, "SetConnectionString")],
        },
        new("database-from-factory", async v =>
        {
            await using var desk = await v.Get<IDbContextFactory<RoutedDesk>>().CreateDbContextAsync();
            desk.Database.SetConnectionString(v.Databases.TextOf(v.Other));
            return (await v.BookAsync(), await v.BookAsync(desk));
        })
        {
            Context = typeof(RoutedDesk), Refused = [(HotelRuns.Always, NameIt)],
        },
        new("database-by-connection-object", async v =>
        {
            v.Database.SetDbConnection(v.Databases.Connect(v.Text), contextOwnsConnection: true);
            return await v.BookAsync();
        }),
    ];

    private static HotelEndpoint[] BySession() =>
    [
        new("role-undone", async v => (await v.SessionAsync(), await v.BookAsync()))
        {
            Interceptor = v => new SetUpAndUndo(() => v, Tenancy.Role),
        },
        new("role-with-dapper", async v =>
        {
            await v.Database.OpenConnectionAsync();
            var booked = (await v.SessionAsync(), await DapperAsync(v));
            await v.Database.CloseConnectionAsync();
            return (booked, await v.BookAsync());
        })
        {
            // In MariaDB, the pool does not reset a role.
            Interceptor = v =>
                v.Databases.IsMySql ? new SetUpAndUndo(() => v, Tenancy.Role) : new SetUp(() => v, Tenancy.Role),
        },
        new("setting-for-one-statement", async v => await v.Database.ExecuteSqlAsync($"""
            INSERT INTO meal (day, name, free) SELECT day, {v.Asked}, free FROM room
            WHERE day = {v.Day} AND name = 'all' AND free > 0
            """))
        {
            Interceptor = v => new SetUp(() => v, Tenancy.Setting), Refused = [(HotelRuns.XaLater, UndoIt)],
        },
        new("setting-with-retries", async v => await v.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            await using var own = await v.Database.BeginTransactionAsync();
            var booked = (await v.BookAsync(), await v.BookAsync(v.Database.GetDbConnection(), own.GetDbTransaction()));
            await own.CommitAsync();
            return booked;
        }))
        {
            Interceptor = v => new SetUpAndUndo(() => v, Tenancy.Setting), Retries = true,
        },
        new("setting-by-statement", async v =>
        {
            await v.Database.OpenConnectionAsync();
            await v.Database.ExecuteSqlRawAsync(v.Choose(Tenancy.Setting));
            var booked = await v.BookAsync();
            await v.Database.CloseConnectionAsync();
            return (booked, await v.BookAsync());
        })
        {
            Refused = [(HotelRuns.Xa, UndoIt)], LikeOpenContext = HotelRuns.Alone,
        },
        new("setting-before-each-command", BookAsync)
        {
            Interceptor = v => new BeforeCommand(command =>
                command.Connection!.ExecuteAsync(v.Choose(Tenancy.Setting), transaction: command.Transaction)),
            Refused = [(HotelRuns.Xa, UndoIt)],
            LikeOpenContext = HotelRuns.Xa,
        },
        new("setting-in-a-batch-of-dapper", async v =>
        {
            var insert = $"INSERT INTO meal (day, name, free) VALUES ({v.Day}, '{v.Asked}', {await v.CountAsync()})";
            await v.Database.GetDbConnection().ExecuteAsync($"{v.Choose(Tenancy.Setting)}; {insert}");
            return await v.BookAsync();
        })
        {
            Refused = [(HotelRuns.Always, "Call Database.OpenConnection() before it")],
            LikeOpenContext = HotelRuns.Alone,
        },
        new("setting-with-counted-closings", v => MoveAsync(v, () => v.Tenant = null))
        {
            Interceptor = v => new SetUpAndCount(v), Refused = [(HotelRuns.Xa, UndoIt)],
        },
    ];

    private static HotelEndpoint[] WithSeveralContexts() =>
    [
        new("two-contexts-at-once", async v =>
            string.Join(' ', await Task.WhenAll(v.BookAsync(), v.BookAsync(v.Get<Kitchen>()))))
        {
            Context = typeof(PooledDesk), Second = typeof(Kitchen), Refused = [(HotelRuns.Continued, OneWay)],
        },
        new("one-context-reads-and-one-writes", async v =>
            await v.CountAsync(v.Get<PooledDesk>()) > 0 ? await v.BookAsync() : 0)
        {
            Second = typeof(PooledDesk),
            Refused = [(HotelRuns.Continued, OneWay), (HotelRuns.Xa, "use each row in only one call and context")],
            BlocksItself = HotelRuns.Xa,
        },
        new("second-context-not-named", BookWithMealAsync) { Refused = [(HotelRuns.Always, NameIt)] },
        new("new-context-shares-the-transaction", async v =>
        {
            await using var own = await v.Database.BeginTransactionAsync();
            var options = new DbContextOptionsBuilder<Kitchen>();
            v.Databases.Use(options, v.Database.GetDbConnection());
            await using var kitchen = new Kitchen(options.Options);
            return await BookTogetherAsync(v, kitchen, own);
        }),
        new("named-context-shares-the-transaction", async v =>
        {
            await using var own = await v.Database.BeginTransactionAsync();
            v.Get<Kitchen>().Database.SetDbConnection(v.Database.GetDbConnection());
            return await BookTogetherAsync(v, v.Get<Kitchen>(), own);
        })
        {
            Second = typeof(Kitchen),
        },
        new("new-scope-whose-failure-is-ignored", async v =>
        {
            await using var scope = v.Get<IServiceScopeFactory>().CreateAsyncScope();
            var failure = await Record.ExceptionAsync(
                () => v.BookAsync(scope.ServiceProvider.GetRequiredService<Kitchen>()));
            return (failure is null, await v.BookAsync());
        })
        {
            Refused = [(HotelRuns.Always, NameIt)],
        },
        new("audit-by-another-context", BookAsync)
        {
            Interceptor = v => new AfterSave(_ => v.BookAsync(v.Get<Kitchen>())),
            Second = typeof(Kitchen),
            LikeOpenContext = HotelRuns.Alone,
            Refused = [(HotelRuns.Continued, OneWay)],
        },
        new("dapper-on-its-own-connection", async v =>
        {
            await using var connection = v.Databases.Connect(v.Database.GetConnectionString()!);
            return (await v.BookAsync(), await v.BookAsync(connection, table: "meal"));
        })
        {
            Refused = [(HotelRuns.Always, OwnConnection)],
        },
    ];

    private static HotelEndpoint[] WithOneContext() =>
    [
        new("dapper-between-saves", async v => (await v.BookAsync(), await DapperAsync(v), await v.BookAsync()))
        {
            Target = v => v.Databases.TextOf(null)
                .Replace(HotelDatabases.ForDapper, string.Empty, StringComparison.Ordinal),
            Refused = [(HotelRuns.XaLater, OneWay), (HotelRuns.Xa, "IgnoreCommandTransaction")],
        },
        new("dapper-opens-if-closed", async v =>
        {
            var connection = v.Database.GetDbConnection();
            await (connection.State == ConnectionState.Open ? Task.CompletedTask : connection.OpenAsync());
            return (await v.BookAsync(connection), await v.BookAsync());
        }),
        new("dapper-rolled-back-with-a-save", async v =>
        {
            await using (var own = await v.Database.BeginTransactionAsync())
            {
                await v.BookAsync();
                v.Notes.Add($"{await v.BookAsync(v.Database.GetDbConnection(), own.GetDbTransaction())}");
            }

            return await DapperAsync(v);
        }),
        new("dapper-catches-a-duplicate", async v =>
        {
            var insert = $"INSERT INTO room (day, name, free) VALUES ({v.Day}, 'all', 1)";
            await Assert.ThrowsAnyAsync<DbException>(() => v.Database.GetDbConnection().ExecuteAsync(insert));
            return await v.BookAsync();
        })
        {
            Refused = [(HotelRuns.Postgres, "savepoint")],
        },
        new("history-before-a-save", BookAsync)
        {
            Interceptor = v => new BeforeSave(async db => v.Add("before", await v.CountAsync(), db)),
            LikeOpenContext = HotelRuns.Alone,
        },
        new("outbox-after-a-save", BookAsync)
        {
            Interceptor = v => new AfterSave(async db =>
            {
                if (v.Notes.Count == 0)
                {
                    v.Notes.Add("sent");
                    v.Add("event", await v.CountAsync(), db);
                    await db.SaveChangesAsync();
                }
            }),
        },
        new("events-before-a-commit", BookAsync)
        {
            Interceptor = v => new BeforeCommit(v),
            Refused = [(HotelRuns.Always, "Move its work to TransactionCommitted")],
        },
        new("retries-and-saves-while-reading", async v =>
        {
            await foreach (var offer in v.All().AsNoTracking().AsAsyncEnumerable())
            {
                v.Notes.Add($"{offer.Free - await v.BookAsync()}");
            }

            return await v.CountAsync();
        })
        {
            Retries = true,
        },
        new("retries-and-verifies", async v => await v.Database.CreateExecutionStrategy().ExecuteInTransactionAsync(
            token => v.BookAsync(token: token), token => v.All().AnyAsync(token)))
        {
            Retries = true,
        },
        new("save-cancelled-halfway", async v =>
        {
            await SaveTooLateAsync(v);
            return await v.BookAsync();
        })
        {
            Interceptor = CancelInsert,
        },
        new("save-cancelled-in-a-transaction", async v =>
        {
            await using var own = await v.Database.BeginTransactionAsync();
            await v.Database.ExecuteSqlAsync($"UPDATE meal SET free = 0 WHERE day = {v.Day} AND name = 'all'");
            await SaveTooLateAsync(v);
            await own.RollbackAsync();
            return await v.BookAsync();
        })
        {
            Interceptor = CancelInsert,
        },
        new("locked-read", async v =>
        {
            await using var own = await v.Database.BeginTransactionAsync(IsolationLevel.ReadCommitted);
            var all = await v.Db.Offers
                .FromSql($"SELECT * FROM room WHERE day = {v.Day} AND name = 'all' FOR UPDATE").ToListAsync();
            var changed = await v.All().ExecuteUpdateAsync(set => set.SetProperty(o => o.Free, all[0].Free / 2));
            await own.CommitAsync();
            return (changed, await v.CountAsync());
        })
        {
            Context = typeof(PooledDesk),
        },
        new("import-through-a-temporary-table", async v =>
        {
            await v.Database.OpenConnectionAsync();
            await v.Database.ExecuteSqlAsync($"CREATE TEMPORARY TABLE import (free int)");
            await v.Database.ExecuteSqlAsync($"INSERT INTO import VALUES ({await v.CountAsync()})");
            return await v.Database.ExecuteSqlAsync(
                $"INSERT INTO meal (day, name, free) SELECT {v.Day}, 'import', free FROM import");
        })
        {
            Refused = [(HotelRuns.Postgres, "on temporary objects"), (HotelRuns.MySql, "Temporary tables cannot")],
            CommitsInOnePhase = HotelRuns.Postgres,
            FailsCommit = HotelRuns.Postgres & HotelRuns.Continued,
        },
        new("connection-opened-in-middleware", BookAsync)
        {
            Middleware = v => v.Database.OpenConnectionAsync(),
            Refused = [(HotelRuns.Always, "skip that step in requests with a transaction")],
            LikeOpenContext = HotelRuns.Alone,
        },
    ];

    private static SetUpAndUndo Schema(HotelVisit v) => new(() => v, Tenancy.Schema);

    private static async Task<object> BookAsync(HotelVisit v) => await v.BookAsync();

    private static Task<int> DapperAsync(HotelVisit v) => v.BookAsync(v.Database.GetDbConnection());

    private static async Task<object> BookWithMealAsync(HotelVisit v) =>
        (await v.BookAsync(v.Get<Kitchen>()), await v.BookAsync(), await v.BookAsync(v.Get<Kitchen>()));

    /// <summary>Books, changes the tenant, and books again.</summary>
    private static async Task<object> MoveAsync(HotelVisit v, Action change)
    {
        var first = await v.BookAsync();
        change();
        return (first, await v.BookAsync());
    }

    private static async Task<object> BookTogetherAsync(HotelVisit v, Kitchen kitchen, IDbContextTransaction own)
    {
        await kitchen.Database.UseTransactionAsync(own.GetDbTransaction());
        var booked = (await v.BookAsync(), await v.BookAsync(kitchen));
        await own.CommitAsync();
        return booked;
    }

    /// <summary>Cancels a save when it reaches its last booking, after its first batch has run.</summary>
    private static BeforeCommand CancelInsert(HotelVisit v) => new(command =>
        command.Parameters.Cast<DbParameter>().Any(parameter => parameter.Value is "last0")
            ? v.Deadline.CancelAsync()
            : Task.CompletedTask);

    private static async Task SaveTooLateAsync(HotelVisit v)
    {
        for (var i = 0; i < HotelDatabases.BatchSize; i++)
        {
            v.Add("group", i);
        }

        v.Add("last", 0);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => v.Db.SaveChangesAsync(v.Deadline.Token));
        v.Db.ChangeTracker.Clear();
    }
}
