using System.Security.Cryptography.X509Certificates;

namespace GrainKeeper.Console.Tests;

/// <summary>Runs servers that have another authority for each direction of each port, as ZooKeeper 3.10 can.</summary>
[Trait("Tier", "Full")]
public sealed class RoleStoreTests
{
    [Fact]
    public async Task Ensemble_forms_and_grows_and_admits_only_the_authority_of_clients()
    {
        await using var servers = new ConfiguredServers();
        var (folder, port) = (servers.Folder, LoopbackPorts.TakeRange(9));
        foreach (var name in (string[])["serving", "client", "accepting", "dialing"])
        {
            using var authority = new CertificateAuthority($"CN={name}");
            var isForClients = name is "client" or "dialing";
            using var own = authority.Issue(isForClients ? $"CN=a {name}" : "CN=localhost", isForClients: isForClients);
            using var key = own.GetECDsaPrivateKey()!;
            await File.WriteAllLinesAsync(
                folder.Below(name), [own.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem()]);
            await File.WriteAllTextAsync(folder.Below(name + ".ca"), authority.Pem);
        }

        await StartAsync(1, LineOf(1), LineOf(2));
        await StartAsync(2, LineOf(1), LineOf(2));
        Assert.Equal(0, (await RunAsync(1, "client", "create", "/a", "ours")).Code);
        await StartAsync(3, LineOf(1), LineOf(2), LineOf(3) + ":observer");
        var added = await RunAsync(1, "client", "reconfig", "--add", LineOf(3));

        Assert.True(added.Code == 0, added.Error);
        Assert.Equal("ours\n", (await RunAsync(3, "client", "get", "/a")).Output);
        var status = await RunAsync(1, "client", "status");
        Assert.True(status.Code == 0, status.Output + status.Error);
        foreach (var other in (string[])["serving", "dialing"])
        {
            var refused = await RunAsync(1, other, "get", "/a");
            Assert.Equal(string.Empty, refused.Output);
            Assert.Contains("certificate", refused.Error, StringComparison.Ordinal);
        }

        string LineOf(int id) => $"server.{id}=localhost:{port + (3 * id) - 3}:{port + (3 * id) - 2}";

        Task StartAsync(int id, params string[] lines) => servers.StartAsync(id, $"""
            {string.Join('\n', lines)}
            dataDir={folder.Below($"data{id}")}
            secret=0123456789abcdef
            admin.enableServer=false
            reconfigEnabled=true
            X509AuthenticationProvider.superUser=CN=a client
            secureClientPort={port + (3 * id) - 1}
            secureClientPortAddress=127.0.0.1
            ssl.keyStore.location={folder.Below("serving")}
            ssl.server.trustStore.location={folder.Below("client.ca")}
            {(id == 1 ? $"ssl.trustStore.location={folder.Below("serving.ca")}" : null)}
            sslQuorum=true
            ssl.quorum.keyStore.location={folder.Below("accepting")}
            ssl.quorum.trustStore.location={folder.Below("accepting.ca")}
            ssl.quorum.client.keyStore.location={folder.Below("dialing")}
            ssl.quorum.server.trustStore.location={folder.Below("dialing.ca")}
            """);

        Task<(int Code, string Output, string Error)> RunAsync(int id, string certificate, params string[] command) =>
            Gk.RunAsync(
            [
                "-S", $"localhost:{port + (3 * id) - 2}", "--tls-trust", folder.Below("serving.ca"),
                "--tls-cert", folder.Below(certificate), "--timeout", certificate == "client" ? "60" : "5", .. command,
            ]);
    }
}
