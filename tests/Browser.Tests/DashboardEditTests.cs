using GrainKeeper.Client;
using Microsoft.Playwright;
using static GrainKeeper.Browser.Tests.DashboardChangeTests;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests that a change of a node loses neither the user's draft nor the data of other clients.</summary>
[Collection(DashboardCollection.Name)]
public sealed class DashboardEditTests(BrowserEnsemble ensemble) : IAsyncLifetime
{
    private const string Theirs = "<img src=x> theirs";
    private readonly string _path = $"/edited-{Guid.NewGuid():N}";
    private GrainKeeperClient _client = null!;
    private IPage _page = null!;

    private ILocator Alert => _page.GetByRole(AriaRole.Alert);

    private ILocator Draft => _page.GetByLabel("New data");

    private ILocator Data => _page.Locator("pre.data");

    public async Task InitializeAsync()
    {
        _client = await ensemble.ConnectAsync();
        _page = await ensemble.OpenAsync(1, "nodes");
        await SignInAsync(_page);
    }

    public async Task DisposeAsync()
    {
        await _page.CloseAsync();
        if (await _client.ExistsAsync(_path) is not null)
        {
            await _client.DeleteSubtreeAsync(_path);
        }

        await _client.DisposeAsync();
    }

    [Fact]
    public async Task Save_does_not_overwrite_a_node_that_was_deleted_and_created_again()
    {
        await EditAsync();
        await _page.BeforeNextAsync("node/set", CreateAgainAsync);

        await PressAsync(_page, "Save");

        await Expect(Alert).ToContainTextAsync("The node has been changed since you opened it");
        await Expect(Data).ToHaveTextAsync(Theirs);
        await Expect(Draft).ToHaveValueAsync("mine");
        Assert.Equal(Theirs, await _client.GetTextAsync(_path));
    }

    [Fact]
    public async Task Delete_keeps_a_node_that_was_deleted_and_created_again()
    {
        await OpenAsync("first"u8.ToArray());
        await _page.BeforeNextAsync("node/delete", CreateAgainAsync);

        await PressAsync(_page, "Delete");
        await ConfirmAsync("Delete");

        await Expect(Alert).ToContainTextAsync("deleted and created again");
        await Expect(Data).ToHaveTextAsync(Theirs);
        Assert.Equal(Theirs, await _client.GetTextAsync(_path));
    }

    [Fact]
    public async Task Data_that_ends_in_an_incomplete_character_is_binary()
    {
        await OpenAsync([.. "caf"u8, 0xe9]);
        await Expect(Data).ToContainTextAsync("63 61 66 e9");

        await PressAsync(_page, "Edit");
        await Expect(_page.Locator(".edit")).ToContainTextAsync("The data is not plain text");
        await Expect(Draft).ToHaveCountAsync(0);
        await PressAsync(_page, "Save");
        await Expect(_page.Locator(".edit input:invalid")).ToBeFocusedAsync();
        Assert.Equal(0, (await _client.GetDataAsync(_path)).Stat.Version);

        await _page.Locator(".edit input").SetInputFilesAsync(
            new FilePayload { Name = "tea", MimeType = "text/plain", Buffer = [.. "th"u8, 0xe9] });
        await PressAsync(_page, "Save");
        await Expect(Data).ToContainTextAsync("74 68 e9");
        await _page.GetByRole(AriaRole.Link, new() { Name = "history", Exact = true }).ClickAsync();
        await Expect(_page.Locator(".history ins")).ToContainTextAsync(["74 68 e9", "63 61 66 e9"]);
    }

    [Theory]
    [InlineData("\ufeff\r\ncafé\r\n", 1)]
    [InlineData("€", 10_000)]
    public async Task Text_that_is_saved_without_typing_keeps_its_bytes(string part, int times)
    {
        var bytes = System.Text.Encoding.UTF8.GetBytes(string.Concat(Enumerable.Repeat(part, times)));
        await OpenAsync(bytes);

        await PressAsync(_page, "Edit");
        await PressAsync(_page, "Save");

        await Expect(_page.Locator(".detail")).ToContainTextAsync("version 1");
        Assert.Equal(bytes, (await _client.GetDataAsync(_path)).Data.ToArray());
    }

    [Fact]
    public async Task Draft_is_shown_with_another_change_and_replaces_only_the_confirmed_version()
    {
        await EditAsync();
        await _client.PutTextAsync(_path, Theirs);

        await Expect(Data).ToHaveTextAsync(Theirs);
        await Expect(Alert).ToContainTextAsync("The node has been changed since you opened it");
        await Expect(Draft).ToBeFocusedAsync();
        await _page.FitsAsync("conflict");
        await PressAsync(_page, "Save");
        await _client.PutTextAsync(_path, "third");
        var refusal = await _page.RunAndWaitForResponseAsync(
            () => ConfirmAsync("Overwrite"), response => response.Request.Method == "POST");
        Assert.Equal(409, refusal.Status);
        await Expect(Data).ToHaveTextAsync("third");
        await Expect(Alert).ToContainTextAsync("Compare your draft");
        await Expect(Draft).ToHaveValueAsync("mine");

        await PressAsync(_page, "Save");
        await ConfirmAsync("Overwrite");
        await Expect(Data).ToHaveTextAsync("mine");
        Assert.Equal("mine", await _client.GetTextAsync(_path));
    }

    [Fact]
    public async Task Draft_of_a_deleted_node_stays_and_can_create_it_again()
    {
        await EditAsync();
        await _client.DeleteAsync(_path);

        await Expect(Alert).ToContainTextAsync("The node has been deleted since you opened it");
        await Expect(Draft).ToHaveValueAsync("mine");
        await _page.FitsAsync("deleted");
        await PressAsync(_page, "Save");
        await ConfirmAsync("Create again");

        await Expect(Data).ToHaveTextAsync("mine");
        Assert.Equal("mine", await _client.GetTextAsync(_path));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Sequential_create_without_a_response_is_repeated_only_on_request(bool browserRepeats)
    {
        await OpenAsync("parent"u8.ToArray());
        await _page.OnNextAsync("node/create", async route =>
        {
            await route.FetchAsync();
            await (browserRepeats ? route.ContinueAsync() : route.AbortAsync());
        });
        await PressAsync(_page, "New child");
        await _page.GetByLabel("Name", new() { Exact = true }).FillAsync("job-");
        await _page.GetByLabel("sequential").CheckAsync();

        await PressAsync(_page, "Create");

        await Expect(Alert).ToContainTextAsync("The node may have been created");
        await Expect(_page.Locator(".children:not(.beside) li a")).ToHaveTextAsync(["job-0000000000"]);
        await _page.FitsAsync("uncertain");
        await PressAsync(_page, "Create");
        await ConfirmAsync("Cancel");
        Assert.Equal(1, (await _client.GetDataAsync(_path)).Stat.NumChildren);
        await PressAsync(_page, "Create");
        await ConfirmAsync("Create another");
        await Expect(_page.Locator(".children li a")).ToHaveTextAsync(["job-0000000000", "job-0000000001"]);
    }

    [Fact]
    public async Task Refusal_of_a_deletion_stays_while_the_page_is_updated()
    {
        await OpenAsync("parent"u8.ToArray());
        await _client.CreateAsync($"{_path}/a");

        await PressAsync(_page, "Delete");
        await ConfirmAsync("Delete");
        await Expect(_page.Locator("main")).ToContainTextAsync("The node has children");
        await _client.CreateAsync($"{_path}/b");

        await Expect(_page.Locator(".children li a")).ToHaveTextAsync(["a", "b"]);
        await Expect(Alert).ToContainTextAsync("The node has children");
        await _page.FitsAsync("refusal");
        await _page.Locator(".children li a").First.ClickAsync();
        await Expect(Alert).ToHaveCountAsync(0);
    }

    [Fact]
    public async Task Only_zookeeper_and_the_nodes_below_it_cannot_be_deleted()
    {
        foreach (var name in new[] { "zookeeper", "zookeeper/quota" })
        {
            await _page.GotoAsync($"/#/nodes?path=/{name}");
            await Expect(_page.Locator(".path")).ToHaveTextAsync($"root/{name}");
            await Expect(_page.Locator(".views")).ToBeVisibleAsync();
            await Expect(_page.Locator(".views button")).ToHaveCountAsync(0);
        }

        await _client.CreateAsync("/zookeeper-backup");
        await _page.GotoAsync("/#/nodes?path=/zookeeper-backup");
        await PressAsync(_page, "Delete");
        await ConfirmAsync("Delete");

        await Expect(_page.Locator(".path")).ToHaveTextAsync("root");
        Assert.Null(await _client.ExistsAsync("/zookeeper-backup"));
    }

    private async Task OpenAsync(byte[] data)
    {
        await _client.CreateAsync(_path, data);
        await _page.GotoAsync($"/#/nodes?path={_path}");
        await Expect(Data).ToBeVisibleAsync();
    }

    private async Task EditAsync()
    {
        await OpenAsync("first"u8.ToArray());
        await PressAsync(_page, "Edit");
        await Draft.FillAsync("mine");
    }

    private async Task CreateAgainAsync()
    {
        await _client.DeleteAsync(_path);
        await _client.CreateAsync(_path, System.Text.Encoding.UTF8.GetBytes(Theirs));
    }

    private Task ConfirmAsync(string button) =>
        _page.GetByRole(AriaRole.Dialog).GetByRole(AriaRole.Button, new() { Name = button }).ClickAsync();
}
