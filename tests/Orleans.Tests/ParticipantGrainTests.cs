using System.Text.Json.Serialization;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Hosting;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Orleans.Core.Internal;
using Orleans.GrainDirectory;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests participant grains whose states are in their silo's own server.</summary>
[Trait("Tier", "Full")]
public sealed class ParticipantGrainTests(ParticipantSilo silo) : IClassFixture<ParticipantSilo>
{
    private ITransactions Transactions => silo.Services.GetRequiredService<IGrainKeeperClient>().Transactions;

    private IGrainFactory Grains => silo.Services.GetRequiredService<IGrainFactory>();

    [Fact]
    public async Task Any_string_is_the_key_of_its_own_grain()
    {
        string[] keys = ["a", "A", "_a", "a.b", "a/b ä\0\n\"😀", " ", "", new('k', 64), new('k', 65), new('k', 20_000)];
        foreach (var (index, key) in keys.Index())
        {
            await CommitAsync(t => t.Grain(key, new Append(index + 1)));
            await AbortAsync(t => t.Grain(key, new Append(1)).Grain("empty", new Erase(1)));
        }

        var lengths = await Task.WhenAll(keys.Select(async key =>
            (await Grains.GetGrain<IParticipantGrain<Diary>>(DiaryGrain.IdOf(key)).ReadAsync()).Text.Length));
        Assert.Equal(Enumerable.Range(1, keys.Length), lengths);
    }

    [Fact]
    public async Task Concurrent_transactions_and_one_with_an_old_id_are_applied_once()
    {
        var oldest = await Transactions.BeginAsync();
        for (var round = 1; round <= 4; round++)
        {
            await Task.WhenAll(Enumerable.Range(0, 16).Select(_ => CommitAsync(t => t.Grain("busy", new Append(1)))));
            Assert.Equal(16 * round, await LengthAsync("busy"));
        }

        Assert.IsType<TransactionOutcome.Committed>(await oldest.Grain("busy", new Erase(4)).TryCommitAsync());
        Assert.Equal(60, await LengthAsync("busy"));
    }

    [Fact]
    public async Task Deactivation_of_a_busy_grain_lets_no_transaction_wait_until_its_limit()
    {
        var grain = Grains.GetGrain<IParticipantGrain<Diary>>("leaving").Cast<IGrainManagementExtension>();
        var outcomes = new List<TransactionOutcome>();
        for (var round = 0; round < 100 && outcomes.All(o => o is TransactionOutcome.Committed); round++)
        {
            var running = Enumerable.Range(0, 16).Select(async _ =>
                await (await Transactions.BeginAsync()).Grain("leaving", new Append(1)).TryCommitAsync()).ToList();
            await Task.WhenAny(running);
            await grain.DeactivateOnIdle();
            outcomes.AddRange(await Task.WhenAll(running));
            Assert.Equal(outcomes.Count(o => o is TransactionOutcome.Committed), await LengthAsync("leaving"));
        }

        Assert.All(
            outcomes.Where(o => o is not TransactionOutcome.Committed),
            o => Assert.Contains("try again", o.ToString(), StringComparison.Ordinal));
        Assert.Contains(outcomes, o => o is TransactionOutcome.Aborted);
    }

    [Fact]
    public async Task First_transaction_after_a_deactivation_commits()
    {
        var grain = Grains.GetGrain<IUntypedDiaryGrain>("idle");
        for (var i = 1; i <= 3; i++)
        {
            await CommitAsync(t => t.Grain("untyped", "idle", new byte[1]));
            await Eventually.Is(async () => await grain.ReadAndDeactivate() == i, "the commit");
        }
    }

    [Fact]
    public async Task Members_with_initializers_keep_their_committed_values_in_the_next_activation()
    {
        var grain = Grains.GetGrain<IParticipantGrain<Diary>>("zero");
        await CommitAsync(t => t.Grain("zero", new Append(1)));
        await grain.ReadAsync();
        await grain.Cast<IGrainManagementExtension>().DeactivateOnIdle();

        var state = await grain.ReadAsync();
        Assert.Equal(("x", 0, "first"), (state.Text, state.FreePages, Assert.Single(state.Titles)));
    }

    [Fact]
    public async Task Operation_that_throws_or_is_malformed_changes_nothing()
    {
        var thrown = await AbortAsync(t => t.Grain("wrong", new Append(-1)));
        var malformed = await AbortAsync(t => t.Grain("diary", "wrong", """{"$type":"append"}"""u8.ToArray()));
        var keyless = await AbortAsync(t => t.Grain("diary", "_wrong", "{}"u8.ToArray()));

        Assert.Equal(
            ["ArgumentOutOfRangeException", "JsonException", "FormatException"],
            new[] { thrown, malformed, keyless }.Select(reason => reason.Split(':')[0]));
        Assert.Equal(0, await LengthAsync("wrong"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task State_that_would_outgrow_its_node_gets_a_No(bool isTyped)
    {
        await CommitAsync(t => Add(t, 300_000));
        Assert.Contains("stores at most", await AbortAsync(t => Add(t, 300_000)), StringComparison.Ordinal);
        await CommitAsync(t => Add(t, 1));

        TransactionBuilder Add(TransactionBuilder transaction, int length) => isTyped
            ? transaction.Grain("large", new Append(length))
            : transaction.Grain("untyped", UntypedDiaryGrain.WithTrial, new byte[length]);
    }

    [Fact]
    public async Task Commit_that_cannot_be_applied_is_listed_and_measured_until_its_cause_is_repaired()
    {
        silo.IsBroken = true;
        var transaction = (await Transactions.BeginAsync(new() { WaitForParticipants = false }))
            .Grain("untyped", "broken", new byte[3]);
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());

        await Eventually.Is(async () => await StateAsync() == "Failing", "the listed failure");
        Assert.Equal("1", await MeasureAsync());
        Assert.Contains("IOException: no ink", await ShowAsync($"{transaction.Ticket}"), StringComparison.Ordinal);
        Assert.DoesNotContain("no ink", await ShowAsync(transaction.Id), StringComparison.Ordinal);

        silo.IsBroken = false;
        await Eventually.Is(async () => await StateAsync() == "Committed", "the commit");
        await Eventually.Is(async () => await MeasureAsync() == "0", "the end of the alarm");
        Assert.Equal(3, await Grains.GetGrain<IUntypedDiaryGrain>("broken").ReadAndDeactivate());

        async Task<string> StateAsync() => (await Transactions.ListAsync()).Transactions
            .SelectMany(t => t.Parties).Single(p => p.Party == "untyped.broken").State;
        async Task<string> ShowAsync(string id) => string.Join('\n', (await Transactions.ShowAsync(id)).Lines);
        async Task<string> MeasureAsync()
        {
            using var http = new HttpClient(new HttpClientHandler { UseProxy = false });
            var lines = (await http.GetStringAsync(silo.Metrics)).Split('\n');
            return lines.Single(l => l.StartsWith("grainkeeper_tree_participants_failing{", StringComparison.Ordinal))
                .Split("} ")[1].Split(' ')[0];
        }
    }

    [Fact]
    public async Task Silo_without_the_grains_storage_does_not_start()
    {
        using var directory = new TemporaryDirectory();
        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(async () =>
        {
            using var host = ParticipantSilo.Build(directory, s => s.AddParticipantGrain<DiaryGrain>(storage: "vault"));
            await host.StartAsync();
        });
        Assert.StartsWith("DiaryGrain needs the grain storage 'vault'", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Read_during_the_activation_fails_at_once_instead_of_blocking_a_later_commit()
    {
        var error = await Assert.ThrowsAnyAsync<Exception>(() => LengthAsync("eager"));
        Assert.Contains("does not deliver during OnActivateAsync", error.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Operation_that_loses_values_or_has_no_valid_kind_is_refused_by_the_client()
    {
        var transaction = await Transactions.BeginAsync();
        var lossy = Assert.Throws<ArgumentException>(() => transaction.Grain("a", new Lossy { Amounts = { 30 } }));
        var unnamed = Assert.Throws<ArgumentException>(() => transaction.Grain("a", new List<int>()));

        Assert.StartsWith("Lossy loses values in JSON", lossy.Message, StringComparison.Ordinal);
        Assert.Contains("[ParticipantKind]", unnamed.Message, StringComparison.Ordinal);
    }

    private async Task<int> LengthAsync(string key) =>
        (await Grains.GetGrain<IParticipantGrain<Diary>>(key).ReadAsync()).Text.Length;

    private async Task CommitAsync(Func<TransactionBuilder, TransactionBuilder> add)
    {
        var outcome = await add(await Transactions.BeginAsync()).TryCommitAsync();
        if (outcome is not TransactionOutcome.Committed)
        {
            // The timelines of the waiter and the holder distinguish a stall from a slow queue.
            var ids = outcome.ToString().Split(' ', ',').Where(w => w.StartsWith("root:", StringComparison.Ordinal));
            var timelines = await Task.WhenAll(ids.Distinct().Select(id => Transactions.ShowAsync(id)));
            Assert.Fail($"{outcome}\n{string.Join('\n', timelines.SelectMany(t => t.Lines))}");
        }
    }

    private async Task<string> AbortAsync(Func<TransactionBuilder, TransactionBuilder> add) => Assert.Single(
        Assert.IsType<TransactionOutcome.Aborted>(await add(await Transactions.BeginAsync()).TryCommitAsync()).Votes)
        .Reason;
}

/// <summary>A silo that is its own server, with a storage that enforces single activations.</summary>
public sealed class ParticipantSilo : IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly WebApplication _host;

    public ParticipantSilo() => _host = Build(_directory, silo => silo
        .AddGrainKeeperGrainDirectory()
        .AddGrainKeeperGrainStorageAsDefault(o => o.EnforceSingleActivation = true)
        .AddParticipantGrain<DiaryGrain>(allow: ["world:anyone"])
        .AddTransactionParticipant<IUntypedDiaryGrain>("untyped", allow: "world:anyone")
        .Services.AddSingleton(this));

    public IServiceProvider Services => _host.Services;

    public GrainKeeperClientOptions Administrator => new()
    {
        Servers = ConnectString.Parse($"127.0.0.1:{_host.Configuration["gateway"]}"),
        Credentials = [ClientCredentials.Parse("digest:super:bench")],
    };

    public Uri Metrics => new(_host.Urls.First() + "/keeper/metrics");

    /// <summary>Whether the untyped grain "broken" fails to apply commits.</summary>
    public bool IsBroken { get; set; }

    public Task InitializeAsync() => _host.StartAsync();

    public async Task DisposeAsync()
    {
        await _host.StopAsync();
        await _host.DisposeAsync();
    }

    public void Dispose() => _directory.Dispose();

    internal static WebApplication Build(TemporaryDirectory directory, Action<ISiloBuilder> configure)
    {
        var builder = WebApplication.CreateSlimBuilder(["--urls=http://127.0.0.1:0"]);
        var ports = LoopbackPorts.Take(2);
        builder.Logging.ClearProviders();
        builder.Configuration["GrainKeeper:ConnectTimeout"] = "60s";
        builder.Configuration["GrainKeeperServer:jute.maxbuffer"] = "500000";
        builder.Configuration["GrainKeeperServer:DigestAuthenticationProvider.superDigest"] =
            "super:cL126Z+IU/oqNpdKfBqjqSGtCms=";
        builder.Configuration["gateway"] = $"{ports[1]}";
        builder.AddGrainKeeperServer(configure: s =>
            (s["id"], s["server.1"], s.DataDirectory) = ("1", $"127.0.0.1:{ports[0]}:{ports[1]}", directory.Path));
        builder.AddGrainKeeperClient();
        builder.UseOrleans(configure);
        var host = builder.Build();
        host.MapGrainKeeper("/keeper");
        return host;
    }
}

[GenerateSerializer]
public sealed class Diary
{
    [Id(0)]
    public string Text { get; set; } = string.Empty;

    [Id(1)]
    public int FreePages { get; internal set; } = 1;

    [Id(2)]
    public List<string> Titles { get; } = ["first"];
}

[ParticipantKind("diary"), JsonDerivedType(typeof(Append), "append"), JsonDerivedType(typeof(Erase), "erase")]
public abstract record DiaryChange;

public sealed record Append(int Length) : DiaryChange;

public sealed record Erase(int Length) : DiaryChange;

public sealed class Lossy
{
    public List<int> Amounts { get; } = [];
}

public sealed class DiaryGrain : ParticipantGrain<Diary, DiaryChange>
{
    public static GrainId IdOf(string key) => new(GrainType.Create("diary"), IdSpan.Create(key));

    public override Task OnActivateAsync(CancellationToken cancellationToken) =>
        GrainContext.GrainId == IdOf("eager") ? ReadAsync() : Task.CompletedTask;

    protected override OperationVote Apply(Diary state, DiaryChange operation)
    {
        if (operation is Erase erase && erase.Length > state.Text.Length)
        {
            return OperationVote.No("too short");
        }

        state.FreePages--;
        state.Text = operation is Append append
            ? state.Text + new string('x', append.Length)
            : state.Text[((Erase)operation).Length..];
        return OperationVote.Yes;
    }
}

public interface IUntypedDiaryGrain : ITransactionParticipant
{
    Task<int> ReadAndDeactivate();
}

[PlacedAtLeader, GrainDirectory(NullGrainDirectory.Name)]
public sealed class UntypedDiaryGrain(
    [PersistentState("diary")] IPersistentState<ParticipantRecord<Diary>> storage, ParticipantSilo silo)
    : TransactionParticipantGrain<Diary>(storage), IUntypedDiaryGrain
{
    public const string WithTrial = "trial";

    protected override string Kind => "untyped";

    protected override bool TriesApplyBeforeVote => this.GetPrimaryKeyString() == WithTrial;

    public Task<int> ReadAndDeactivate()
    {
        DeactivateOnIdle();
        return Task.FromResult(State.Text.Length);
    }

    protected override ParticipantVote Validate(string transaction, Diary state, ReadOnlyMemory<byte> operations) =>
        ParticipantVote.Yes(operations);

    protected override void Apply(Diary state, ReadOnlyMemory<byte> redo)
    {
        state.Text += new string('x', redo.Length);
        if (silo.IsBroken && this.GetPrimaryKeyString() == "broken")
        {
            throw new IOException("no ink");
        }
    }
}
