using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests that open pages show the present state of nodes, trees and leaders.</summary>
[Collection(DashboardCollection.Name)]
public sealed class DashboardUpdateTests(BrowserEnsemble ensemble)
{
    [Fact]
    public async Task List_beside_a_leaf_follows_its_siblings_on_all_shown_pages()
    {
        await using var client = await ensemble.ConnectAsync();
        var names = Enumerable.Range(100, 210).Select(n => $"n{n}").ToArray();
        await client.CreateAsync("/siblings");
        await Task.WhenAll(names.Select(name => client.CreateAsync($"/siblings/{name}")));
        var page = await ensemble.OpenAsync(1, "nodes?path=/siblings/n100");
        var list = page.Locator(".children li a");
        await page.GetByRole(AriaRole.Button, new() { Name = "Show more" }).ClickAsync();
        await Expect(list).ToHaveTextAsync(names);

        await client.CreateAsync("/siblings/a");
        await client.DeleteAsync($"/siblings/{names[^1]}");

        await Expect(list).ToHaveTextAsync(["a", .. names[..^1]]);
        await page.CloseAsync();
        await client.DeleteSubtreeAsync("/siblings");
    }

    [Fact]
    public async Task Trees_page_shows_the_new_leader_after_each_move()
    {
        var page = await ensemble.OpenAsync(3, "trees");
        await DashboardChangeTests.SignInAsync(page);
        var choice = page.GetByLabel("Leader of root");
        for (var move = 0; move < 4; move++)
        {
            var other = await choice.InputValueAsync() == "1" ? "2" : "1";
            await choice.FocusAsync();
            await choice.SelectOptionAsync(other);

            var response = await page.RunAndWaitForResponseAsync(
                () => DashboardChangeTests.PressAsync(page, "Transfer"), r => r.Request.Method == "POST");

            Assert.Equal(200, response.Status);
            await Expect(page.Locator(".head")).ToContainTextAsync($"server {other} leads");
            await Expect(choice).ToHaveValueAsync(other);
        }

        await page.CloseAsync();
        await ensemble.AllServeAsync();
    }

    [Fact]
    public async Task Suspended_leader_is_never_shown_as_one_of_several()
    {
        var leader = await ensemble.AllServeAsync();
        var page = await ensemble.OpenAsync((leader % 3) + 1);
        await Expect(page.Locator("h1")).ToContainTextAsync($"Server {leader} leads. 3 of 3 servers serve.");
        var verdicts = await page.EvaluateHandleAsync(
            """
            () => {
              const [main, seen] = [document.querySelector("main"), new Set()];
              new MutationObserver(() => seen.add(main.querySelector(".verdict > div").textContent))
                .observe(main, { subtree: true, childList: true, characterData: true });
              return seen;
            }
            """);

        ensemble.Signal(leader, Signals.Stop);
        try
        {
            await Expect(page.Locator("h1")).ToContainTextAsync("2 of 3 servers serve.");
            await Expect(page.Locator(".findings")).ToContainTextAsync($"Server {leader} does not respond");
        }
        finally
        {
            ensemble.Signal(leader, Signals.Continue);
        }

        await ensemble.AllServeAsync();
        await Expect(page.Locator(".condition")).ToHaveTextAsync("Healthy");
        var seen = await verdicts.EvaluateAsync<string[]>("seen => [...seen]");
        Assert.DoesNotContain(seen, text => text.StartsWith("Down", StringComparison.Ordinal));
        await page.CloseAsync();
    }

    [Fact]
    public async Task Reports_name_their_tree_and_repeat_their_query_in_another_one()
    {
        var page = await ensemble.OpenAsync(1, "trees");
        await DashboardChangeTests.SignInAsync(page);
        await DashboardChangeTests.PressAsync(page, "New tree");
        await page.GetByLabel("Name of the new tree").FillAsync("orders");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByLabel("Leader of orders")).ToBeVisibleAsync();
        try
        {
            await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
            {
                Servers = ConnectString.Parse($"127.0.0.1:{ensemble.ClientPort(1)}"),
                ClusterId = "shop",
                Tree = "orders",
            });
            await using var held = await new DistributedLock(client, "/billing").AcquireAsync();

            await FindsAsync("top?show=memory&path=/billing", "of data take about");
            await FindsAsync("locks?path=/billing", "holds");
            var session = await page.Locator(".lock td code").InnerTextAsync();
            await FindsAsync($"sessions?id={session}", "1 ephemeral node");
        }
        finally
        {
            await page.GotoAsync("/#/trees");
            await DashboardChangeTests.PressAsync(page, "Delete orders");
            await DashboardChangeTests.PressAsync(page, "Delete tree");
            await Expect(page.GetByLabel("Leader of orders")).ToHaveCountAsync(0);
            await page.CloseAsync();
        }

        async Task FindsAsync(string address, string text)
        {
            var trees = page.GetByRole(AriaRole.Navigation, new() { Name = "Tree", Exact = true });
            await page.GotoAsync($"/#/{address}");
            await Expect(page.Locator("main")).ToContainTextAsync("This page shows only the tree root");
            await Expect(trees.Locator("[aria-current]")).ToHaveTextAsync("root");
            await page.FitsAsync($"tree-{address.Split('?')[0]}");
            await trees.GetByRole(AriaRole.Link, new() { Name = "orders" }).ClickAsync();
            await Expect(page.Locator("main")).ToContainTextAsync(text);
            await Expect(trees.Locator("[aria-current]")).ToHaveTextAsync("orders");
        }
    }
}
