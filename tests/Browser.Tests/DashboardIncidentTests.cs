using System.Text.RegularExpressions;
using GrainKeeper.Client;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Finds the causes of incidents. GRAINKEEPER_SCREENSHOTS names a folder for pictures of each page.</summary>
[Collection(DashboardCollection.Name)]
public sealed partial class DashboardIncidentTests(BrowserEnsemble ensemble)
{
    [Fact]
    public async Task Dashboard_names_each_culprit_among_100_harmless_clients()
    {
        var page = await ensemble.OpenAsync(2);
        await using var incidents = new StagedIncidents(server => new()
        {
            Servers = ConnectString.Parse($"127.0.0.1:{ensemble.ClientPort(server)}"), ClusterId = "shop",
        });
        await incidents.StageAsync();
        var first = page.Locator(".report tbody tr").First;

        await FollowAsync("Top");
        await ShowsAsync("load", first, "poller", "/shop/prices");
        await FollowAsync("memory");
        await ShowsAsync("memory", first, "mostly in /shop/cache/images", "8.0 MiB");
        await page.GotoAsync("/#/nodes?path=/shop/limit&past");
        await ShowsAsync("history", page.Locator(".history li").First, "deploy", Environment.MachineName, "digest:ci");
        await Expect(page.Locator(".children li").First).ToHaveTextAsync("cache33 below8.0 MiB");
        await FollowAsync("Sessions");
        await ShowsAsync("sessions", first, "worker-");
        await FollowAsync("Locks");
        await ShowsAsync("locks", first, "holds", "billing", Environment.MachineName);

        await DashboardChangeTests.SignInAsync(page);
        await first.GetByRole(AriaRole.Link).ClickAsync();
        await ShowsAsync("session", page.Locator(".facts"), "digest:billing");
        await page.GetByRole(AriaRole.Button, new() { Name = "End session" }).ClickAsync();
        await page.GetByRole(AriaRole.Dialog).GetByRole(AriaRole.Button, new() { Name = "End session" }).ClickAsync();
        await FollowAsync("/shop/locks/invoices");
        await Expect(page.Locator("h1")).ToHaveTextAsync("1 lock");
        await Expect(first).ToContainTextAsync("worker-0");
        Assert.True(incidents.Held.Lost.IsCancellationRequested);

        await incidents.StageCycleAsync("<img src=x>", "refunds");
        await FollowAsync("Locks");
        await ShowsAsync("cycle", page.Locator(".lock").First, "sessions wait for each other", "<img src=x>");
        await FollowAsync("Ensemble");
        await Expect(page.Locator(".servers tbody .version").First).ToHaveTextAsync(Version());
        await ShowsAsync("ensemble", page.Locator(".servers tbody .size").First, "MiB of");
        await page.CloseAsync();
        await using var client = await ensemble.ConnectAsync();
        await client.DeleteSubtreeAsync("/shop");

        Task FollowAsync(string link) =>
            page.GetByRole(AriaRole.Link, new() { Name = link, Exact = true }).ClickAsync();

        async Task ShowsAsync(string name, ILocator part, params string[] texts)
        {
            await Task.WhenAll(texts.Select(text => Expect(part).ToContainTextAsync(text)));
            await page.FitsAsync(name);
        }
    }

    [GeneratedRegex(@"^\d+\.\d+\.\d+")]
    private static partial Regex Version();
}
