using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>An operator decides a program's transaction in the active ensemble of a pair.</summary>
[Trait("Tier", "Full")]
public sealed class ResolveWithStandbyTests : IAsyncLifetime
{
    private readonly string _id = Guid.NewGuid().ToString();
    private TestSilo _active = null!;
    private TestSilo _standby = null!;
    private GrainKeeperClient _client = null!;

    private string Path => RecordStore.PathOf(_id);

    public async Task InitializeAsync()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        (_active, _standby) = (await starting[0], await starting[1]);
        await ShowsAsync(_standby, "follows", "standby", "follow", AddressOf(_active));
        await using (var root = await GrainKeeperClient.ConnectAsync(_active.ClientOptions))
        {
            await root.CreateAsync("/shop");
        }

        _client = await GrainKeeperClient.ConnectAsync(InChroot(_active));
        await _client.EnlistedTransactions.MarkInDoubtAsync(_id, null, new("orders", "1"), default);
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _active.DisposeAsync();
        await _standby.DisposeAsync();
    }

    [Fact]
    public async Task Standby_has_a_note_of_the_decision_when_the_command_returns()
    {
        var (code, _, error) = await GkAsync(_active, "tx", "resolve", _id, "abort", "--yes");

        Assert.Equal((0, string.Empty), (code, error));
        Assert.Equal(EnlistedTransactionState.Aborted, await StateAsync(_client));
        await using var reader = await GrainKeeperClient.ConnectAsync(
            InChroot(_standby) with { ReadConsistency = ReadConsistency.Eventual });
        Assert.Matches("\"(chosen|decision)\":\"abort\"", await reader.GetTextAsync(Path));
        Assert.Matches("(?s)notes abort.*decides abort", (await GkAsync(_active, "tx", "show", _id)).Output);
    }

    [Fact]
    public async Task Decision_without_the_standby_needs_its_option()
    {
        await _standby.StopAsync();

        var (code, _, error) = await GkAsync(_active, "tx", "resolve", _id, "abort", "--yes", "--timeout", "2s");

        Assert.Equal((1, EnlistedTransactionState.InDoubt), (code, await StateAsync(_client)));
        Assert.Contains("--without-standby", error, StringComparison.Ordinal);
        await ShowsAsync(_active, "aborted by hand", "tx", "resolve", _id, "abort", "--yes", "--without-standby");
        Assert.Equal(EnlistedTransactionState.Aborted, await StateAsync(_client));
    }

    [Fact]
    public async Task Promotion_that_loses_the_decision_leaves_only_the_same_one()
    {
        await using var reader = await GrainKeeperClient.ConnectAsync(
            InChroot(_standby) with { ReadConsistency = ReadConsistency.Eventual });
        var host = new OperatorDecisions(_client, new(_id, Decision.Abort) { HasStandby = true })
        {
            ReadCopyAsync = async (path, _) =>
            {
                await Eventually.Is(async () => (await reader.ExistsAsync(path))?.Version == 1, "the copy of the note");
                var copy = await reader.GetDataAsync(path, cancellationToken: default);
                await _standby.StopAsync();
                return copy.Data;
            },
        };
        Assert.IsType<OperatorStep.Decide>(await host.RunAsync(default));
        await _active.StopAsync();
        await _standby.StartAsync(isStandby: true);
        await ShowsAsync(_standby, "", "standby", "promote", "--stopped", AddressOf(_active), "--timeout", "5s");
        await using var promoted = await GrainKeeperClient.ConnectAsync(InChroot(_standby));

        var (code, _, error) = await GkAsync(_standby, "tx", "resolve", _id, "commit", "--yes", "--without-standby");

        Assert.Equal((1, EnlistedTransactionState.InDoubt), (code, await StateAsync(promoted)));
        Assert.Contains($"run 'gk tx resolve {_id} abort' again", error, StringComparison.Ordinal);
        Assert.Contains(
            "is not copying",
            (await GkAsync(_standby, "tx", "resolve", _id, "abort", "--yes")).Error,
            StringComparison.Ordinal);
        await ShowsAsync(_standby, "aborted by hand", "tx", "resolve", _id, "abort", "--yes", "--without-standby");
        Assert.Equal(EnlistedTransactionState.Aborted, await StateAsync(promoted));
    }

    private static string AddressOf(TestSilo silo) => $"localhost:{silo.GatewayPort}";

    private static GrainKeeperClientOptions InChroot(TestSilo silo) =>
        silo.ClientOptions with { Servers = silo.ClientOptions.Servers with { Chroot = "/shop" } };

    private static Task<(int Code, string Output, string Error)> GkAsync(TestSilo silo, params string[] args) =>
        Gk.RunAsync(silo, ["--auth", TestSilo.Administrator, .. args]);

    /// <summary>Repeats a command until it succeeds, because a busy machine can exceed its limits.</summary>
    private static async Task ShowsAsync(TestSilo silo, string text, params string[] args)
    {
        var result = (Code: 1, Output: string.Empty, Error: string.Empty);
        await Eventually.Is(async () => (result = await GkAsync(silo, args)).Code == 0, () => result.Error);
        Assert.Contains(text, result.Output, StringComparison.Ordinal);
    }

    private async Task<EnlistedTransactionState?> StateAsync(GrainKeeperClient client) =>
        (await client.EnlistedTransactions.ReadAsync(_id, default))?.State;
}
