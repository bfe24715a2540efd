using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests programs that die or are suspended during a transaction over two databases. Two instances of the recovery worker finish the transaction.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class DeadProgramTests(ShopDatabases shop, ShopWorkers workers, ITestOutputHelper output) : IClassFixture<ShopWorkers>
{
    // The number of programs that run concurrently. Together they take little longer than one, because each case mostly waits for a session to expire.
    private const int AtOnce = 14;

    private const string SessionVariable = "GRAINKEEPER_SESSION_SECONDS";

    /// <summary>The maximum time in seconds from the end of a program's session until its database locks are released. Checked only in a long run.</summary>
    private const int MaxDelay = 5;

    /// <summary>In a long run, how many programs are killed between the preparation and the decision, and how many between the decision and the first commit.</summary>
    private const int Kills = 70;

    private static readonly int SessionSeconds = int.TryParse(Environment.GetEnvironmentVariable(SessionVariable), CultureInfo.InvariantCulture, out var seconds) ? seconds : 4;

    /// <summary>The cases to run. In a regular check two programs are killed, and one is suspended.</summary>
    private static readonly (string Way, string Step, bool IsSuspended)[] _cases = TestDepth.IsLong
        ?
        [
            .. from way in ShopProgram.Ways from step in ShopProgram.Steps from isSuspended in new[] { false, true } select (way, step, isSuspended),
            .. from _ in Enumerable.Range(0, Kills) from step in new[] { "prepared 2", ShopProgram.Decided } select ("enlisted", step, false),
        ]
        :
        [
            ("scope with EF Core", "prepared 2", false), ("enlisted", ShopProgram.Decided, true),
            (ShopProgram.Mixed, "committed 1", false),
        ];

    /// <summary>A long run also kills 100 programs with MariaDB before the decision, and 100 after it.</summary>
    public static TheoryData<string> Groups => new(TestDepth.Of<string[]>(["all"], ["all", "undecided", "decided"]));

    /// <summary>The variable GRAINKEEPER_SESSION_SECONDS sets the timeout of the programs' sessions.</summary>
    [Theory]
    [MemberData(nameof(Groups))]
    public async Task Databases_agree_after_programs_have_died_or_were_suspended(string group)
    {
        var delays = new List<double>();
        foreach (var cases in (group == "all" ? _cases : MixedCases(group == "decided")).Chunk(AtOnce))
        {
            var programs = cases.Select(c => (c.Way, c.Step, c.IsSuspended, Order: shop.NextOrder())).Select(c => (Case: c, Process: ShopProgram.Start(c.Way, c.Step, c.Order, workers.Server, shop, SessionSeconds))).ToArray();
            try
            {
                await Task.WhenAll(programs.Select(p => p.Process.WaitForLineAsync(l => l == "at " + p.Case.Step, TimeSpan.FromMinutes(2))));
                var locks = await Task.WhenAll(programs.Select(p => WatchLocksAsync(p.Case.Order, p.Process.Id)));
                foreach (var (@case, process) in programs)
                {
                    process.Signal(@case.IsSuspended ? Signals.Stop : Signals.Kill);
                }

                delays.AddRange(await Task.WhenAll(locks));
                await WaitUntilFinishedAsync();
                foreach (var (@case, _) in programs)
                {
                    await AssertAgreementAsync(@case.Way, @case.Step, @case.Order);
                }

                foreach (var (@case, process) in programs.Where(p => p.Case.IsSuspended))
                {
                    process.Signal(Signals.Continue);
                    await process.WriteLineAsync("continue");
                    await process.WaitForExitAsync(TimeSpan.FromSeconds(60));
                    Assert.True(process.Lines.Contains("outcome " + (IsCommitted(@case.Step) ? "Committed" : "Aborted")), $"{@case}: {process.Output}");
                    await AssertAgreementAsync(@case.Way, @case.Step, @case.Order);
                }

                await WaitUntilFinishedAsync();
            }
            finally
            {
                Array.ForEach(programs, p => p.Process.Dispose());
            }
        }

        delays.Sort();
        output.WriteLine($"{delays.Count} programs, sessions of {SessionSeconds} s: locks ended {delays[delays.Count / 2]:0.0} s (median), at most {delays[^1]:0.0} s after the end of the session");
        Assert.True(!TestDepth.IsLong || delays[^1] <= MaxDelay, $"locks remained for {delays[^1]:0.0} s after the end of the session");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Databases_commit_with_several_trees_or_not_at_all(bool isCommitted)
    {
        var order = shop.NextOrder();
        await using var transaction = await workers.Client.Transactions.BeginAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(stock);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
        var outcome = await transaction.Tree("other", new TreeOperation.Create($"/{order}", default))
            .Tree("root", isCommitted
                ? new TreeOperation.Create($"/{order}", default)
                : new TreeOperation.Check("/missing", 1))
            .TryCommitAsync();
        Assert.Equal(isCommitted, outcome is TransactionOutcome.Committed);
        Assert.Equal(!isCommitted, outcome is TransactionOutcome.Aborted);
        Assert.Equal((isCommitted, isCommitted), await shop.FindAsync(order));
        Assert.Equal(isCommitted, await workers.Client.ExistsAsync($"/{order}") is not null);
        await Eventually.Is(async () => await workers.Client.EnlistedTransactions.ListAsync().AllAsync(t => t.Record.Transaction != transaction.Id), "the deletion of the record");
    }

    private static (string Way, string Step, bool IsSuspended)[] MixedCases(bool isDecided)
    {
        var steps = Array.FindAll(ShopProgram.Steps, s => IsCommitted(s) == isDecided);
        return
        [
            .. steps.Select(s => (ShopProgram.Mixed, s, true)),
            .. Enumerable.Range(0, 100).Select(i => (ShopProgram.Mixed, steps[i % steps.Length], false)),
        ];
    }

    private static bool IsCommitted(string step) => Array.IndexOf(ShopProgram.Steps, step) >= Array.IndexOf(ShopProgram.Steps, ShopProgram.Decided);

    private async Task AssertAgreementAsync(string way, string step, int order) => Assert.Equal((way, step, IsCommitted(step), IsCommitted(step)), (way, step, (await shop.FindAsync(order)).Ordered, (await shop.FindAsync(order)).Taken));

    /// <summary>Starts to measure how long a program's locks outlast its session. The program must still be running.</summary>
    /// <returns>A task with the seconds from the end of the session until the program's last prepared transaction was finished; 0 if that happened earlier.</returns>
    private async Task<Task<double>> WatchLocksAsync(int order, int process)
    {
        // The record of a transaction that has finished may have been deleted.
        if ((await workers.Client.EnlistedTransactions.ListAsync().FirstOrDefaultAsync(t => t.Record.Process == process))?.Id is not { } id)
        {
            return Task.FromResult(0.0);
        }

        var end = new TaskCompletionSource<long>(TaskCreationOptions.RunContinuationsAsynchronously);
        Assert.NotNull(await workers.Client.ExistsAsync(ShopProgram.NodeOf(order), _ => end.TrySetResult(Stopwatch.GetTimestamp())));
        return MeasureAsync();

        async Task<double> MeasureAsync()
        {
            var ended = await end.Task.WaitAsync(TimeSpan.FromSeconds(SessionSeconds + 60));
            while (await shop.CountPreparedAsync(id) > 0)
            {
                Assert.True(Stopwatch.GetElapsedTime(ended) < TimeSpan.FromSeconds(60), $"the locks of {id} remain");
                await Task.Delay(50);
            }

            return Stopwatch.GetElapsedTime(ended).TotalSeconds;
        }
    }

    private async Task WaitUntilFinishedAsync()
    {
        var store = workers.Client.EnlistedTransactions;
        await Eventually.Is(async () => await store.ListAsync().AllAsync(t => t.State != EnlistedTransactionState.Open), "the end of the sessions");
        await Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the worker to finish the prepared transactions");
        await Eventually.Is(async () => await store.ListAsync().AllAsync(t => t.IsFinished), "the worker to update the records");
    }
}

/// <summary>A server with two trees, and two instances of a program that runs the recovery worker.</summary>
public sealed class ShopWorkers(ShopDatabases shop) : IAsyncLifetime
{
    private readonly List<IHost> _workers = [];

    internal TestSilo Server { get; private set; } = null!;

    internal GrainKeeperClient Client => _workers[0].Services.GetRequiredService<GrainKeeperClient>();

    public async Task InitializeAsync()
    {
        Server = await TestSilo.StartNewAsync(
            change: c => c with { Replica = c.Replica with { TickTime = 500, MaxSessionTimeout = 40_000 } });
        await using (var administrator = await GrainKeeperClient.ConnectAsync(Server.ClientOptions with { Credentials = [ClientCredentials.Parse(TestSilo.Administrator)] }))
        {
            await new TreeDirectory(administrator).CreateAsync("other");
        }

        for (var i = 0; i < 2; i++)
        {
            var builder = Host.CreateEmptyApplicationBuilder(null);
            builder.Services.AddGrainKeeperClient(o => (o.Servers, o.ClusterId) = ($"localhost:{Server.GatewayPort}", TestSilo.Cluster));
            builder.Services.AddGrainKeeperTransactions(
                o => o.Recover(shop.Orders, shop.Stock).Recover(shop.MySql.Stock, shop.MySql.Depot));
            _workers.Add(builder.Build());
            await _workers[i].StartAsync();
        }
    }

    public async Task DisposeAsync()
    {
        foreach (var worker in _workers)
        {
            await worker.StopAsync();
            await ((IAsyncDisposable)worker).DisposeAsync();
        }

        await Server.DisposeAsync();
    }
}

/// <summary>Shares one PostgreSQL server.</summary>
[CollectionDefinition(nameof(ShopDatabases))]
public sealed class ShopDatabasesCollection : ICollectionFixture<ShopDatabases>;
