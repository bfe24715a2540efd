using GrainKeeper.Client;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>One grain has committed, another is prepared, and the ensemble lacks the decision.</summary>
[Trait("Tier", "Full")]
public sealed class LostRecordTests : IAsyncLifetime, IDisposable
{
    private readonly PurseStorage _storage = new();
    private readonly TemporaryDirectory _files = new();
    private TestSilo _server = null!;

    public async Task InitializeAsync() => _server = await StartServerAsync();

    public Task DisposeAsync() => _server.DisposeAsync().AsTask();

    public void Dispose() => _files.Dispose();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Grain_of_a_running_silo_waits_for_the_operator_after_a_promotion(bool standbyHasRecord)
    {
        await _server.DisposeAsync();
        _server = await TestSilo.StartForPairAsync();
        await using var standby = await TestSilo.StartForPairAsync();
        await GkAsync(standby, "standby", "follow", AddressOf(_server));
        await using var bank = await StartAsync($"{AddressOf(_server)},{AddressOf(standby)}");
        await bank.NewPurse().Pay(bank.NewPurse(), 1);
        await (standbyHasRecord ? Task.CompletedTask : StopStandbyAsync());
        var purse = await bank.CommitHalfAsync(_ => standbyHasRecord ? StopStandbyAsync() : Task.CompletedTask);
        var id = await FindLatestRecordAsync(bank.Keeper);

        await _server.StopAsync();
        await standby.StartAsync(isStandby: true);
        await GkAsync(standby, "standby", "promote", "--stopped", AddressOf(_server), "--timeout", "5s");

        await DecideAsync(standby, bank, purse, id, "commit", "--without-standby");

        async Task StopStandbyAsync()
        {
            await bank.Keeper.CreateAsync("/copied");
            await using (var reader = await GrainKeeperClient.ConnectAsync(
                standby.ClientOptions with { ReadConsistency = ReadConsistency.Eventual }))
            {
                await Eventually.Is(async () => await reader.ExistsAsync("/copied") is not null, "the copy");
            }

            await standby.StopAsync();
        }
    }

    [Theory]
    [InlineData("commit")]
    [InlineData("abort")]
    public async Task Grain_waits_for_the_operator_after_the_restore_of_a_backup(string decision)
    {
        var (purse, id) = await CommitHalfAndStopAsync();
        await GkAsync(_server, "backup", _files.Below("backup.gk"));
        await using var restored = await StartServerAsync();
        await GkAsync(restored, "restore", _files.Below("backup.gk"), "--yes");

        await using var bank = await StartAsync(AddressOf(restored));

        await DecideAsync(restored, bank, bank.Find(purse), id, decision);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Grain_waits_for_the_operator_after_a_rollback_of_the_volume(bool isDeclared)
    {
        await using (var earlier = await StartAsync(AddressOf(_server)))
        {
            await earlier.NewPurse().Pay(earlier.NewPurse(), 1);
        }

        await ChildProcess.RunAsync("cp", ["-a", _server.DataDirectory, _files.Below("copy")]);
        var (purse, id) = await CommitHalfAndStopAsync();
        await _server.StopAsync();
        Directory.Delete(_server.DataDirectory, recursive: true);
        await ChildProcess.RunAsync("cp", ["-a", _files.Below("copy"), _server.DataDirectory]);
        await _server.StartAsync();
        await (isDeclared ? GkAsync(_server, "recover", "--restored", "--yes") : Task.CompletedTask);

        await using var bank = await StartAsync(AddressOf(_server));

        await DecideAsync(_server, bank, bank.Find(purse), id, "commit");
    }

    [Fact]
    public async Task Grain_stays_prepared_while_its_silo_has_the_wrong_chroot()
    {
        var (purse, _) = await CommitHalfAndStopAsync();
        await GkAsync(_server, "create", "/wrong");
        await using (var wrong = await StartAsync(AddressOf(_server) + "/wrong"))
        {
            await wrong.NewPurse().Pay(wrong.NewPurse(), 1);
            await wrong.Find(purse).Activate();
            await wrong.LogsAsync("If this silo has the wrong ensemble, tree or chroot");
        }

        await using var bank = await StartAsync(AddressOf(_server));

        await bank.SettlesAsync(purse, 30);
    }

    private static Task<TestSilo> StartServerAsync() =>
        TestSilo.StartNewAsync(change: configuration => configuration with { Servers = [configuration.SelfEntry] });

    private static string AddressOf(TestSilo server) => $"localhost:{server.GatewayPort}";

    private static async Task<string> GkAsync(TestSilo server, params string[] args)
    {
        var (code, output, error) = await Gk.RunAsync(server, ["--auth", TestSilo.Administrator, .. args]);
        Assert.True(code == 0, output + error);
        return output;
    }

    private static async Task<string> FindLatestRecordAsync(GrainKeeperClient keeper)
    {
        var created = new Dictionary<string, long>();
        foreach (var id in (await keeper.GetChildrenPageAsync(PurseCluster.Records, null, 100)).Names)
        {
            created[id] = (await keeper.ExistsAsync($"{PurseCluster.Records}/{id}"))?.Czxid ?? 0;
        }

        return created.MaxBy(record => record.Value).Key;
    }

    private async Task DecideAsync(
        TestSilo server, PurseCluster bank, IPurse purse, string id, string decision, params string[] options)
    {
        await Eventually.Is(
            async () => await purse.Activate() is not null && bank.Log.Contains("decide it with 'gk tx resolve'"),
            bank.Log.ToString);
        _storage.Repair(purse);
        await purse.Leave();

        // The worker has seen the record in two rounds when it has removed a later one of a dead caller.
        await using var session = await bank.ConnectAsync();
        string later;
        await using (var caller = await bank.ConnectAsync())
        {
            await bank.AddAsync(1, [bank.NewPurse()], caller);
            later = $"{PurseCluster.Records}/{await FindLatestRecordAsync(caller)}";
        }

        await Eventually.Is(async () => await session.ExistsAsync(later) is null, "two rounds of the worker");
        Assert.Matches($"(?s){id}.*orleans:bank: Unfinished", await GkAsync(server, "tx", "list", "--in-doubt"));
        Assert.Equal((0, 1), _storage.Of(purse));

        // The decision must outlast the worker, because the grain is inactive.
        await GkAsync(server, ["tx", "resolve", id, decision, "--yes", .. options]);
        await Eventually.Is(
            async () => !(await GkAsync(server, "tx", "list")).Contains(id, StringComparison.Ordinal), "its end");
        Assert.Matches("\"unlisted\":true", await session.GetTextAsync($"{PurseCluster.Records}/{id}"));
        await purse.Activate();
        await bank.SettlesAsync(purse, decision == "commit" ? 30 : 0);
        await bank.NewPurse().Pay(purse, 1);
    }

    private async Task<(IPurse Purse, string Id)> CommitHalfAndStopAsync()
    {
        await using var bank = await StartAsync(AddressOf(_server));
        var (purse, id) = (await bank.CommitHalfAsync(), await FindLatestRecordAsync(bank.Keeper));
        await bank.DisposeAsync();
        _storage.Repair(purse);
        return (purse, id);
    }

    private Task<PurseCluster> StartAsync(string servers) => new PurseCluster(servers, _storage).StartAsync();
}
