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
}
