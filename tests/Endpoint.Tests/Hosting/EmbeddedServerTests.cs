using System.Globalization;
using System.Net;
using GrainKeeper.Client;
using GrainKeeper.Platform.Threads;
using GrainKeeper.Samples.OwnHost;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Hosting;

/// <summary>Tests a server in an application's own web host, with the sample and the steps of its README.</summary>
public sealed class EmbeddedServerTests
{
    [Fact]
    public async Task Embedded_server_works_beside_application_and_rejects_remote_admin_requests()
    {
        using var directory = new TemporaryDirectory();
        var clientPort = LoopbackPorts.Take();
        await using var site = Site.Build(
        [
            "--urls=http://127.0.0.1:0", "--environment=Development", "--Logging:LogLevel:Default=Error", $"--GrainKeeperServer:dataDir={directory.Path}", "--GrainKeeperServer:id=1",
            string.Create(CultureInfo.InvariantCulture, $"--GrainKeeperServer:server:1=127.0.0.1:{LoopbackPorts.Take()}:{LoopbackPorts.Take()};127.0.0.1:{clientPort}"),
        ]);
        await site.StartAsync();
        using var http = new HttpClient(new HttpClientHandler { AllowAutoRedirect = false }) { BaseAddress = new Uri(site.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.Single()) };
        Task<(HttpStatusCode Status, string Text)> AskAsync(string path, params (string Name, string Value)[] headers) => EmbeddedServerTests.AskAsync(http, path, headers);


        // A health probe waits for less than a second, and a busy machine may need longer.
        async Task ExpectResponseAsync(string path, string text)
        {
            var answer = (Status: default(HttpStatusCode), Text: string.Empty);
            await Eventually.Is(async () => (answer = await AskAsync(path)).Status != HttpStatusCode.ServiceUnavailable, () => answer.Text);

            // Other tests of this process may block threads, which the server rightly reports.
            var lines = answer.Text.Split('\n')
                .Where(line => !line.Contains(ThreadPoolStarvationGuard.Remedy, StringComparison.Ordinal));
            Assert.Equal((HttpStatusCode.OK, text), (answer.Status, string.Join('\n', lines)));
        }

        Assert.Equal("hello, visitor 1\n", await http.GetStringAsync("/"));
        await using (var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = ConnectString.Parse(string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{clientPort}")) }))
        {
            await client.CreateAsync("/greeting", "good morning");
        }

        Assert.Equal("good morning, visitor 2\n", await http.GetStringAsync("/"));
        await ExpectResponseAsync("/health", "Healthy");

        await ExpectResponseAsync("/keeper/readyz", "ready: leads tree root\n");
        Assert.Contains("src=\"script/main.js\"", (await AskAsync("/keeper/")).Text, StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.OK, (await AskAsync("/keeper/script/main.js")).Status);
        Assert.Equal(HttpStatusCode.OK, (await AskAsync("/keeper/api/ensemble")).Status);
        Assert.Contains("<a href=\"/keeper/commands/configuration\">", (await AskAsync("/keeper/commands")).Text, StringComparison.Ordinal);
        using var redirected = await http.GetAsync("/keeper");
        Assert.Equal("/keeper/", redirected.Headers.Location?.OriginalString);

        Assert.Equal(HttpStatusCode.Forbidden, (await AskAsync("/keeper/readyz", ("X-Forwarded-For", "192.0.2.1"))).Status);
        Assert.Equal(HttpStatusCode.Forbidden, (await AskAsync("/keeper/api/ensemble", ("Host", "shop.example"))).Status);
    }

    private static async Task<(HttpStatusCode Status, string Text)> AskAsync(HttpClient http, string path, params (string Name, string Value)[] headers)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, path);
        foreach (var (name, value) in headers)
        {
            request.Headers.TryAddWithoutValidation(name, value);
        }

        using var answer = await http.SendAsync(request);
        return (answer.StatusCode, await answer.Content.ReadAsStringAsync());
    }
}
