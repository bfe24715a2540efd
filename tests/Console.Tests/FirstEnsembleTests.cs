using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Console.Tests;

[Trait("Tier", "Full")]
public sealed partial class FirstEnsembleTests(FirstEnsemble ensemble) : IClassFixture<FirstEnsemble>
{
    [Fact]
    public void Page_has_at_most_15_commands_and_no_restart()
    {
        var commands = NoCommand().Replace(FirstEnsemble.Script, string.Empty);
        Assert.InRange(commands.Split(["\n", ";", "&&", "|"], StringSplitOptions.RemoveEmptyEntries).Length, 1, 15);
        Assert.DoesNotContain("restart", commands, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("get /billing", "GK_AUTH")]
    [InlineData("create /third", "GK_AUTH")]
    [InlineData("setquota /shop --nodes-hard 999999", "GK_AUTH")]
    [InlineData("check", "only the administrator")]
    public async Task Team_has_no_rights_outside_of_its_subtree(string command, string refusal)
    {
        var (code, output, error) = await ensemble.RunAsync("shop", command);
        Assert.Equal((1, string.Empty), (code, output));
        Assert.Contains(refusal, error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Auth_ACL_with_a_certificate_and_two_passwords_causes_warnings_and_a_finding()
    {
        string[] commands =
        [
            "create /shop/a x auth::cdrwa --auth digest:a:1", "create /shop/b x auth::cdrwa --auth digest:b:2",
            "setAcl /shop/a auth::cdrwa --auth digest:a:1", "setAcl /shop/b auth::cdrwa -R --auth digest:b:2",
        ];
        foreach (var command in commands)
        {
            Assert.Matches("admits every client with .* CN=shop", (await ensemble.RunAsync("shop", command)).Error);
        }

        await ensemble.FindsAsync("shared-certificate (tree root: /shop/");
        await ensemble.ExpectAsync("shop", "setAcl /shop auth::cdrwa -R --yes", r => r is (0, _, ""));
        await ensemble.PassesAsync();
    }

    [Fact]
    public async Task Host_with_the_settings_of_the_page_writes_below_the_subtree_of_its_team()
    {
        var json = new StringBuilder(Repository.Read("docs/use/production.md").Split("```json")[1].Split("```")[0])
            .Replace("a.example", "127.0.0.1").Replace("b.example", "127.0.0.2").Replace("c.example", "127.0.0.3")
            .Replace(":3888", $":{ensemble.Port + 1}")
            .Replace("../certs", Path.GetDirectoryName(ensemble.CertificateOf("ca")));
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddJsonStream(new MemoryStream(Encoding.UTF8.GetBytes($"{json}")));
        builder.AddGrainKeeperClient();
        using var host = builder.Build();
        await host.StartAsync();

        await host.Services.GetRequiredService<IGrainKeeperClient>().CreateAsync("/hosted", "ours");

        await ensemble.ExpectAsync("shop", "get /shop/hosted", result => result is (0, "ours\n", ""));
        Assert.Equal(1, (await ensemble.RunAsync("billing", "get /shop/hosted")).Code);
        await host.StopAsync();
    }

    [Fact]
    public async Task Check_includes_a_server_that_follows_without_being_listed()
    {
        var port = LoopbackPorts.TakeRange(3);
        await using (await ensemble.StartAsync(
            1, "id=4", $"server.4=127.0.0.1:{port}:{port + 1}:observer", $"secureClientPort={port + 2}", "skipACL=yes"))
        {
            await ensemble.FindsAsync("acl-check (server 4)");
        }

        await ensemble.PassesAsync();
    }

    [Fact]
    public async Task Silo_port_refuses_the_certificate_of_a_team()
    {
        var log = new RecordingLoggerProvider();
        (await ensemble.ServerAsync(1)).Services.GetRequiredService<ILoggerFactory>().AddProvider(log);
        using var own = X509Certificate2.CreateFromPemFile(ensemble.CertificateOf("shop"));
        var attempt = 0;
        await Eventually.Is(
            async () =>
            {
                // The server limits its warnings for each address.
                using var socket = new TcpClient(new IPEndPoint(new IPAddress([127, 0, 1, (byte)++attempt]), 0));
                await socket.ConnectAsync(IPAddress.Loopback, ensemble.Port);
                await using var tls = new SslStream(socket.GetStream(), false, (_, shown, _, _) => shown is not null);
                await Record.ExceptionAsync(async () =>
                {
                    await tls.AuthenticateAsClientAsync("localhost", [own], checkCertificateRevocation: false);
                    await tls.ReadExactlyAsync(new byte[1]);
                });
                return log.Lines.Any(l => l.Contains("CN=shop is not issued for a server", StringComparison.Ordinal));
            },
            () => string.Join('\n', log.Lines));
    }

    /// <summary>Matches the text of a file, a continued line, and the frame of a loop.</summary>
    [GeneratedRegex(@"<<END\n[\s\S]*?\nEND|\\\n|^for .*; do$|^done$", RegexOptions.Multiline)]
    private static partial Regex NoCommand();
}
