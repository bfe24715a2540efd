using Microsoft.Playwright;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests changes through the dashboard, which only the administrator may make.</summary>
[Collection(DashboardCollection.Name)]
public sealed class DashboardChangeTests(BrowserEnsemble ensemble)
{
    [Fact]
    public async Task History_shows_a_change_in_the_middle_of_a_long_value()
    {
        await using var client = await ensemble.ConnectAsync();
        var text = string.Concat(Enumerable.Repeat("größe € ", 10_000));
        await client.CreateAsync("/long", System.Text.Encoding.UTF8.GetBytes($"{text}ärmer {text}"));
        await client.SetDataAsync("/long", System.Text.Encoding.UTF8.GetBytes($"{text}öfter {text}"));

        var page = await ensemble.OpenAsync(1, "nodes?path=/long&past");

        await Expect(page.Locator(".history del")).ToHaveTextAsync("ärmer");
        await Expect(page.Locator(".history ins")).ToHaveTextAsync("öfter");
        await page.CloseAsync();
        await client.DeleteAsync("/long");
    }

    [Fact]
    public async Task Nodes_can_be_created_edited_and_deleted_by_keyboard_with_history()
    {
        var page = await ensemble.OpenAsync(2, "nodes");
        await Expect(page.GetByRole(AriaRole.Button, new() { Name = "New child" })).ToHaveCountAsync(0);
        await SignInAsync(page);
        await PressAsync(page, "New child");
        await Expect(page.GetByLabel("Name", new() { Exact = true })).ToBeFocusedAsync();
        await page.Keyboard.TypeAsync("greeting");
        await page.Keyboard.PressAsync("Tab");
        await page.Keyboard.TypeAsync("good morning");
        await PressAsync(page, "Create");
        await Expect(page.Locator("pre.data")).ToHaveTextAsync("good morning");

        await PressAsync(page, "Edit");
        await page.GetByLabel("New data").FillAsync("good evening");
        await PressAsync(page, "Save");
        await Expect(page.Locator("pre.data")).ToHaveTextAsync("good evening");

        // Adds the first child to a node without children.
        await PressAsync(page, "New child");
        await page.Keyboard.TypeAsync("reply");
        await PressAsync(page, "Create");
        await Expect(page.Locator(".path [aria-current]")).ToHaveTextAsync("reply");
        await PressAsync(page, "Delete");
        await page.Keyboard.PressAsync("Tab");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.Locator(".path [aria-current]")).ToHaveTextAsync("greeting");

        await page.GetByRole(AriaRole.Link, new() { Name = "history", Exact = true }).PressAsync("Enter");
        await Expect(page.Locator(".history li").First).ToContainTextAsync("Changed");
        await Expect(page.Locator(".history li").First.Locator("pre")).ToHaveTextAsync("good morningevening");
        await Expect(page.Locator(".history li").Last).ToContainTextAsync("Created");

        await PressAsync(page, "Delete");
        await Expect(page.GetByRole(AriaRole.Dialog)).ToContainTextAsync("Delete /greeting?");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByRole(AriaRole.Dialog)).ToHaveCountAsync(0);
        await Expect(page.Locator(".path [aria-current]")).ToHaveTextAsync("greeting");
        await PressAsync(page, "Delete");
        await page.Keyboard.PressAsync("Tab");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByRole(AriaRole.Link, new() { Name = "zookeeper" })).ToBeVisibleAsync();
        await Expect(page.GetByRole(AriaRole.Link, new() { Name = "greeting" })).ToHaveCountAsync(0);
        await page.CloseAsync();
    }

    [Theory]
    [InlineData("$http_host")]
    [InlineData("$proxy_host")]
    public async Task Dashboard_works_behind_nginx_with_a_password_another_name_and_a_prefix(string host)
    {
        using var directory = new TemporaryDirectory();
        var port = LoopbackPorts.Take();
        var location = Repository.Read("docs/use/security.md").Split("```nginx")[1].Split("```")[0]
            .Replace("/etc/nginx", directory.Path, StringComparison.Ordinal)
            .Replace("$http_host", host, StringComparison.Ordinal)
            .Replace("http://127.0.0.1:8080/", ensemble.AddressOf(2), StringComparison.Ordinal);
        await File.WriteAllTextAsync(directory.Below("keeper.passwd"), "ann:{PLAIN}tea\n");
        await File.WriteAllTextAsync(directory.Below("nginx.conf"), $$"""
            daemon off; master_process off; pid pid; events {}
            http { access_log off; server { listen 127.0.0.1:{{port}}; {{location}} } }
            """);
        using var nginx = ChildProcess.Start("/usr/sbin/nginx", ["-p", directory.Path, "-c", "nginx.conf"]);
        await Eventually.Is(() => File.Exists(directory.Below("pid")), () => nginx.Output);

        var page = await ensemble.OpenAsync(
            new Uri($"http://ops.example.com:{port}/keeper/#/nodes"), new() { Username = "ann", Password = "tea" });
        await Expect(page.GetByRole(AriaRole.Link, new() { Name = "zookeeper" })).ToBeVisibleAsync();
        await SignInAsync(page);
        await PressAsync(page, "New child");
        await page.GetByLabel("Name", new() { Exact = true }).FillAsync("proxied");
        await PressAsync(page, "Create");

        await Expect(page.Locator(".path [aria-current]")).ToHaveTextAsync("proxied");
        await page.CloseAsync();
        await using var client = await ensemble.ConnectAsync();
        await client.DeleteAsync("/proxied");
    }

    [Fact]
    public async Task Edit_does_not_overwrite_a_concurrent_change()
    {
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/contested", "first"u8.ToArray());
        var page = await ensemble.OpenAsync(1, "nodes?path=/contested");
        await SignInAsync(page);
        await PressAsync(page, "Edit");
        await page.GetByLabel("New data").FillAsync("mine");
        await page.BeforeNextAsync("node/set", () => client.SetDataAsync("/contested", "theirs"u8.ToArray()));
        await PressAsync(page, "Save");
        await Expect(page.GetByRole(AriaRole.Alert)).ToContainTextAsync("The node has been changed since you opened it");
        await Expect(page.GetByLabel("New data")).ToHaveValueAsync("mine");
        Assert.Equal("theirs"u8.ToArray(), (await client.GetDataAsync("/contested")).Data.ToArray());
        await page.CloseAsync();
    }

    [Fact]
    public async Task Leadership_of_a_tree_can_be_transferred_to_a_selected_server()
    {
        var page = await ensemble.OpenAsync(3, "trees");
        await SignInAsync(page);
        var choice = page.GetByLabel("Leader of root");
        var leader = await choice.InputValueAsync();
        var other = leader == "1" ? "2" : "1";
        await choice.SelectOptionAsync(other);
        await page.GetByRole(AriaRole.Dialog).GetByRole(AriaRole.Button, new() { Name = "Transfer" }).ClickAsync();
        await page.GotoAsync("/#/");
        await Expect(page.Locator("h1")).ToContainTextAsync($"Server {other} leads. 3 of 3 servers serve.");
        await page.CloseAsync();
    }

    [Fact]
    public async Task Trees_can_be_created_and_are_deleted_only_after_confirmation()
    {
        var page = await ensemble.OpenAsync(2, "trees", width: 390);
        await SignInAsync(page);
        await PressAsync(page, "New tree");
        await page.GetByLabel("Name of the new tree").FillAsync("root");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByRole(AriaRole.Alert)).ToContainTextAsync("The tree root always exists");
        await page.GetByLabel("Name of the new tree").FillAsync("made-here");
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByLabel("Leader of made-here")).ToBeVisibleAsync();

        var row = page.GetByRole(AriaRole.Link, new() { Name = "made-here", Exact = true });
        await PressAsync(page, "Delete made-here");
        await PressAsync(page, "Cancel");
        await Expect(row).ToBeVisibleAsync();
        await PressAsync(page, "Delete made-here");
        await PressAsync(page, "Delete tree");
        await Expect(row).ToHaveCountAsync(0);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Requests_from_another_origin_change_nothing_even_with_a_valid_token()
    {
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/kept");
        var page = await ensemble.OpenAsync(1);
        await page.GotoAsync("about:blank");
        var outcome = await page.EvaluateAsync<string>(
            """
            async ([address, token]) => {
              const ask = mode => fetch(`${address}api/node/delete?path=/kept`, { method: "POST", mode, headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/octet-stream" } }).then(r => r.status, e => e.name);
              return `${await ask("cors")} ${await ask("no-cors")}`;
            }
            """,
            new[] { ensemble.AddressOf(1), BrowserEnsemble.Token });
        Assert.Equal("TypeError TypeError", outcome);
        Assert.NotNull(await client.ExistsAsync("/kept"));
        await page.CloseAsync();
    }

    internal static async Task SignInAsync(IPage page, string proof = BrowserEnsemble.Token)
    {
        await PressAsync(page, "Sign in");
        await page.GetByLabel("Token, or user:password").FillAsync(proof);
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.GetByRole(AriaRole.Button, new() { Name = "Sign out" })).ToBeVisibleAsync();
    }

    internal static Task PressAsync(IPage page, string button) =>
        page.GetByRole(AriaRole.Button, new() { Name = button, Exact = true }).PressAsync("Enter");
}
