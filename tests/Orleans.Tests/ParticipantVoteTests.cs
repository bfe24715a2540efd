using System.Collections.Concurrent;
using System.Text.Json.Serialization;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests what the votes of typed grains promise, and what their callers learn.</summary>
[Trait("Tier", "Full")]
public sealed class ParticipantVoteTests(TillSilo silo) : IClassFixture<TillSilo>
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public async Task Transactions_over_the_same_grains_and_node_all_commit(CommitProtocol protocol)
    {
        await silo.Client.CreateAsync($"/{protocol}", new byte[1]);
        string[] keys = [$"{protocol}1", $"{protocol}2", $"{protocol}{new string('3', 2_000)}"];
        await Task.WhenAll(Enumerable.Range(0, 9).Select(async i =>
            await (await silo.Client.Transactions.BeginAsync(new() { Protocol = protocol }))
                .Grain(keys[i % 3], new Sale(1)).Grain(keys[(i + 1) % 3], new Sale(10))
                .Tree("root", TreeOperation.SetText($"/{protocol}", "sold")).CommitOrThrowAsync()));

        Assert.All(await Task.WhenAll(keys.Select(TotalAsync)), total => Assert.Equal(33, total));
    }

    [Theory]
    [InlineData("changed", 1)]
    [InlineData(TillGrain.OfVersion6, 2)]
    public async Task Next_activation_runs_Apply_only_for_a_vote_without_a_state(string key, int runs)
    {
        silo.Storage.Fail(GrainId.Create("till", key), write: 2, isStored: false);
        Assert.IsType<TransactionOutcome.Committed>(await SellAsync(key, new Sale(30)));
        Assert.Equal((30, runs), (await TotalAsync(key), silo.Runs[key]));
    }

    [Fact]
    public async Task Key_that_the_storage_rejects_gets_a_No()
    {
        silo.Storage.Fail(GrainId.Create("till", "rejected"), write: 1, isStored: false);
        Assert.Contains("could not change its state", (await NoAsync("rejected", 30)).Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Values_that_a_serializer_loses_are_refused()
    {
        var state = await NoAsync(TillGrain.Lossy, 30);
        var operation = await Assert.ThrowsAsync<ArgumentException>(
            () => SellAsync("a", new(1) { Tip = new Cash(1) }));

        Assert.Contains("Till.Tip.coins is read back with another value", state.Reason, StringComparison.Ordinal);
        Assert.Contains("Sale.Tip is Cash, but is read back as Tip", operation.Message, StringComparison.Ordinal);
        Assert.Equal(0, await TotalAsync(TillGrain.Lossy));
        Assert.IsType<TransactionOutcome.Committed>(await SellAsync("a", new(1) { Remark = "is not sent" }));
    }

    [Fact]
    public async Task Refusal_exception_and_conflict_have_their_causes()
    {
        var (refusal, failure) = (await NoAsync("causes", -1), await NoAsync("causes", 0));
        var holder = (await silo.Client.Transactions.BeginAsync())
            .Grain("causes", new Sale(1)).Grain(TillGrain.Slow, new Sale(1)).CommitOrThrowAsync();
        await Eventually.Is(() => silo.Runs["causes"] == 3, "the lock");
        var conflict = await NoAsync("causes", 1, TimeSpan.FromMilliseconds(1));
        silo.MayActivate.SetResult();
        await holder;

        Assert.Equal(
            (NoVoteCause.Refusal, NoVoteCause.Other, NoVoteCause.Conflict),
            (refusal.Cause, failure.Cause, conflict.Cause));
        Assert.Single(silo.Log.Collector.GetSnapshot(), entry => entry.Exception is ArgumentOutOfRangeException);
        Assert.Equal((false, true), (IsTransient(refusal), IsTransient(conflict)));

        static bool IsTransient(TransactionNo vote) => new CommitAbortedException(new("id", [vote], "")).IsTransient;
    }

    [Fact]
    public async Task Silo_without_a_server_does_not_start()
    {
        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(async () =>
        {
            var (builder, ports) = (Host.CreateEmptyApplicationBuilder(null), LoopbackPorts.Take(2));
            builder.UseOrleans(s => s.UseLocalhostClustering(ports[0], ports[1]).AddParticipantGrain<TillGrain>());
            using var host = builder.Build();
            await host.StartAsync();
        });
        Assert.Contains("call AddGrainKeeperServer()", error.Message, StringComparison.Ordinal);
    }

    private async Task<int> TotalAsync(string key) =>
        (await silo.Grains.GetGrain<IParticipantGrain<Till>>(key).ReadAsync()).Total;

    private async Task<TransactionOutcome> SellAsync(string key, Sale sale, TimeSpan? lockWait = null) =>
        await (await silo.Client.Transactions.BeginAsync(new() { WaitForParticipants = true, LockWait = lockWait }))
            .Grain(key, sale).TryCommitAsync();

    private async Task<TransactionNo> NoAsync(string key, int amount, TimeSpan? lockWait = null) =>
        Assert.Single(Assert.IsType<TransactionOutcome.Aborted>(await SellAsync(key, new(amount), lockWait)).Votes);
}

/// <summary>A silo that is its own server, with a storage that fails selected writes.</summary>
public sealed class TillSilo : IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly WebApplication _host;

    public TillSilo() => _host = ParticipantSilo.Build(_directory, silo => silo
        .AddGrainKeeperGrainStorage("nodes").AddParticipantGrain<TillGrain>(["world:anyone"], "tills")
        .Services.AddSingleton(this).AddSingleton<ILoggerProvider>(Log).AddKeyedSingleton<IGrainStorage>(
            "tills", (services, _) => new FailingStorage(services.GetRequiredKeyedService<IGrainStorage>("nodes"))));

    public FakeLoggerProvider Log { get; } = new();

    /// <summary>The number of calls of Apply, by key.</summary>
    public ConcurrentDictionary<string, int> Runs { get; } = new();

    public TaskCompletionSource MayActivate { get; } = new();

    public IGrainKeeperClient Client => _host.Services.GetRequiredService<IGrainKeeperClient>();

    public IGrainFactory Grains => _host.Services.GetRequiredService<IGrainFactory>();

    internal FailingStorage Storage => (FailingStorage)_host.Services.GetRequiredKeyedService<IGrainStorage>("tills");

    public Task InitializeAsync() => _host.StartAsync();

    public async Task DisposeAsync()
    {
        await _host.StopAsync();
        await _host.DisposeAsync();
    }

    public void Dispose() => _directory.Dispose();
}

[GenerateSerializer]
public sealed class Till
{
    [Id(0)]
    public int Total { get; set; }

    [Id(1)]
    public Tip? Tip { get; set; }

    [Id(2)]
    public string Owner { get => field ?? "unknown"; set; }

    /// <summary>Its decoded copy has another order.</summary>
    [Id(3)]
    public ConcurrentDictionary<Article, int> Sold { get; } = new();
}

[GenerateSerializer]
public class Tip;

[GenerateSerializer]
public sealed class Cash(int coins) : Tip
{
    [Id(0)]
    public int Notes { get; set; }

    public int Count() => coins;
}

[GenerateSerializer]
public sealed record Article(int Number);

public sealed record Sale(int Amount)
{
    public Tip? Tip { get; init; }

    public string Buyer { get => field ?? "unknown"; init; }

    public object Tag { get; init; } = 1;

    [JsonIgnore]
    public string? Remark { get; init; }
}

public sealed class TillGrain(TillSilo silo) : ParticipantGrain<Till, Sale>, IIncomingGrainCallFilter
{
    public const string Lossy = "lossy";
    public const string Slow = "slow";

    /// <summary>The votes of this grain have only the operation, as in version 0.6.0.</summary>
    public const string OfVersion6 = "earlier";

    private string Key => this.GetPrimaryKeyString();

    public override Task OnActivateAsync(CancellationToken cancellationToken) =>
        Key == Slow ? silo.MayActivate.Task : Task.CompletedTask;

    public async Task Invoke(IIncomingGrainCallContext context)
    {
        await context.Invoke();
        if (Key == OfVersion6 && context.Result is ParticipantAnswer answer)
        {
            context.Result = answer with { Undo = [] };
        }
    }

    protected override OperationVote Apply(Till state, Sale operation)
    {
        silo.Runs.AddOrUpdate(Key, 1, (_, runs) => runs + 1);
        ArgumentOutOfRangeException.ThrowIfZero(operation.Amount);
        state.Tip = Key == Lossy ? new Cash(1) : null;
        Enumerable.Range(0, 200).ToList().ForEach(i => state.Sold[new(i * i)] = i);
        return (state.Total += operation.Amount) >= 0 ? OperationVote.Yes : OperationVote.No("the till is empty");
    }
}
