using System.Security.Claims;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.Cookies;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>An endpoint with <c>Begins</c> commits at the redirect that follows a form, unless it refuses.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class RedirectTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string Unchanged = JoiningService.Unchanged, Saved = "a=1 old=1";

    [Theory]
    [InlineData("none", "302", "302 /thanks", Saved)]
    [InlineData("cookies", "302", "302 /thanks", Saved)]
    [InlineData("cookies", "303", "303 /thanks", Saved)]
    [InlineData("cookies", "sign-in", "302 /thanks", Saved)]
    [InlineData("cookies", "301", "500", Unchanged)]
    [InlineData("cookies", "307", "500", Unchanged)]
    [InlineData("cookies", "308", "500", Unchanged)]
    [InlineData("cookies", "forbid", "302 /Account/AccessDenied", Unchanged)]
    [InlineData("cookies", "challenge", "500", Unchanged)]
    [InlineData("body", "forbid", "403", Unchanged)]
    [InlineData("body", "challenge", "401", Unchanged)]
    [InlineData("unseen", "302", "500", Unchanged)]
    [InlineData("unseen", "forbid", "500", Unchanged)]
    public async Task Redirect_commits_only_if_it_reports_success(
        string authentication, string answer, string response, string lines)
    {
        await using var service = await StartAsync(authentication);
        using var browser = new HttpClient(new SocketsHttpHandler { UseProxy = false, AllowAutoRedirect = false });
        var cart = await service.CreateCartAsync();

        using var got = await browser.PostAsync($"{service.Http.BaseAddress}{answer}?cart={cart}", null);

        var target = got.Headers.Location is { } place ? new Uri(service.Http.BaseAddress!, place).AbsolutePath : null;
        Assert.Equal((response, lines), ($"{(int)got.StatusCode} {target}".Trim(), await service.ReadAsync(cart)));
    }

    [Fact]
    public async Task Redirect_of_a_called_endpoint_fails_without_preparing()
    {
        await using var service = await StartAsync("cookies");
        var cart = await service.CreateCartAsync();
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        using var response = await transaction.CallAsync(() => service.Http.PostAsync($"/302?cart={cart}", null));

        Assert.Equal((500, false), ((int)response.StatusCode, response.Headers.Contains(TransactionHeaders.Vote)));
        await transaction.CommitAsync();
        Assert.Equal(Unchanged, await service.ReadAsync(cart));
    }

    [Fact]
    public void Authentication_that_precedes_the_client_is_observed_without_the_events_of_a_host()
    {
        var services = new ServiceCollection().AddLogging().AddAuthenticationCore();

        services.AddGrainKeeperClient();

        using var provider = services.BuildServiceProvider();
        Assert.Equal("ObservedAuthentication", provider.GetRequiredService<IAuthenticationService>().GetType().Name);
    }

    private static async Task<IResult> SaveAsync(HttpContext http, Cart cart, string answer)
    {
        await cart.SaveAsync("a");
        if (int.TryParse(answer, out var status))
        {
            http.Response.Headers.Location = "/thanks";
            return Results.StatusCode(status);
        }

        if (answer == "sign-in")
        {
            await http.SignInAsync(new ClaimsPrincipal(new ClaimsIdentity("password")));
            return Results.Redirect("/thanks");
        }

        return answer == "forbid" ? Results.Forbid() : Results.Challenge();
    }

    private async Task<JoiningService> StartAsync(string authentication)
    {
        var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(
            app => app.MapPost("/{answer}", SaveAsync).JoinTransaction<CartStore>(new() { Begins = true }),
            builder =>
            {
                // They follow the registration of the client.
                if (authentication != "none")
                {
                    builder.Services.AddAuthentication().AddCookie(options => options.Events = authentication != "body"
                        ? options.Events
                        : new() { OnRedirectToAccessDenied = Deny, OnRedirectToLogin = Deny });
                    builder.Services.AddDataProtection().UseEphemeralDataProtectionProvider();
                }

                if (authentication == "unseen")
                {
                    builder.Services.AddScoped<IAuthenticationService, OwnAuthentication>();
                }
            });
        return service;

        static Task Deny(BaseContext<CookieAuthenticationOptions> context) => context.Response.WriteAsync("denied");
    }

    private sealed class OwnAuthentication(
        IAuthenticationSchemeProvider schemes,
        IAuthenticationHandlerProvider handlers,
        IClaimsTransformation transform,
        IOptions<AuthenticationOptions> options)
        : AuthenticationService(schemes, handlers, transform, options), ICloneable
    {
        public object Clone() => MemberwiseClone();
    }
}
