using GrainKeeper.Core.Tree;
using Microsoft.Playwright;
using static GrainKeeper.Browser.Tests.DashboardChangeTests;
using static Microsoft.Playwright.Assertions;

namespace GrainKeeper.Browser.Tests;

/// <summary>Tests that the pages follow the user's credentials, and explain what these do not permit.</summary>
[Collection(DashboardCollection.Name)]
public sealed class DashboardSignInTests(BrowserEnsemble ensemble)
{
    [Fact]
    public async Task Wrong_password_of_the_administrator_is_an_error()
    {
        var page = await ensemble.OpenAsync(1, "nodes");
        await PressAsync(page, "Sign in");
        await page.GetByLabel("Token, or user:password").FillAsync("super:coffee");
        await page.Keyboard.PressAsync("Enter");

        await Expect(page.GetByRole(AriaRole.Alert)).ToContainTextAsync("The administrator's password is wrong");
        await page.FitsAsync("password");
        await page.GetByLabel("Token, or user:password").FillAsync(BrowserEnsemble.Administrator);
        await page.Keyboard.PressAsync("Enter");
        await Expect(page.Locator(".who")).ToHaveTextAsync("administrator Sign out");
        await page.CloseAsync();
    }

    [Fact]
    public async Task Wrong_password_of_a_user_is_an_error_at_a_protected_node()
    {
        await using var client = await ensemble.ConnectAsync();
        await client.CreateAsync("/of-joe", acl: new([new AclEntry(Permissions.All, "digest", "joe:aGFzaA==")]));
        var page = await ensemble.OpenAsync(1, "nodes?path=/of-joe");

        await SignInAsync(page, "joe:coffee");

        await Expect(page.GetByRole(AriaRole.Alert)).ToContainTextAsync("the password is wrong");
        await Expect(page.Locator(".hint")).ToContainTextAsync("You are signed in as joe, whose password");
        await page.FitsAsync("user");
        await page.CloseAsync();
        await client.DeleteAsync("/of-joe");
    }

    [Fact]
    public async Task Pages_explain_their_missing_controls_until_the_administrator_signs_in()
    {
        await using var client = await ensemble.ConnectAsync();
        var page = await ensemble.OpenAsync(1, "nodes");
        var hint = page.Locator(".hint");
        await Expect(hint).ToHaveTextAsync("Sign in as the administrator to create, edit and delete nodes.");
        await page.GotoAsync($"/#/sessions?id=0x{client.SessionId:x}");
        await Expect(hint).ToHaveTextAsync("Sign in as the administrator to end this session.");
        await page.GotoAsync("/#/trees");
        await Expect(hint).ToContainTextAsync("Sign in as the administrator to create and delete trees");
        await page.FitsAsync("hint");

        await SignInAsync(page);

        await Expect(hint).ToHaveCountAsync(0);
        await page.CloseAsync();
    }

    [Fact]
    public async Task Sign_out_removes_the_protected_siblings_of_a_leaf()
    {
        await using var client = await ensemble.ConnectAsync();
        var unlisted = new AclList([new AclEntry(Permissions.Create | Permissions.Delete, "world", "anyone")]);
        var readable = new AclList([new AclEntry(Permissions.Read, "world", "anyone")]);
        await client.CreateAsync("/unlisted", acl: unlisted);
        await client.CreateAsync("/unlisted/known", "text"u8.ToArray(), acl: readable);
        await client.CreateAsync("/unlisted/secret", acl: readable);
        var page = await ensemble.OpenAsync(1);
        await SignInAsync(page);
        await page.GotoAsync("/#/nodes?path=/unlisted/known");
        await Expect(page.Locator(".children li a")).ToHaveTextAsync(["known", "secret"]);

        await PressAsync(page, "Sign out");

        await Expect(page.Locator("pre.data")).ToHaveTextAsync("text");
        await Expect(page.Locator(".children li a")).ToHaveCountAsync(0);
        await page.CloseAsync();
        foreach (var path in new[] { "/unlisted/known", "/unlisted/secret", "/unlisted" })
        {
            await client.DeleteAsync(path);
        }
    }
}
