using GrainKeeper.Client;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A grain loads a prepared version: after a restore of its storage, or after a crash.</summary>
[Trait("Tier", "Full")]
public sealed class RestoredGrainTests : IAsyncLifetime
{
    private readonly PurseStorage _storage = new();
    private TestSilo _server = null!;

    public async Task InitializeAsync() => _server =
        await TestSilo.StartNewAsync(change: options => options with { Servers = [options.SelfEntry] });

    public Task DisposeAsync() => _server.DisposeAsync().AsTask();

    [Fact]
    public async Task Restored_grains_wait_for_the_operator_whose_decision_stays_for_inactive_ones()
    {
        await using var old = await StartAsync();
        IPurse[] purses = [old.NewPurse(), old.NewPurse()];
        var backups = Array.ConvertAll(purses, _storage.BackUpPrepared);
        await using (var transaction = await old.AddAsync(30, purses))
        {
            await transaction.CommitOrThrowAsync();
        }

        await Eventually.Is(async () => await ListAsync(old.Keeper) is [], "the deletion of the record");
        await old.DisposeAsync();
        Array.ForEach(backups, restore => restore());
        await using var bank = await StartAsync();

        var id = await DecideAsync(bank, purses[0], "commit");

        await RecordHasAsync(bank, id, "\"unlisted\":true");
        Assert.Equal((0, 1), _storage.Of(purses[1]));
        await bank.Find(purses[1]).Activate();
        await Task.WhenAll(purses.Select(purse => bank.SettlesAsync(purse, 30)));
    }

    [Fact]
    public async Task Restored_grain_waits_for_the_operator_although_the_record_of_its_commit_still_exists()
    {
        await using var old = await StartAsync();
        var (early, late) = (old.NewPurse(), old.NewPurse());
        await early.Pay(late, 0);
        await Task.WhenAll(old.SettlesAsync(early, 0), old.SettlesAsync(late, 0));
        var restoreLate = _storage.BackUp(late);
        _storage.KeepPrepared(early);
        await using (var transaction = await old.AddAsync(30, [early, late], waits: false))
        {
            await transaction.CommitOrThrowAsync();
        }

        var restoreEarly = _storage.BackUp(early);
        _storage.Repair(early);
        await RecordHasAsync(old, (await ListAsync(old.Keeper)).Single(), "\"finished\":true");
        await old.DisposeAsync();
        restoreEarly();
        restoreLate();
        await using var bank = await StartAsync();

        await DecideAsync(bank, early, "abort");

        await Task.WhenAll(bank.SettlesAsync(early, 0), bank.SettlesAsync(late, 0));
    }

    [Fact]
    public async Task Worker_aborts_an_inactive_grain_after_its_program_and_its_silo_have_died()
    {
        await using var old = await StartAsync();
        var purse = old.NewPurse();
        _storage.KeepPrepared(purse);
        await old.PrepareAsync(await old.AddAsync(30, [purse]), purse);
        var id = (await ListAsync(old.Keeper)).Single();
        await old.DisposeAsync();
        await using var bank = await StartAsync();
        await bank.LogsAsync("cannot be finished in orleans:bank");
        Assert.Matches($"(?s){id}.*aborting.*orleans:bank: Unfinished", await GkAsync("tx", "list"));
        await bank.DisposeAsync();
        _storage.Repair(purse);

        await using var repaired = await StartAsync();

        await RecordHasAsync(repaired, id, "\"finished\":true");
        Assert.Equal((0, 0), _storage.Of(purse));
        await repaired.Keeper.DeleteAsync($"{PurseCluster.Records}/{id}");
        Assert.Equal(1, await repaired.Find(purse).Add(1));
        Assert.Empty(await ListAsync(repaired.Keeper));
    }

    [Fact]
    public async Task Program_keeps_the_record_of_its_abort_while_the_prepared_version_is_being_written()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();
        var (reached, written) = (new TaskCompletionSource(), new TaskCompletionSource());
        _storage.BeforeWrite(purse, _ => reached.TrySetResult() ? written.Task : Task.CompletedTask);
        await using (var transaction = await bank.AddAsync(30, [purse]))
        {
            bank.BeginCommit(transaction);
            await reached.Task.WaitAsync(TimeSpan.FromSeconds(60));
        }

        await bank.LogsAsync("has not written its storage within 1500 ms");
        written.SetResult();

        await RecordHasAsync(bank, (await ListAsync(bank.Keeper)).Single(), "\"finished\":true");
        Assert.Equal(((0, 0), 2), (_storage.Of(purse), _storage.AccessesOf(purse).Writes));
    }

    [Fact]
    public async Task Prepared_version_whose_write_has_timed_out_cannot_arrive_after_the_end_of_its_record()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();
        await purse.Add(1);
        await bank.SettlesAsync(purse, 1);
        var arrive = _storage.TimeOutOnce(purse);
        await using (var transaction = await bank.AddAsync(30, [purse]))
        {
            Assert.IsType<Client.Transactions.TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        }

        await Eventually.Is(async () => await GkAsync("tx", "list") is var list
            && !list.Contains("Unfinished", StringComparison.Ordinal), "the end of the abort");
        arrive();

        Assert.Equal((1, 0), _storage.Of(purse));
        Assert.Equal(2, await purse.Add(1));
    }

    [Fact]
    public async Task Outdated_activation_does_not_finish_an_abort_although_Orleans_acknowledges_it()
    {
        await using var first = await StartAsync();
        await using var second = await StartAsync();
        var purse = first.NewPurse();
        var outdated = await second.Find(purse).Activate();
        _storage.KeepPrepared(purse);
        await first.PrepareAsync(await first.AddAsync(30, [purse]), purse);

        await first.DisposeAsync();
        _storage.Repair(purse);

        await RecordHasAsync(second, (await ListAsync(second.Keeper)).Single(), "\"finished\":true");
        Assert.Equal((0, 0), _storage.Of(purse));
        Assert.NotEqual(outdated, await second.Find(purse).Activate());
    }

    [Fact]
    public async Task Program_deletes_the_record_when_its_grains_have_stored_the_abort()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();
        await using (var transaction = await bank.AddAsync(30, [purse]))
        {
            await bank.PrepareAsync(transaction, purse);
        }

        Assert.Equal((0, 0), _storage.Of(purse));
        await Eventually.Is(async () => await ListAsync(bank.Keeper) is [], "the deletion of the record");
    }

    private static async Task<IReadOnlyList<string>> ListAsync(GrainKeeperClient keeper) =>
        (await keeper.GetChildrenAsync(PurseCluster.Records)).Names;

    private static Task RecordHasAsync(PurseCluster bank, string id, string text) => Eventually.Is(
        async () => (await bank.Keeper.GetTextAsync($"{PurseCluster.Records}/{id}"))
            .Contains(text, StringComparison.Ordinal),
        () => $"{text} in the record\n{bank.Log}");

    /// <summary>Activates a grain, and decides the transaction that it then puts in doubt.</summary>
    private async Task<string> DecideAsync(PurseCluster bank, IPurse purse, string decision)
    {
        await bank.Find(purse).Activate();
        await bank.LogsAsync("decide it with 'gk tx resolve'");
        var id = (await ListAsync(bank.Keeper)).Single();
        Assert.Matches($"(?s){id}.*orleans:bank: Unfinished", await GkAsync("tx", "list", "--in-doubt"));
        Assert.Equal((0, 1), _storage.Of(purse));
        await GkAsync("tx", "resolve", id, decision, "--yes");
        return id;
    }

    private async Task<string> GkAsync(params string[] args)
    {
        var (code, output, error) = await Gk.RunAsync(_server, ["--auth", TestSilo.Administrator, .. args]);
        Assert.True(code == 0, output + error);
        return output;
    }

    private Task<PurseCluster> StartAsync() =>
        new PurseCluster($"localhost:{_server.GatewayPort}", _storage).StartAsync();
}
