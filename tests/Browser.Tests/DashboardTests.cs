using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Core.Tree;
using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests the dashboard in a browser. After each test all servers must be running.</summary>
[Collection(DashboardCollection.Name)]
public sealed partial class DashboardTests(BrowserEnsemble ensemble)
{
    private const string Hostile = "<img src=x onerror=\"document.title='broken'\">";
    private static readonly string[] Pages =
    [
        "", "trees", "nodes", "nodes?path=/zookeeper&past=below", "locks", "top", "top?show=memory", "sessions",
        "transactions", "messages", "messages?show=election",
    ];

    [Fact]
    public async Task Dashboard_escapes_HTML_in_node_names_and_data_and_sanitizes_file_names()
    {
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/" + Hostile, Encoding.UTF8.GetBytes("<script>document.title='broken'</script>"));
        var page = await ensemble.OpenAsync(1, "nodes");
        await page.GetByRole(AriaRole.Link, new() { Name = Hostile }).ClickAsync();
        await Expect(page.Locator("pre.data")).ToHaveTextAsync("<script>document.title='broken'</script>");
        await Expect(page.Locator(".path [aria-current]")).ToHaveTextAsync(Hostile);
        await Expect(page.Locator("main img, main script")).ToHaveCountAsync(0);
        var file = await page.RunAndWaitForDownloadAsync(() => page.GetByRole(AriaRole.Button, new() { Name = "Download" }).ClickAsync());
        Assert.Matches(HarmlessName(), file.SuggestedFilename);
        await Expect(page).ToHaveTitleAsync("Nodes · shop");
        await page.CloseAsync();
    }

    [Fact]
    public async Task Every_dashboard_page_fits_phone_and_desktop_widths_without_script_errors()
    {
        var page = await ensemble.OpenAsync(2);
        var errors = new List<string>();
        page.PageError += (_, error) => errors.Add(error);
        page.Console += (_, message) =>
        {
            if (message.Type == "error")
            {
                errors.Add(message.Text);
            }
        };
        foreach (var path in Pages)
        {
            await page.GotoAsync("/#/" + path);
            await Expect(page.Locator("#top nav a[aria-current]")).ToHaveCountAsync(1);
            await Expect(page.Locator("main h1, main .path")).ToBeVisibleAsync();
            foreach (var width in new[] { 1280, 390 })
            {
                await page.SetViewportSizeAsync(width, 800);
                Assert.True(await page.EvaluateAsync<int>("document.documentElement.scrollWidth") <= width, $"'{path}' is wider than {width} pixels");
            }
        }

        Assert.Empty(errors);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Dashboard_nodes_are_accessible_by_keyboard_and_protected_by_their_ACLs()
    {
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/a-secret", "of the shop"u8.ToArray(), acl: new AclList([new AclEntry(Permissions.All, "digest", "joe:aGFzaA==")]));
        var page = await ensemble.OpenAsync(3, "nodes");
        await page.GetByRole(AriaRole.Link, new() { Name = "zookeeper" }).FocusAsync();
        await page.Keyboard.PressAsync("ArrowUp");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.Locator("main")).ToContainTextAsync("The node's ACL does not allow you to read its children and data");
        await page.GetByRole(AriaRole.Button, new() { Name = "Sign in" }).FocusAsync();
        await page.Keyboard.PressAsync("Enter");
        await page.GetByLabel("Token, or user:password").FillAsync("a wrong one");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByRole(AriaRole.Alert)).ToContainTextAsync("The token differs");
        await page.GetByLabel("Token, or user:password").FillAsync(BrowserEnsemble.Token);
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.Locator("pre.data")).ToHaveTextAsync("of the shop");
        await page.CloseAsync();
    }

    [Fact]
    public async Task Dashboard_shows_the_remaining_servers_during_failures_and_reconnects()
    {
        var probe = await ensemble.OpenAsync(1);
        await Expect(probe.Locator("h1")).ToContainTextAsync("3 of 3 servers serve");
        var leader = int.Parse(LeaderName().Match(await probe.Locator("h1").InnerTextAsync()).Groups[1].Value, null);
        await probe.CloseAsync();
        var (here, other) = (leader == 1 ? 2 : 1, leader == 3 ? 2 : 3);
        var page = await ensemble.OpenAsync(here);

        await ensemble.KillAsync(leader);
        await Expect(page.Locator("h1")).ToContainTextAsync("2 of 3 servers serve");
        await Expect(page.Locator(".condition")).ToContainTextAsync("Degraded");
        await Expect(page.Locator(".findings")).ToContainTextAsync($"Server {leader} does not respond. The others continue to serve, but lose their quorum if one more fails.");
        await ShowsTheRestAsync(page, $"Server {leader} does not respond");

        await ensemble.KillAsync(other);
        await page.GotoAsync("/#/");
        await Expect(page.Locator("h1")).ToContainTextAsync("No leader: 1 of 3 voting servers are available.");
        await Expect(page.Locator(".findings")).ToContainTextAsync("Start server ");
        await Expect(page.Locator(".plot")).ToHaveCountAsync(3);
        await ShowsTheRestAsync(page, "do not respond");

        await page.GotoAsync("/#/");
        await ensemble.KillAsync(here);
        await Expect(page.Locator("#link")).ToContainTextAsync($"Server {here}, which serves this page, has not responded since");
        await Expect(page.Locator("h1")).ToContainTextAsync("No leader");
        foreach (var server in new[] { leader, other, here })
        {
            ensemble.Start(server);
        }

        await Expect(page.Locator("h1")).ToContainTextAsync("3 of 3 servers serve");
        await Expect(page.Locator("#link")).ToBeHiddenAsync();
        await Task.WhenAll(Enumerable.Range(1, 3).Select(ensemble.ServesAsync));
        await page.CloseAsync();
    }

    private static async Task ShowsTheRestAsync(IPage page, string missing)
    {
        await page.GotoAsync("/#/nodes");
        await Expect(page.GetByRole(AriaRole.Link, new() { Name = "zookeeper" })).ToBeVisibleAsync();
        foreach (var path in new[] { "trees", "top", "sessions", "transactions", "messages", "messages?show=election" })
        {
            await page.GotoAsync("/#/" + path);
            await Expect(page.Locator("main .problem").First).ToContainTextAsync(missing);
        }
    }

    [GeneratedRegex(@"Server (\d) leads")]
    private static partial Regex LeaderName();

    [GeneratedRegex(@"^[\w-]+\.data$")]
    private static partial Regex HarmlessName();
}
