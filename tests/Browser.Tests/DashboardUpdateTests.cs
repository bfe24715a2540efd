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
}
