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
