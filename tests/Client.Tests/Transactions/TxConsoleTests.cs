using System.Text;
using System.Text.Json;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Transactions over trees with the library and the console, against a real silo.</summary>
public sealed class TxConsoleTests : IAsyncLifetime
{
    private TestSilo _silo = null!;

    public async Task InitializeAsync() => _silo = await TestSilo.StartNewAsync();

    public async Task DisposeAsync() => await _silo.DisposeAsync();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Console_runs_transaction_files_and_shows_their_outcomes()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions);
        await client.CreateAsync("/a", "1"u8.ToArray());
        var (code, output, error) = await GkAsync(
            ["tx", "run", "-"], """{"participants":[{"tree":"root","operations":[{"setData":"/a","data":"2","version":0},{"create":"/b","data":"new"},{"check":"/a","version":1}]}]}""");
        Assert.True(code == ExitCode.Ok && output.EndsWith(" committed\n", StringComparison.Ordinal), output + error);

        // The decision is reported once it is durable; the tree applies it a moment later.
        await Eventually.Is(async () => (await ReadAsync(client, "/a"), await ReadAsync(client, "/b")) == ("2", "new"), "the changes");

        (code, output, error) = await GkAsync(["tx", "run", "-", "-o", "json"], """{"participants":[{"tree":"root","operations":[{"delete":"/b"},{"setData":"/a","version":7}]}]}""");
        Assert.True(code == ExitCode.Aborted, output + error);
        using (var reported = JsonDocument.Parse(output))
        {
            Assert.Equal("aborted", reported.RootElement.GetProperty("outcome").GetString());
            Assert.Contains("BadVersion", reported.RootElement.GetProperty("votes")[0].GetProperty("reason").GetString(), StringComparison.Ordinal);
            Assert.Equal("Refusal", reported.RootElement.GetProperty("votes")[0].GetProperty("cause").GetString());
            var id = reported.RootElement.GetProperty("id").GetString()!;

            // The observer of this ensemble is never started, so its information is missing.
            (code, output, error) = await AnsweredAsync("tx", "show", id);
            Assert.True(code == ExitCode.Failed && error.Contains("server 2 did not answer", StringComparison.Ordinal) && output.Contains("tree.root", StringComparison.Ordinal) && !output.Contains("BadVersion", StringComparison.Ordinal), output + error);
            (code, output, error) = await AnsweredAsync("--auth", TestSilo.Administrator, "tx", "show", id);
            Assert.True(output.Contains("BadVersion", StringComparison.Ordinal), output + error);
        }

        (_, output, _) = await AnsweredAsync("tx", "list", "--all", "-o", "json");
        using var listed = JsonDocument.Parse(output);
        Assert.Equal(["committed", "aborted"], listed.RootElement.EnumerateArray().Select(t => t.GetProperty("state").GetString()));
    }

    [Fact]
    public async Task Transactions_are_checked_against_ACLs_with_the_credentials_of_the_session()
    {
        await using var owner = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions);
        await owner.AddAuthAsync("digest", "alice:secret"u8.ToArray());
        await owner.CreateAsync("/mine", acl: new AclList([new AclEntry(Permissions.All, "auth", "")]));
        await using var anonymous = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions);
        var refused = Assert.IsType<TransactionOutcome.Aborted>(await (await anonymous.Transactions.BeginAsync())
            .Tree("root", new TreeOperation.SetData("/mine", "x"u8.ToArray())).TryCommitAsync());
        Assert.Contains("NoAuth", refused.Votes[0].Reason, StringComparison.Ordinal);
        Assert.IsType<TransactionOutcome.Committed>(await (await owner.Transactions.BeginAsync())
            .Tree("root", new TreeOperation.SetData("/mine", "x"u8.ToArray())).TryCommitAsync());
        await using var wrong = new TransactionClient(_silo.ClientOptions, ("sasl", "x"u8.ToArray()));
        await Assert.ThrowsAsync<TransactionRefusedException>(
            async () => await (await wrong.BeginAsync()).Tree("root").TryCommitAsync());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Console_shows_transactions_over_own_databases_and_their_locks_after_the_program_has_died()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions);
        var (store, transaction) = (new RecordStore(client), (await client.Transactions.BeginAsync()).Id);
        EnlistedDatabase orders = new("db1:5432/orders", "1/1"), stock = new("db2:5432/st\u001bock", "2/1");
        var record = new EnlistedTransactionRecord { Program = "shop", Host = "web-1", Process = 7, Transaction = transaction, Databases = [orders] };
        var committed = await store.CreateAsync(record);
        record = record with { Databases = [orders with { Xids = ["734"] }, stock] };
        await store.WriteAsync(committed, record);
        Assert.True((await client.TryMultiAsync(RecordStore.Commit(committed, record))).Succeeded);
        await store.WriteAsync(committed, record with { Decision = EnlistedTransactionRecord.Commit, Databases = [orders with { IsFinished = true }, stock] });
        string aborted;
        await using (var program = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions))
        {
            await WaitForLaterTimeAsync(committed);
            aborted = await new RecordStore(program).CreateAsync(record with { Transaction = null });
            await WaitForLaterTimeAsync(aborted);
            await store.CreateAsync(record with { Transaction = null });
        }

        // Under load most records are finished. They do not count towards the limit.
        await client.CreateAsync(
            RecordStore.PathOf("00000000-0000-0000-0000-000000000001"), (record with { Transaction = null, Decision = EnlistedTransactionRecord.Commit, Databases = [orders with { IsFinished = true }] }).Encode());
        using (var listed = JsonDocument.Parse((await AnsweredAsync("tx", "list", "--limit", "3", "-o", "json")).Output))
        {
            Assert.Equal(
                [(committed, "committing", "db2:5432/st ock"), (aborted, "aborting", "db1:5432/orders db2:5432/st ock"), ("", "running", "db1:5432/orders db2:5432/st ock")],
                listed.RootElement.EnumerateArray().Select(t => (
                    t.GetProperty("state").GetString() == "running" ? "" : t.GetProperty("id").GetString(), t.GetProperty("state").GetString(),
                    string.Join(' ', t.GetProperty("parties").EnumerateArray().SelectMany(p => p.GetProperty("locks").EnumerateArray()).Select(l => l.GetString())))));
        }

        var (_, output, _) = await AnsweredAsync("tx", "list");
        Assert.Matches($@"{committed} +committing .*coordinator shop on web-1, process 7: Committed; db1:5432/orders: Finished; db2:5432/st ock: Unfinished +db2:5432/st ock, for \d+ s", output);
        Assert.Equal("no transactions in doubt\n", (await AnsweredAsync("tx", "list", "--in-doubt")).Output);

        // Shows transactions by the id that the program received, by the name of a prepared transaction, and after their record was removed.
        string[] past = ["begins in db1:5432/orders", "continues in db2:5432/st ock", "decides commit: all databases have prepared", "has finished, and holds no locks"];
        await ShowsAsync(transaction, [$"{committed} committed\n  db2:5432/st ock has not finished, and may hold locks", .. past]);
        await ShowsAsync(
            committed, "its xid in db1:5432/orders is 734", "Recover in AddGrainKeeperTransactions", "pg_upgrade",
            $"gk deleteall /grainkeeper/transactions/{committed}\n");
        await ShowsAsync(aborted + "/2", $"{aborted} aborted\n", "begins in db1:5432/orders, db2:5432/st ock", "can no longer commit: it has given up, or its session has ended");
        var (code, _, refusal) = await GkAsync(["tx", "resolve", aborted + "/2", "commit", "--yes"]);
        Assert.Equal(ExitCode.Failed, code);
        Assert.Matches($"{aborted} is aborted.*AddGrainKeeperTransactions", refusal);
        await store.DeleteAsync(committed, -1, default);
        await ShowsAsync(transaction, [$"{committed} committed\n", .. past, "is removed: all databases have committed"]);
        Assert.Contains("no server knows transaction", (await GkAsync(["tx", "show", Guid.NewGuid().ToString()])).Error, StringComparison.Ordinal);

        // A restored database has prepared it again.
        await store.MarkInDoubtAsync(committed, null, stock, default);
        await ShowsAsync(committed, "restore, of the ensemble or of a database", "is 734", "is prepared, and in doubt");

        foreach (var (decision, outcome) in new[] { ("commit", "committed"), ("abort", "aborted") })
        {
            var lost = Guid.NewGuid().ToString();
            await store.MarkInDoubtAsync(lost, null, orders, default);
            Assert.Matches("--yes", (await GkAsync(["tx", "resolve", lost, decision])).Error);
            Assert.Equal(ExitCode.Ok, (await GkAsync(["tx", "resolve", lost + "/1", decision, "--yes"])).Code);
            await ShowsAsync(lost, $"{lost} {outcome}\n", $"decides {decision} by hand");
            Assert.Equal(outcome, $"{(await store.ReadAsync(lost, default))!.State}", ignoreCase: true);
        }

        var running = await store.CreateAsync(record);
        Assert.Equal(ExitCode.Failed, (await GkAsync(["tx", "resolve", running, "commit", "--yes"])).Code);
        Assert.Equal(ExitCode.Ok, (await GkAsync(["tx", "resolve", running, "abort", "--yes"])).Code);
        Assert.False((await client.TryMultiAsync(RecordStore.Commit(running, record))).Succeeded);

        // The list is sorted by the time of creation, in milliseconds.
        async Task WaitForLaterTimeAsync(string id)
        {
            var since = (await store.ReadAsync(id, default))!.Since;
            await Eventually.Is(() => DateTimeOffset.UtcNow > since.AddMilliseconds(1), "the next millisecond");
        }

        async Task ShowsAsync(string id, params string[] parts)
        {
            var (_, shown, error) = await AnsweredAsync("tx", "show", id);
            Assert.All(parts, part => Assert.True(shown.Contains(part, StringComparison.Ordinal), $"{part} is missing in: {shown}{error}"));
        }
    }

    [Theory]
    [InlineData("tx", "run", "no-such-file")]
    [InlineData("tx", "show", "root:7")]
    [InlineData("tx", "list", "--limit", "0")]
    [InlineData("tx", "resolve", "root:7", "commit")]
    [InlineData("tx", "resolve", "root:7:1", "perhaps")]
    [InlineData("tx", "list", "--output", "xml")]
    public async Task Invalid_tx_command_lines_fail_with_an_error_message(params string[] args)
    {
        var (code, output, error) = await GkAsync(args);
        Assert.True(code == (args[1] == "run" ? ExitCode.Failed : ExitCode.Usage) && output.Length == 0 && error.StartsWith("gk: ", StringComparison.Ordinal), error);
    }

    private static async Task<string?> ReadAsync(GrainKeeperClient client, string path)
    {
        await client.SyncAsync(path);
        return await client.ExistsAsync(path) is null ? null : Encoding.UTF8.GetString((await client.GetDataAsync(path)).Data.Span);
    }

    /// <summary>Repeats the command on a busy machine, because a server that takes longer than three seconds is omitted.</summary>
    private async Task<(int Code, string Output, string Error)> AnsweredAsync(params string[] args)
    {
        var answer = (Code: 0, Output: string.Empty, Error: string.Empty);
        await Eventually.Is(async () => !(answer = await GkAsync(args)).Error.Contains("server 1 did not answer", StringComparison.Ordinal), "an answer of the server");
        return answer;
    }

    private Task<(int Code, string Output, string Error)> GkAsync(string[] args, string input = "") => Gk.RunAsync(_silo, args, input);
}

/// <summary>Tests <c>gk tx list</c> for callers that may not read the records of programs' transactions.</summary>
[Trait("Tier", "Full")]
public sealed class TxListPermissionTests
{
    [Fact]
    public async Task List_fails_without_required_credentials_or_if_they_do_not_permit_the_records()
    {
        await using var server = await GrainKeeperTestServer.StartAsync(new GrainKeeperTestOptions { Configure = c => c with { Replica = c.Replica with { RequiredSchemes = ["digest"] } } });
        var (code, output, error) = await Gk.RunAsync(["--server", server.ConnectString, "tx", "list"]);
        Assert.Equal((ExitCode.Failed, string.Empty), (code, output));
        Assert.Contains("enforce.auth.schemes", error, StringComparison.Ordinal);

        string[] alice = ["--server", server.ConnectString, "--auth", "digest:alice:secret"];
        foreach (var command in new string[][] { ["create", "-p", RecordStore.Root], ["setAcl", RecordStore.Root, "auth::cdrwa"], ["tx", "list"] })
        {
            (code, _, error) = await Gk.RunAsync([.. alice, .. command]);
            Assert.Equal((ExitCode.Ok, string.Empty), (code, error));
        }

        (code, _, error) = await Gk.RunAsync(["--server", server.ConnectString, "--auth", "digest:bob:secret", "tx", "list"]);
        Assert.True(code == ExitCode.Failed && error.Contains(RecordStore.Root, StringComparison.Ordinal), error);
    }
}
