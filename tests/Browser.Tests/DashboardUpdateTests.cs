using GrainKeeper.Client;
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
}
