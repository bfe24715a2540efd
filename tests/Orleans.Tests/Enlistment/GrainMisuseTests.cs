using System.Reflection;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Failures of a transaction's calls, unusual grains and hosts, and records of later versions.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class GrainMisuseTests(GrainKeeperFixture keeper, PurseFixture fixture) : IClassFixture<PurseFixture>
{
    private readonly PurseCluster _bank = fixture.Cluster;

    [Fact]
    public async Task Failure_of_the_calls_keeps_its_type_and_says_whether_another_attempt_can_succeed()
    {
        var rejection = Activator.CreateInstance(
            typeof(OrleansMessageRejectionException),
            BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic,
            null,
            ["busy"],
            null);
        (Exception Failure, bool IsTransient, NoVoteCause Cause)[] cases =
        [
            (new TimeoutException(), true, NoVoteCause.Other),
            (new OrleansStartTransactionFailedException(new IOException()), true, NoVoteCause.Other),
            ((Exception)rejection!, true, NoVoteCause.Other),
            (new OrleansTransactionLockUpgradeException("t"), true, NoVoteCause.Conflict),
            (new OrleansBrokenTransactionLockException("t", "now"), true, NoVoteCause.Conflict),
            (new OrleansTransactionAbortedException("t", "no"), false, NoVoteCause.Other),
            (new OrleansException("no"), false, NoVoteCause.Other),
        ];

        foreach (var (failure, isTransient, cause) in cases)
        {
            var purse = _bank.NewPurse();
            await using var transaction = await _bank.AddAsync(30, [purse]);

            var thrown = await Record.ExceptionAsync(
                () => transaction.EnlistAsync(_bank.Grains, () => Task.FromException(failure)));

            Assert.Same(failure, thrown);
            Assert.Equal((isTransient, isTransient), (failure.IsTransient, failure.IsNotApplied));
            var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
            Assert.Equal((cause, 0), (aborted.Votes.Single().Cause, await purse.Read()));
        }
    }

    [Fact]
    public async Task Grain_passes_the_transaction_on_to_another_one_but_not_to_a_suppressed_call()
    {
        var (joined, separate) = (_bank.NewPurse(), _bank.NewPurse());
        var broker = _bank.Client.GetGrain<IBroker>(Guid.NewGuid());
        await using var transaction = await _bank.Keeper.Transactions.BeginAsync();

        await transaction.EnlistAsync(_bank.Grains, () => broker.Add(joined, 30));
        await transaction.EnlistAsync(_bank.Grains, () => broker.AddOutside(separate, 1));
        await transaction.DisposeAsync();

        Assert.Equal((0, 1), (await joined.Read(), await separate.Read()));
    }

    [Fact]
    public async Task Orleans_still_refuses_a_nested_access_and_one_without_a_transaction()
    {
        var broker = _bank.Client.GetGrain<IBroker>(Guid.NewGuid());
        await using var transaction = await _bank.Keeper.Transactions.BeginAsync();

        await Assert.ThrowsAsync<LockRecursionException>(() => transaction.EnlistAsync(_bank.Grains, broker.Nest));

        await Assert.ThrowsAsync<OrleansTransactionException>(broker.ReadOutside);
    }

    [Theory]
    [InlineData("later", "upgrade this silo")]
    [InlineData("0123456789abcdef0123456789abcdef 1 later", "upgrade this silo")]
    [InlineData("0123456789abcdef0123456789abcdef 1 purse,a,other,1", "has no [TransactionalState] with the name")]
    public async Task Worker_keeps_a_commit_whose_grains_it_cannot_reach_and_says_why(string xid, string reason)
    {
        await using var bank = await StartAsync(silo => silo.UseGrainKeeperTransactions());
        await using var earlier = await bank.AddAsync(30, [bank.NewPurse()]);
        await earlier.CommitOrThrowAsync();
        var (path, name) = ($"{PurseCluster.Records}/{Guid.NewGuid()}", bank.Grains.Name);
        var record = $$"""
            {"program":"p","host":"h","decision":"commit",
            "databases":[{"name":"{{name}}","id":"{{name}}","xids":["{{xid}}"]}]}
            """;

        await bank.Keeper.TryMultiAsync([TreeOperation.CreateText(path, record)]);

        await bank.LogsAsync(reason);
        Assert.Equal(record, await bank.Keeper.GetTextAsync(path));
    }

    [Fact]
    public async Task Repeated_registration_and_filters_of_any_origin_change_nothing()
    {
        Counter given = new(), created = new();
        var bank = await StartAsync(silo => silo.UseGrainKeeperTransactions().UseGrainKeeperTransactions()
            .AddActivityPropagation().Services
            .AddSingleton<IOutgoingGrainCallFilter>(given).AddSingleton<IOutgoingGrainCallFilter>(_ => created));
        await using (bank)
        {
            var (payer, payee) = (bank.NewPurse(), bank.NewPurse());

            await payer.Pay(payee, 30);

            Assert.Equal((-30, 30), (await payer.Read(), await payee.Read()));
        }

        Assert.Equal(((1, false), (1, true)), ((given.Adds, given.IsDisposed), (created.Adds, created.IsDisposed)));
    }

    [Fact]
    public async Task Silo_without_a_client_does_not_start()
    {
        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => StartAsync(silo => silo
            .UseGrainKeeperTransactions().Services.AddSingleton<IGrainKeeperClient>(_ => null!)));

        Assert.Contains("call AddGrainKeeperClient too", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void ServiceId_must_fit_into_the_records()
    {
        using var host = new HostBuilder().UseOrleansClient(client => client.UseLocalhostClustering()
            .UseGrainKeeperTransactions().UseGrainKeeperTransactions()
            .Configure<ClusterOptions>(options => options.ServiceId = new string('s', 201))).Build();

        var error = Assert.Throws<OrleansConfigurationException>(host.Services.GetRequiredService<GrainTransactions>);

        Assert.Contains("a ServiceId of at most 200 characters", error.Message, StringComparison.Ordinal);
    }

    private async Task<PurseCluster> StartAsync(Action<ISiloBuilder> configure) =>
        await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new()) { Configure = configure }
            .StartAsync();

    private sealed class Counter : IOutgoingGrainCallFilter, IDisposable
    {
        public int Adds { get; private set; }

        public bool IsDisposed { get; private set; }

        public Task Invoke(IOutgoingGrainCallContext context)
        {
            if (context.MethodName == nameof(IPurse.Add))
            {
                Adds++;
            }

            return context.Invoke();
        }

        public void Dispose() => IsDisposed = true;
    }
}

public interface IBroker : IGrainWithGuidKey
{
    [Transaction(TransactionOption.Join)]
    Task Add(IPurse purse, int amount);

    [Transaction(TransactionOption.Suppress)]
    Task AddOutside(IPurse purse, int amount);

    /// <summary>Reads its state inside of an update.</summary>
    [Transaction(TransactionOption.Join)]
    Task Nest();

    Task ReadOutside();
}

public sealed class BrokerGrain([TransactionalState("fees")] ITransactionalState<Coins> fees) : Grain, IBroker
{
    public Task Add(IPurse purse, int amount) => purse.Add(amount);

    public Task AddOutside(IPurse purse, int amount) => purse.Add(amount);

    public async Task Nest()
    {
        Task inner = Task.CompletedTask;
        await fees.PerformUpdate(_ => (inner = ReadOutside()).IsCompleted);
        await inner;
    }

    public Task ReadOutside() => fees.PerformRead(c => c.Value);
}
