using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests how the dashboard shows grains and commit protocols.</summary>
[Collection(DashboardCollection.Name)]
public sealed class DashboardProtocolTests(BrowserEnsemble ensemble)
{
    [Fact]
    public async Task First_page_lists_the_grains_of_each_silo_with_their_roles()
    {
        var page = await ensemble.OpenAsync(1);
        string[] grains = ["FastLeaderElectionGrain", "ZNodeTreeGrain", "TransactionGrain", "AcceptorGrain"];
        string[] all = [.. grains, .. grains, .. grains];
        await Expect(page.Locator(".silos dt")).ToHaveTextAsync(all);
        await Expect(page.GetByText("proposes for root")).ToHaveCountAsync(1);
        await Expect(page.GetByText("replicates root")).ToHaveCountAsync(2);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Chart_draws_the_messages_of_a_restarted_coordinator_and_none_as_lost()
    {
        var page = await OpenAsync(
            "3PC",
            "committed",
            ("tree.a", "← coordinator: CanCommit"),
            ("tree.a", "→ coordinator: Vote Yes"),
            ("tree.a", "← coordinator: Commit"),
            ("coordinator", "restarted, Committed"));
        string[] labels = ["CanCommit", "Vote Yes", "DoCommit"];
        await Expect(page.Locator(".chart .label")).ToHaveTextAsync(labels);
        await Expect(page.Locator(".arrow.lost")).ToHaveCountAsync(0);
        await Expect(page.Locator("main .problem")).ToContainTextAsync("Some events of coordinator are missing");
        await Expect(page.Locator(".chart.names")).ToContainTextAsync("TransactionGrain");
        await page.CloseAsync();
    }

    [Fact]
    public async Task Chart_shows_a_lost_vote_and_marks_the_abort()
    {
        var page = await OpenAsync(
            "2PC",
            "aborted",
            ("coordinator", "→ tree.a: Prepare"),
            ("tree.a", "← coordinator: Prepare"),
            ("tree.a", "→ coordinator: Vote Yes"),
            ("coordinator", "decides Abort"));
        await Expect(page.Locator(".arrow.lost")).ToHaveCountAsync(1);
        await Expect(page.Locator("aside .sign")).ToHaveClassAsync("sign aborted");
        await Expect(page.Locator("main .problem")).ToHaveCountAsync(0);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Chart_of_Paxos_Commit_shows_ballots_and_votes_in_words()
    {
        var page = await OpenAsync(
            "Paxos Commit",
            "committed",
            ("acceptor 1", "forces accepted [0:prepared@0]"),
            ("acceptor 1", "→ coordinator: Phase1b 1.2.1 [0:prepared@0]"),
            ("coordinator", "ignored as Committed: Phase2b 0 [0:prepared@0 1:aborted@0]"),
            ("coordinator", "ignored: /Phase2b 0 [0:prepared@0] no longer exists"));
        string[] texts =
        [
            "forces accepted: participant 0 prepared",
            "→ coordinator: Phase1b, ballot 1.2.1: participant 0 prepared in ballot 0",
            "ignored as Committed: Phase2b, ballot 0: participant 0 prepared, participant 1 aborted",
            "ignored: /Phase2b 0 [0:prepared@0] no longer exists",
        ];

        await Expect(page.Locator(".chart .note").Filter(new() { HasText = "as Committed" }))
            .ToContainTextAsync("Phase2b, ballot 0: participant 0");
        await Expect(page.Locator(".lines li > :last-child")).ToHaveTextAsync(texts);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Real_Paxos_Commit_is_shown_without_raw_votes()
    {
        await using var client = await ensemble.ConnectAsync();
        await using var transaction =
            await client.Transactions.BeginAsync(new() { Protocol = CommitProtocol.PaxosCommit });
        await transaction.Tree("root", TreeOperation.CreateText("/paxos", "tea")).CommitOrThrowAsync();

        var page = await ensemble.OpenAsync(1, $"transactions?id={transaction.Id}");

        await Expect(page.Locator(".transaction")).ToContainTextAsync("Phase2b, ballot 0: tree.root prepared");
        await Expect(page.Locator(".transaction")).Not.ToContainTextAsync("prepared@");
        await page.FitsAsync("paxos");
        await page.CloseAsync();
        await client.DeleteAsync("/paxos");
    }

    [Fact]
    public async Task Transaction_of_a_program_is_shown_with_its_branches_and_its_names_stay_text()
    {
        const string Name = "<img src=x>";
        var page = await ensemble.OpenAsync(1, "trees");
        object[] transactions = [Row("a", null, [Row("b", "a", [])])];
        var json = new { transactions, leaderless = Array.Empty<string>() };
        await page.RouteAsync(
            url => new Uri(url).AbsolutePath == "/api/transactions",
            route => route.FulfillAsync(new() { Json = json }));
        await page.GotoAsync("/#/transactions");
        await Expect(page.Locator(".transactions th small")).ToHaveTextAsync([Name, $"branch in {Name}"]);
        await page.Locator(".transactions a").First.ClickAsync();
        await Expect(page.Locator(".record .state"))
            .ToContainTextAsync([$"running: {Name}", $"running: a branch in {Name}"]);
        await Expect(page.Locator(".record p > code")).ToHaveTextAsync([Name, "a", Name, "b"]);
        await Expect(page.Locator("main img")).ToHaveCountAsync(0);
        await page.CloseAsync();

        static object Row(string id, string? caller, object[] branches) => new
        {
            id,
            state = "running",
            condition = "passing",
            participants = new[] { Name },
            parties = new[] { new { name = Name, locked = 1 } },
            program = new { name = Name, tree = "root", chroot = Name, caller, route = Name, trace = id },
            branches,
        };
    }

    private async Task<IPage> OpenAsync(string protocol, string state, params (string Party, string What)[] events)
    {
        var page = await ensemble.OpenAsync(1, "trees");
        var lines = events.Select((e, i) => new { at = 10 * i, server = 1, party = e.Party, what = e.What });
        object[] transactions = [new { protocol, state, condition = "well", parties = Array.Empty<int>() }];
        await AnswerAsync("transaction", new { lines });
        await AnswerAsync("transactions", new { transactions });
        await page.GotoAsync("/#/transactions?id=root:1:1");
        return page;

        Task AnswerAsync(string name, object json) => page.RouteAsync(
            url => new Uri(url).AbsolutePath == $"/api/{name}", route => route.FulfillAsync(new() { Json = json }));
    }
}
