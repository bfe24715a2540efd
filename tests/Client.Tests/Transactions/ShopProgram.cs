using System.Globalization;
using System.Transactions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;
using Microsoft.EntityFrameworkCore;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// A program that orders one item, and pauses at a given step. Tests start it as a separate process, so that they can
/// kill or suspend it at that step. The node <see cref="NodeOf"/> exists as long as the program's session does.
/// </summary>
internal static class ShopProgram
{
    /// <summary>The steps of an order, in sequence. From <see cref="Decided"/> on, the order is committed.</summary>
    public static readonly string[] Steps = ["begun", "worked", "prepared 1", "prepared 2", Decided, "committed 1", "committed 2"];

    public const string Decided = "decided";

    /// <summary>How the program uses its connections.</summary>
    public static readonly string[] Ways = ["enlisted", "enlisted by EF Core", "scope", "scope with EF Core"];

    /// <summary>The way of a program whose stock is in MariaDB.</summary>
    public const string Mixed = "enlisted with MariaDB";

    /// <summary>Starts the program.</summary>
    public static ChildProcess Start(string way, string step, int order, TestSilo server, ShopDatabases shop, int sessionSeconds) => ChildProcess.Start(
        "dotnet",
        [
            typeof(ShopProgram).Assembly.Location, way, step, order.ToString(CultureInfo.InvariantCulture), server.GatewayPort.ToString(CultureInfo.InvariantCulture), shop.Orders.ConnectionString, shop.Stock.ConnectionString,
            sessionSeconds.ToString(CultureInfo.InvariantCulture), shop.MySql.TextOf("stock"),
        ]);

    public static string NodeOf(int order) => string.Create(CultureInfo.InvariantCulture, $"/shop-{order}");

    public static async Task Main(string[] args)
    {
        if (args[0] == nameof(CounterProgram))
        {
            await CounterProgram.RunAsync(args[1..]);
            return;
        }

        if (args[0] == nameof(Guard.GuardFaultTests))
        {
            await Guard.GuardFaultTests.RunAsync(args[1], args[2]);
            return;
        }

        if (args is [nameof(OrderLoadProgram), var servers, var callers, var password, .. var databases])
        {
            await OrderLoadProgram.RunAsync(
                servers, int.Parse(callers, CultureInfo.InvariantCulture), password, databases);
            return;
        }

        if (args[0] == nameof(BusyProgramTests))
        {
            BusyProgramTests.Run(args[1], args[2]);
            return;
        }

        var (way, wanted, order) = (args[0], args[1], int.Parse(args[2], CultureInfo.InvariantCulture));
        await using var client = await GrainKeeperClient.ConnectAsync(
            new GrainKeeperClientOptions { Servers = ConnectString.Parse("localhost:" + args[3]), ClusterId = TestSilo.Cluster, SessionTimeout = TimeSpan.FromSeconds(int.Parse(args[6], CultureInfo.InvariantCulture)) });
        await client.CreateAsync(NodeOf(order), mode: CreateMode.Ephemeral);
        if (way == Mixed)
        {
            System.Console.WriteLine($"outcome {await OrderFromMySqlAsync()}");
            return;
        }

        await using var context = new OrderContext(args[4]);
        await using var stock = new NpgsqlConnection(args[5]);
        var orders = (NpgsqlConnection)context.Database.GetDbConnection();
        var outcome = way.StartsWith("scope", StringComparison.Ordinal) ? await OrderInScopeAsync() : await OrderAsync();
        System.Console.WriteLine($"outcome {outcome}");

        async Task<string> OrderAsync()
        {
            await using var transaction = await client.Transactions.BeginAsync();
            await orders.OpenAsync();
            await stock.OpenAsync();
            var local = await orders.BeginTransactionAsync();
            var first = new PausingResource(await NpgsqlResource.BeginAsync(orders, local, default), 1, null, Pause);
            transaction.Enlist(first).Enlist(new PausingResource(
                await NpgsqlResource.BeginAsync(stock, await stock.BeginTransactionAsync(), default), 2, first, Pause));
            await context.Database.UseTransactionAsync(local);
            Pause("begun");
            await WorkAsync();
            return (await transaction.TryCommitAsync()).GetType().Name;
        }

        async Task<string> OrderFromMySqlAsync()
        {
            await using var postgres = new NpgsqlConnection(args[4]);
            await using var mysql = new MySqlConnection(args[7]);
            await using var transaction = await client.Transactions.BeginAsync();
            await Task.WhenAll(postgres.OpenAsync(), mysql.OpenAsync());
            var local = await postgres.BeginTransactionAsync();
            var first = new PausingResource(await NpgsqlResource.BeginAsync(postgres, local, default), 1, null, Pause);
            var second = new MySqlResource(mysql, new(args[7]), await XaDatabase.ReadAsync(mysql, default));
            var branch = await transaction.Enlist(first)
                .EnlistNamedAsync(new PausingResource(second, 2, first, Pause), default);
            await second.BeginAsync(branch, null, default);
            Pause("begun");
            await ShopDatabases.RunAsync(postgres, $"INSERT INTO orders VALUES ({order})");
            await XaCommands.RunAsync(mysql, $"INSERT INTO taken VALUES ({order})", default);
            Pause("worked");
            return (await transaction.TryCommitAsync()).GetType().Name;
        }

        async Task<string> OrderInScopeAsync()
        {
            try
            {
                using var scope = new TransactionScope(
                    TransactionScopeOption.Required, new TransactionOptions { IsolationLevel = IsolationLevel.ReadCommitted, Timeout = TimeSpan.FromMinutes(5) }, TransactionScopeAsyncFlowOption.Enabled);
                await client.Transactions.EnlistScopeAsync([orders, stock]);
                PauseWhen(null, Decided);
                await orders.OpenAsync();
                PauseWhen("prepared 1", "committed 1");
                await stock.OpenAsync();
                PauseWhen("prepared 2", "committed 2");
                Pause("begun");
                await WorkAsync();
                scope.Complete();
            }
            catch (TransactionAbortedException)
            {
                return nameof(TransactionOutcome.Aborted);
            }

            return nameof(TransactionOutcome.Committed);
        }

        async Task WorkAsync()
        {
            if (way.EndsWith("EF Core", StringComparison.Ordinal))
            {
                context.Add(new Order { Id = order });
                await context.SaveChangesAsync();
            }
            else
            {
                await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
            }

            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
            Pause("worked");
        }

        void Pause(string? step)
        {
            if (step == wanted)
            {
                System.Console.WriteLine("at " + step);
                System.Console.ReadLine();
            }
        }

        void PauseWhen(string? prepared, string committed) => Transaction.Current!.EnlistVolatile(new PausingEnlistment(() => Pause(prepared), () => Pause(committed)), EnlistmentOptions.None);
    }

    /// <summary>Pauses between the steps of a connection. The second connection waits for the first one.</summary>
    internal sealed class PausingResource(
        ITransactionResource connection, int number, PausingResource? before, Action<string> pause)
        : ITransactionResource
    {
        private readonly TaskCompletionSource _prepared = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly TaskCompletionSource _committed = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public string Name => connection.Name;

        public string DatabaseId => connection.DatabaseId;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await (before?._prepared.Task ?? Task.CompletedTask);
            var xid = await connection.PrepareAsync(branch, cancellationToken);
            await Task.Run(() => pause($"prepared {number}"), cancellationToken);
            _prepared.SetResult();
            return xid;
        }

        public async Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            await (before?._committed.Task ?? Task.Run(() => pause(Decided), cancellationToken));
            await connection.CommitAsync(branch, cancellationToken);
            await Task.Run(() => pause($"committed {number}"), cancellationToken);
            _committed.SetResult();
        }

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => connection.RollbackAsync(branch, cancellationToken);
    }

    /// <summary>Pauses between the connections of a scope, which .NET prepares and commits in the order of their opening.</summary>
    private sealed class PausingEnlistment(Action prepared, Action committed) : IEnlistmentNotification
    {
        public void Prepare(PreparingEnlistment preparingEnlistment)
        {
            prepared();
            preparingEnlistment.Prepared();
        }

        public void Commit(Enlistment enlistment)
        {
            committed();
            enlistment.Done();
        }

        public void Rollback(Enlistment enlistment) => enlistment.Done();

        public void InDoubt(Enlistment enlistment) => enlistment.Done();
    }
}
