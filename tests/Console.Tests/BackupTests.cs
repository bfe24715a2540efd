using System.Globalization;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Backups;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests backups of real silos under load, and their restoration in other silos.</summary>
public sealed class BackupTests : IAsyncLifetime, IDisposable
{
    private const int Payers = 3;
    private const int Amount = 1_000_000;

    // Transactions over programs' own databases belong to one tree.
    private const string Records = "/grainkeeper/transactions";
    private readonly TemporaryDirectory _directory = new();
    private TestSilo _from = null!;
    private TestSilo _to = null!;

    public async Task InitializeAsync() => (_from, _to) = (await TestSilo.StartNewAsync(), await TestSilo.StartNewAsync());

    public async Task DisposeAsync()
    {
        await _from.DisposeAsync();
        await _to.DisposeAsync();
    }

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void Incomplete_list_of_transactions_does_not_prove_that_the_trees_form_one_cut()
    {
        var complete = new TransactionList([], new Dictionary<int, string>());

        Assert.True(BackupCutFinder.IsQuiet(complete));
        Assert.False(BackupCutFinder.IsQuiet(complete with { Problems = new Dictionary<int, string> { [2] = "no answer within 3 s" } }));
        Assert.False(BackupCutFinder.IsQuiet(complete with { Leaderless = [new TreeStanding("orders", Server: 1, Leader: 0, LeaderlessFor: 500, LastLogged: 7, IsLoading: false)] }));
    }

    [Theory]
    [InlineData("postgres.orders", false, true)]
    [InlineData("postgres.orders", true, false)]
    [InlineData("account.a", false, false)]
    public void Single_tree_needs_no_pause_if_a_complete_list_names_no_grain(string other, bool isCut, bool expected)
    {
        var transaction = new TransactionInfo("root:1:1", null, null, default, ["tree.root", other], []);
        var list = new TransactionList([transaction], new Dictionary<int, string>()) { IsCut = isCut };

        Assert.Equal(expected, BackupCutFinder.LacksGrains(list));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Backup_keeps_the_given_number_of_files()
    {
        var (file, written) = (_directory.Below("backup"), new List<byte[]>());
        for (var i = 0; i < 4; i++)
        {
            Assert.Equal(0, (await GkAsync(_from, "create", $"/{i}")).Code);
            Assert.Equal(0, (await GkAsync(_from, "backup", file, "--keep", "3")).Code);
            written.Insert(0, await File.ReadAllBytesAsync(file));
        }

        string[] kept = [file, file + ".1", file + ".2"];
        Assert.Equal(kept, Directory.GetFiles(_directory.Path).Order(StringComparer.Ordinal));
        Assert.Equal(written[..3], kept.Select(File.ReadAllBytes));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Backup_without_a_single_moment_is_written_only_on_request()
    {
        var (file, mixed) = (_directory.Below("backup"), _directory.Below("mixed", "backup"));
        Directory.CreateDirectory(Path.GetDirectoryName(mixed)!);
        Assert.Equal(0, (await GkAsync(_from, "--auth", TestSilo.Administrator, "trees", "create", "second")).Code);
        await File.WriteAllTextAsync(file, "earlier");

        // Only the administrator may pause writes. The stopped observer keeps other users from proving a quiet moment.
        var results = await Task.WhenAll(
            GkAsync(_from, "backup", file, "--keep", "3"),
            GkAsync(_from, "backup", "-"),
            GkAsync(_from, "backup", mixed, "--accept-mixed-trees"));

        const string Risk = "may contain a part of a transaction over trees, because .*only the administrator";
        Assert.All(results[..2], result =>
        {
            Assert.Equal((1, string.Empty), (result.Code, result.Output));
            Assert.Matches($"^gk: no backup was written. It {Risk}.* or add --accept-mixed-trees\n$", result.Error);
        });
        Assert.Equal([file], Directory.GetFiles(_directory.Path));
        Assert.Equal("earlier", await File.ReadAllTextAsync(file));
        Assert.Matches($"^gk: the backup {Risk}", results[2].Error);
        Assert.Equal((0, 0), (results[2].Code, (await Gk.RunAsync(["verify", mixed])).Code));
    }

    [Fact]
    public async Task Restore_of_one_tree_leaves_the_others_unchanged()
    {
        var file = _directory.Below("backup");
        string[] trees = ["root", "a", "b"];
        await RunAsync("trees", "create", "a");
        await RunAsync("trees", "create", "b");
        await Task.WhenAll(trees.Select(tree => RunAsync("--tree", tree, "create", "/n", $"old-{tree}")));
        await RunAsync("backup", file);
        await Task.WhenAll(trees.Select(tree => RunAsync("--tree", tree, "set", "/n", "new")));

        Assert.Equal(2, (await GkAsync(_from, "restore", file, "--only", "c", "--yes")).Code);
        Assert.Equal(2, (await GkAsync(_from, "--tree", "a", "restore", file, "--yes", "--overwrite")).Code);
        string[] below = ["--server", $"{_from.ClientOptions.Servers}/n", "restore", file, "--yes", "--overwrite"];
        Assert.StartsWith(
            "gk: the path /n after the servers does not limit a restore",
            (await Gk.RunAsync(below)).Error,
            StringComparison.Ordinal);
        await RunAsync("restore", file, "--only", "b", "--yes", "--overwrite");

        var values = await Task.WhenAll(trees.Select(tree => RunAsync("--tree", tree, "get", "/n")));
        Assert.Equal(["new", "new", "old-b"], values);

        async Task<string> RunAsync(params string[] words)
        {
            var (code, output, error) = await GkAsync(_from, ["--auth", TestSilo.Administrator, .. words]);
            Assert.True(code == 0, error);
            return output.Trim();
        }
    }

    [Fact]
    public async Task Backup_taken_under_load_is_consistent()
    {
        var file = _directory.Below("backup");
        await using var client = await GrainKeeperClient.ConnectAsync(_from.ClientOptions);
        await client.CreateAsync("/count", "0"u8.ToArray());
        await client.CreateAsync("/n");
        await client.CreateAsync("/grainkeeper");
        await client.CreateAsync(Records);
        await client.CreateAsync("/mine", mode: CreateMode.Ephemeral);
        using var enough = new CancellationTokenSource();
        var writing = WriteAsync(client, enough.Token);
        await Eventually.Is(async () => await CountAsync(client) >= 500, "500 writes");
        var (code, output, error) = await GkAsync(_from, "backup", file);
        await enough.CancelAsync();
        var written = await writing;
        Assert.True(code == 0, error);
        Assert.StartsWith((await File.ReadAllLinesAsync(file)).Length - 4 + " nodes in ", output, StringComparison.Ordinal);

        Assert.Equal(2, (await GkAsync(_to, "restore", file)).Code);
        Assert.Equal(0, (await GkAsync(_to, "restore", file, "--yes")).Code);
        await using var reader = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);
        var count = await CountAsync(reader);
        Assert.InRange(count, 500, written);
        Assert.Equal(count, (await reader.GetDataAsync("/count")).Stat.Version);

        // Each transaction creates a node, deletes the node created ten transactions earlier, and increments the counter.
        var there = (await reader.GetChildrenAsync("/n")).Names.Select(n => int.Parse(n, CultureInfo.InvariantCulture)).Order();
        Assert.Equal(Enumerable.Range(count - 9, 10), there);
        Assert.Equal(["count", "grainkeeper", "n", "zookeeper"], (await reader.GetChildrenAsync("/")).Names.Order(StringComparer.Ordinal));
        Assert.Null(await reader.ExistsAsync(Records));
        Assert.Equal(0, (await GkAsync(_to, "restore", file, "--yes", "--overwrite")).Code);
    }

    [Fact]
    public async Task Backup_contains_all_trees_and_restore_rejects_a_damaged_file()
    {
        var (file, auth) = (_directory.Below("backup"), new[] { "--auth", TestSilo.Administrator });
        Assert.Equal(0, (await GkAsync(_from, [.. auth, "trees", "create", "second"])).Code);
        Assert.Equal(0, (await GkAsync(_from, "--tree", "second", "create", "/s", "two", "world:anyone:r")).Code);
        Assert.Equal(0, (await GkAsync(_from, "create", "/f", "one")).Code);
        var (code, _, error) = await GkAsync(_from, [.. auth, "backup", file]);
        Assert.Equal((0, string.Empty), (code, error));
        Assert.Equal(
            (0, "4 nodes of 2 trees restored\n", Copies.RepeatedRestoreTests.Notice),
            await GkAsync(_to, [.. auth, "restore", file, "--yes"]));
        Assert.Equal((0, "two\n", string.Empty), await GkAsync(_to, "--tree", "second", "get", "/s"));
        Assert.Equal((0, "world:anyone:r\n", string.Empty), await GkAsync(_to, "--tree", "second", "getAcl", "/s"));
        Assert.Equal((0, "one\n", string.Empty), await GkAsync(_to, "get", "/f"));

        var bytes = await File.ReadAllBytesAsync(file);
        await File.WriteAllBytesAsync(file, bytes[..^1]);
        Assert.Contains("truncated or damaged", (await GkAsync(_to, [.. auth, "restore", file, "--yes"])).Error, StringComparison.Ordinal);
        bytes[bytes.Length / 2] ^= 1;
        await File.WriteAllBytesAsync(file, bytes);
        Assert.Contains("truncated or damaged", (await GkAsync(_to, [.. auth, "restore", file, "--yes"])).Error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Backup_is_consistent_across_trees_during_transactions_and_writes()
    {
        var (file, auth) = (_directory.Below("backup"), new[] { "--auth", TestSilo.Administrator });
        Assert.Equal(0, (await GkAsync(_from, [.. auth, "trees", "create", "second"])).Code);
        await using var first = await GrainKeeperClient.ConnectAsync(_from.ClientOptions);
        await using var second = await GrainKeeperClient.ConnectAsync(_from.ClientOptions with { Tree = "second" });
        GrainKeeperClient[] trees = [first, second];
        foreach (var tree in trees)
        {
            await tree.CreateAsync("/n", "0"u8.ToArray());
            foreach (var payer in Enumerable.Range(0, Payers))
            {
                await tree.CreateAsync($"/{payer}", Bytes(Amount));
            }
        }

        using var enough = new CancellationTokenSource();
        var payments = Enumerable.Range(0, Payers).Select(payer => PayAsync(first, payer, enough.Token)).ToList();
        var writing = WriteToBothAsync(trees, enough.Token);
        await Eventually.Is(async () => await NumberAsync(first, "/0") <= Amount - 10, "ten payments");
        var (code, _, error) = await GkAsync(_from, [.. auth, "backup", file]);
        await enough.CancelAsync();
        await Task.WhenAll([writing, .. payments]);
        Assert.Equal((0, string.Empty), (code, error));

        Assert.Equal(0, (await GkAsync(_to, [.. auth, "restore", file, "--yes"])).Code);
        await using var restored = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);
        await using var other = await GrainKeeperClient.ConnectAsync(_to.ClientOptions with { Tree = "second" });
        foreach (var payer in Enumerable.Range(0, Payers))
        {
            Assert.Equal(2 * Amount, await NumberAsync(restored, $"/{payer}") + await NumberAsync(other, $"/{payer}"));
        }

        Assert.InRange(await NumberAsync(restored, "/n") - await NumberAsync(other, "/n"), 0, 1);

        // The files of a server, read up to that zxid, must contain the same nodes.
        await _from.StopAsync();
        using var header = JsonDocument.Parse((await File.ReadAllLinesAsync(file))[0]);
        foreach (var moment in header.RootElement.GetProperty("trees").EnumerateArray())
        {
            var tree = moment.GetProperty("tree").GetString()!;
            var zxid = Convert.ToInt64(moment.GetProperty("zxid").GetString(), 16);
            var (_, export, _) = await GkAsync(_to, "--tree", tree, "export", "/", "-");
            Assert.Equal(await HistoricalTreeReader.ReadAsync(_from.DataDirectory, tree, new Zxid(zxid)), export.Split('\n', StringSplitOptions.RemoveEmptyEntries)[1..^1].Select(HistoricalTreeReader.Describe).Order(StringComparer.Ordinal));
        }
    }

    private static byte[] Bytes(int number) => System.Text.Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture));

    private static async Task<int> NumberAsync(GrainKeeperClient client, string path) => int.Parse((await client.GetDataAsync(path)).Data.Span, CultureInfo.InvariantCulture);

    private static async Task PayAsync(GrainKeeperClient client, int payer, CancellationToken enough)
    {
        for (var paid = 1; !enough.IsCancellationRequested; paid++)
        {
            var payment = (await client.Transactions.BeginAsync(cancellationToken: CancellationToken.None))
                .Tree("root", new TreeOperation.SetData($"/{payer}", Bytes(Amount - paid)))
                .Tree("second", new TreeOperation.SetData($"/{payer}", Bytes(Amount + paid)));
            Assert.IsType<TransactionOutcome.Committed>(await payment.TryCommitAsync(CancellationToken.None));
        }
    }

    private static async Task WriteToBothAsync(GrainKeeperClient[] trees, CancellationToken enough)
    {
        for (var written = 1; !enough.IsCancellationRequested; written++)
        {
            foreach (var tree in trees)
            {
                await tree.SetDataAsync("/n", Bytes(written), cancellationToken: CancellationToken.None);
            }
        }
    }

    private static async Task<int> CountAsync(GrainKeeperClient client) => int.Parse((await client.GetDataAsync("/count")).Data.Span, CultureInfo.InvariantCulture);

    private static async Task<int> WriteAsync(GrainKeeperClient client, CancellationToken token)
    {
        var written = 0;
        while (!token.IsCancellationRequested)
        {
            written++;
            List<TreeOperation> operations = [new TreeOperation.SetData("/count", System.Text.Encoding.ASCII.GetBytes(written.ToString(CultureInfo.InvariantCulture))), new TreeOperation.Create($"/n/{written}", default), new TreeOperation.Create($"{Records}/{written}", default)];
            if (written > 10)
            {
                operations.Add(new TreeOperation.Delete($"/n/{written - 10}"));
            }

            Assert.True((await client.TryMultiAsync(operations, CancellationToken.None)).Succeeded);
        }

        return written;
    }

    private static Task<(int Code, string Output, string Error)> GkAsync(TestSilo silo, params string[] args) => Gk.RunAsync(silo, args);
}
