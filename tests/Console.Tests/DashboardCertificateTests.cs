using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Console.Tests;

[Trait("Tier", "Full")]
public sealed class DashboardCertificateTests
{
    [Fact]
    public async Task Certificate_of_the_clients_authority_is_an_identity_for_reads()
    {
        using var folder = new TemporaryDirectory();
        using CertificateAuthority clients = new("CN=clients"), servers = new("CN=servers");
        var (own, trust, both) = (folder.Below("own"), folder.Below("trust"), folder.Below("both"));
        await File.WriteAllTextAsync(own, servers.IssuePem("CN=server"));
        await File.WriteAllTextAsync(trust, clients.Pem);
        await File.WriteAllTextAsync(both, clients.Pem + servers.Pem);
        var port = LoopbackPorts.Take();
        await using var silo = await TestSilo.StartNewAsync(
            tls: new(own, null, trust, null, ClientCertificateRule.Need),
            change: c => c with
            {
                Replica = c.Replica with { RequiredSchemes = ["x509"], SuperCertificate = "CN=admin" },
                Clients = c.Clients with { AdminPort = port },
                Admin = c.Admin with { Tls = new(own, null, both, null, IsForced: true) },
            });
        await Gk.RunAsync(silo, ["--auth", TestSilo.Administrator, "create", "/shop", "tea", "x509:CN=shop:cdrwa"]);

        Assert.Equal("200 tea", await AskAsync(clients, "CN=shop", HttpMethod.Get, "data"));
        Assert.Equal("200 tea", await AskAsync(clients, "CN=admin", HttpMethod.Get, "data"));
        Assert.Matches("^403", await AskAsync(clients, "CN=billing", HttpMethod.Get, "data"));
        Assert.Matches("^401 .*ssl.trustStore", await AskAsync(servers, "CN=admin", HttpMethod.Get, "data"));
        Assert.Matches("^401 Send the token", await AskAsync(clients, "CN=admin", HttpMethod.Post, "delete"));

        async Task<string> AskAsync(CertificateAuthority authority, string subject, HttpMethod method, string route)
        {
            using var certificate = authority.Issue(subject);
            using var handler = new HttpClientHandler
            {
                ClientCertificates = { certificate },
                ServerCertificateCustomValidationCallback = (_, shown, _, _) => shown!.Subject == "CN=server",
            };
            using var http = new HttpClient(handler);
            using var request = new HttpRequestMessage(method, $"https://127.0.0.1:{port}/api/node/{route}?path=/shop");
            using var answer = await http.SendAsync(request);
            return $"{(int)answer.StatusCode} {await answer.Content.ReadAsStringAsync()}";
        }
    }
}
