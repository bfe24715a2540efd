using System.Net;
using GrainKeeper.Silo.Admin;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the dashboard in a site that authorizes its users itself, and may use the Authorization header for that.</summary>
public sealed class DashboardAuthenticationTests
{
    private const string TokenOfSite = "Bearer a token of the site";

    [Theory]
    [InlineData(true, TokenOfSite, 200, "ip:127.0.0.1")]
    [InlineData(true, null, 200, "ip:127.0.0.1")]
    [InlineData(true, "Bearer a token of this test", 200, "super:")]
    [InlineData(false, TokenOfSite, 401, null)]
    [InlineData(false, null, 401, null)]
    public async Task User_that_the_site_has_authorized_reads_as_an_anonymous_client_although_clients_need_SASL(bool isAuthorized, string? authorization, int status, string? identities)
    {
        await using var port = await AdminServerHarness.OpenAsync(AdminServerHarness.Configuration with { Replica = AdminServerHarness.Configuration.Replica with { RequiredSchemes = ["sasl"] } });
        var request = CreateRequest(isAuthorized, authorization);
        string? seen = null;

        await port.Authentication.AuthenticateAsClient((_, caller) =>
        {
            seen = string.Join(' ', caller.Identities.ToArray().Select(i => $"{i.Scheme}:{i.Id}"));
            return Task.CompletedTask;
        })(request);

        Assert.Equal((status, identities), (request.Response.StatusCode, seen));
    }

    [Theory]
    [InlineData(true, "192.0.2.1", null, 204)]
    [InlineData(false, "192.0.2.1", null, 401)]
    [InlineData(false, "192.0.2.1", "digest any:password", 401)]
    [InlineData(false, "192.0.2.1", "Bearer a token of this test", 204)]
    [InlineData(false, "::ffff:127.0.0.1", null, 204)]
    public async Task Without_remote_reads_only_this_machine_and_the_administrator_read(
        bool remoteReads, string address, string? authorization, int status)
    {
        var usual = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(
            usual with { Admin = usual.Admin with { RemoteReads = remoteReads } });
        var request = CreateRequest(isAuthorized: false, authorization);
        request.Connection.RemoteIpAddress = IPAddress.Parse(address);

        await port.Authentication.AuthenticateAsClient((context, _) =>
        {
            context.Response.StatusCode = StatusCodes.Status204NoContent;
            return Task.CompletedTask;
        })(request);

        Assert.Equal(status, request.Response.StatusCode);
    }

    [Fact]
    public async Task Sign_in_with_a_wrong_token_fails_although_the_site_has_authorized_the_user()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        var request = CreateRequest(isAuthorized: true, TokenOfSite);

        await port.Authentication.Authenticate((_, _) => Task.CompletedTask, isSignIn: true)(request);

        Assert.Equal(StatusCodes.Status401Unauthorized, request.Response.StatusCode);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Certificate_identifies_the_caller_except_in_a_sign_in(bool isSignIn)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        var request = CreateRequest(isAuthorized: false, authorization: null);
        request.Features.Set(new ClientSubjectFeature("CN=operator"));
        bool? isIdentified = null;

        await port.Authentication.Authenticate(
            (_, caller) => Task.FromResult(isIdentified = caller.Has("x509")), isSignIn)(request);

        Assert.Equal(!isSignIn, isIdentified);
    }

    [Theory]
    [InlineData("ops.example", null, 200, "false")]
    [InlineData("ops.example", "Bearer a token of this test", 200, "true")]
    [InlineData("ops.example", "Bearer wrong", 401, "admin.tokenFile")]
    [InlineData("other.example", null, 421, "admin.hostNames")]
    [Trait("Tier", "Full")]
    public async Task Password_of_a_listed_proxy_is_ignored(string host, string? own, int status, string text)
    {
        var usual = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(
            usual with { Admin = usual.Admin with { HostNames = ["OPS.example:8443"] } });
        var headers = port.Client.DefaultRequestHeaders;
        (headers.Host, headers.Authorization) = (host, new("Basic", "YTpi"));
        if (own is not null)
        {
            headers.Add("X-GrainKeeper-Authorization", own);
        }

        var answer = await port.GetAsync("/api/who");

        Assert.Equal(status, answer.Status);
        Assert.Contains(text, answer.Text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("host1", 200)]
    [InlineData("keeper.internal", 200)]
    [InlineData("rebound.example", 401)]
    [Trait("Tier", "Full")]
    public async Task Anonymous_request_needs_a_host_name_of_this_server(string host, int status)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        var request = CreateRequest(isAuthorized: false, authorization: null);
        request.Request.Host = new HostString(host);

        await port.Authentication.Authenticate((_, _) => Task.CompletedTask)(request);

        Assert.Equal(status, request.Response.StatusCode);
    }

    [Theory]
    [InlineData("127.0.0.1", "localhost", "Accept", 204)]
    [InlineData("192.0.2.1", "localhost", "Accept", 403)]
    [InlineData("127.0.0.1", "rebound.example", "Accept", 403)]
    [InlineData("127.0.0.1", "localhost", "X-Forwarded-For", 403)]
    [Trait("Tier", "Full")]
    public async Task Pages_in_a_site_serve_only_this_machine(string address, string host, string header, int status)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.WebHost.UseKestrelCore();
        builder.Services.AddRoutingCore().AddSingleton<IAdminRoutes, OnePage>()
            .AddSingleton(new PageAccessFilter(new AdminAuthorization(AdminServerHarness.Configuration)));
        await using var site = builder.Build();
        site.MapGrainKeeper();
        var request = CreateRequest(isAuthorized: false, authorization: null);
        (request.Connection.RemoteIpAddress, request.Request.Host) = (IPAddress.Parse(address), new HostString(host));
        request.Request.Headers[header] = "any";

        await ((IEndpointRouteBuilder)site).DataSources.Single().Endpoints.Single().RequestDelegate!(request);

        Assert.Equal(status, request.Response.StatusCode);
    }

    private static DefaultHttpContext CreateRequest(bool isAuthorized, string? authorization)
    {
        var context = new DefaultHttpContext { Connection = { RemoteIpAddress = IPAddress.Loopback }, Request = { Host = new HostString("localhost"), Headers = { Authorization = authorization } } };
        context.Features.Set(isAuthorized ? HostAuthorizedFeature.Instance : null);
        return context;
    }

    private sealed class OnePage : IAdminRoutes
    {
        public void Map(IEndpointRouteBuilder routes) => routes.MapGet("/page", context =>
        {
            context.Response.StatusCode = StatusCodes.Status204NoContent;
            return Task.CompletedTask;
        });
    }
}
