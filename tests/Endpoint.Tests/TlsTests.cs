using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the client port with TLS.</summary>
[Trait("Tier", "Full")]
public sealed class TlsTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly CertificateAuthority _authority = new("CN=authority");

    public void Dispose()
    {
        _authority.Dispose();
        _directory.Dispose();
    }

    [Fact]
    public async Task TLS_client_is_identified_by_certificate_subject()
    {
        await using var server = await StartAsync(ClientCertificateRule.Need);
        using var certificate = _authority.Issue("C=DE, O=\"Beans, Inc\", CN=alice");
        await using var alice = await WireClient.DialSecureAsync(server.SecurePort, certificate);
        Assert.True(await alice.TryConnectAsync(20_000));
        var (reply, body) = await alice.AskAsync(OpCode.WhoAmI, _ => { });
        Assert.Equal(ErrorCode.Ok, reply.Error);
        Assert.Contains(("x509", "CN=alice,O=Beans\\, Inc,C=DE"), Identities(body));

        var (created, _) = await alice.CreateAsync("/hers", "secret"u8.ToArray(), acl: (31, "x509", "CN=alice,O=Beans\\, Inc,C=DE"));
        Assert.Equal(ErrorCode.Ok, created.Error);
        await using var other = await WireClient.ConnectAsync(server.Port);
        Assert.Equal(ErrorCode.NoAuth, (await other.GetDataAsync("/hers")).Header.Error);
        Assert.Equal(ErrorCode.Ok, (await alice.GetDataAsync("/hers")).Header.Error);
        var (auth, _) = await alice.CreateAsync("/auth", [], acl: (31, "auth", string.Empty));
        Assert.Equal(ErrorCode.Ok, auth.Error);
    }

    [Fact]
    public async Task Server_in_an_applications_host_accepts_TLS_clients()
    {
        var (port, ports) = (LoopbackPorts.Take(), LoopbackPorts.TakeRange(2));
        await File.WriteAllTextAsync(_directory.Below("server.pem"), _authority.IssuePem("CN=localhost"));
        var builder = Host.CreateEmptyApplicationBuilder(new HostApplicationBuilderSettings());
        builder.AddGrainKeeperServer(configure: settings =>
        {
            settings["id"] = "1";
            settings["dataDir"] = _directory.Below("data");
            settings["server.1"] = $"127.0.0.1:{ports}:{ports + 1}";
            settings["secureClientPort"] = $"{port}";
            settings["ssl.keyStore.location"] = _directory.Below("server.pem");
            settings["ssl.clientAuth"] = "none";
        });
        using var host = builder.Build();
        await host.StartAsync();

        await Eventually.Is(
            async () =>
            {
                await using var client = await WireClient.DialSecureAsync(port, certificate: null);
                return await client.TryConnectAsync(20_000);
            },
            "a session");
        await host.StopAsync();
    }

    // With TLS, one read can contain the end of a request and the beginning of the next.
    [Fact]
    public async Task Pipelined_requests_of_growing_size_complete_when_memory_is_short()
    {
        const int Clients = 41;
        await using var server = await StartAsync(ClientCertificateRule.Want, memory: 16 * 1024 * 1024);

        // A client that the machine delays must not count as idle.
        server.Services.GetRequiredService<ClientMemoryLimiter>().Clock = () => 0;
        int[] sizes = [300_000, 600_000, 1_000_000];
        var requests = sizes.SelectMany((size, xid) => WireClient.RequestFrame(xid, OpCode.SetData, w =>
        {
            w.WriteString("/missing");
            w.WriteBuffer(new byte[size]);
            w.WriteInt(-1);
        })).ToArray();

        var begun = 0;
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(async _ =>
        {
            await using var client = await WireClient.DialSecureAsync(server.SecurePort, certificate: null);
            Assert.True(await client.TryConnectAsync(20_000));
            await client.PingAsync();

            // The first requests of all clients reserve the memory together.
            await client.SendAsync(requests.AsMemory(..1_000));
            Interlocked.Increment(ref begun);
            await Eventually.Is(() => Volatile.Read(ref begun) == Clients, "the first bytes of all clients");
            await client.SendAsync(requests.AsMemory(1_000..));
            for (var xid = 0; xid < sizes.Length; xid++)
            {
                var reply = WireClient.HeaderOf((await client.TryReceiveAsync())!);
                Assert.Equal((xid, ErrorCode.NoNode), (reply.Xid, reply.Error));
            }
        })).WaitAsync(TimeSpan.FromSeconds(60));
    }

    [Fact]
    public async Task Client_with_super_user_certificate_bypasses_ACLs()
    {
        await using var server = await StartAsync(ClientCertificateRule.Want, superUser: "CN=root");
        await using var owner = await WireClient.ConnectAsync(server.Port);
        await owner.CreateAsync("/closed", [], acl: (31, "digest", "a:b"));
        using var certificate = _authority.Issue("CN=root");
        await using var root = await WireClient.DialSecureAsync(server.SecurePort, certificate);
        Assert.True(await root.TryConnectAsync(20_000));
        Assert.Equal(ErrorCode.Ok, (await root.GetDataAsync("/closed")).Header.Error);
    }

    [Fact]
    public async Task Clients_without_trusted_certificate_are_rejected_when_one_is_required()
    {
        await using var server = await StartAsync(ClientCertificateRule.Need);
        using var untrusted = new CertificateAuthority("CN=stranger");
        using var forged = untrusted.Issue("CN=alice");
        Assert.False(await EntersAsync(server, null));
        Assert.False(await EntersAsync(server, forged));
        using var good = _authority.Issue("CN=alice");
        Assert.True(await EntersAsync(server, good));
    }

    [Fact]
    public async Task Certificate_chains_with_intermediate_authorities_are_sent_and_validated()
    {
        using var between = new CertificateAuthority("CN=between", _authority);
        await using var server = await StartAsync(ClientCertificateRule.Need, issuer: between);
        using var own = between.Issue("CN=alice");
        using var root = X509Certificate2.CreateFromPem(_authority.Pem);
        using var middle = X509Certificate2.CreateFromPem(between.Pem);
        for (var connection = 1; connection <= 3; connection++)
        {
            // From the second connection on, the client offers to resume its TLS session.
            await using var alice = await WireClient.DialSecureAsync(server.SecurePort, own, (_, shown, sent, _) => IsKnownTo(root, shown, sent), [middle]);
            Assert.True(await alice.TryConnectAsync(20_000));
        }

        Assert.False(await EntersAsync(server, own), "without its authority's certificate it cannot be judged");
    }

    [Fact]
    public async Task Server_does_not_connect_to_the_issuer_address_in_a_clients_certificate()
    {
        await using var server = await StartAsync(ClientCertificateRule.Need);
        using var issuer = new TcpListener(System.Net.IPAddress.Loopback, 0);
        issuer.Start();
        using var own = _authority.Issue("CN=alice", issuerUrl: $"http://{issuer.LocalEndpoint}/authority.cer");

        Assert.Equal((true, false), (await EntersAsync(server, own), issuer.Pending()));
    }

    [Fact]
    public async Task Intermediate_authority_can_be_the_trust_anchor()
    {
        using var between = new CertificateAuthority("CN=between", _authority);
        await using var server = await StartAsync(ClientCertificateRule.Need, trust: between);
        using var own = between.Issue("CN=alice");
        using var others = _authority.Issue("CN=bob");
        Assert.True(await EntersAsync(server, own));
        Assert.False(await EntersAsync(server, others));
    }

    [Fact]
    public async Task Clients_connect_without_certificate_when_none_is_required()
    {
        await using var server = await StartAsync(ClientCertificateRule.None);
        Assert.True(await EntersAsync(server, null));
    }

    [Fact]
    public async Task TLS_port_closes_connections_that_do_not_use_TLS()
    {
        await using var server = await StartAsync(ClientCertificateRule.None);
        await using var client = await WireClient.DialAsync(server.SecurePort);
        await client.SendAsync(WireClient.ConnectFrame(4_000));
        await client.ClosedAsync();
        await using var other = await WireClient.ConnectAsync(server.Port);
        await other.PingAsync();
    }

    [Fact]
    public async Task Gateway_port_without_port_unification_serves_TLS_clients_only()
    {
        await using var server = await StartAsync(ClientCertificateRule.Need, gatewayRequiresTls: true);
        await using var plain = await WireClient.DialAsync(server.GatewayPort);
        await plain.SendAsync(WireClient.ConnectFrame(4_000));
        await plain.ClosedAsync();

        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse($"localhost:{server.GatewayPort}"), ClusterId = "endpoint" };
        await ConnectFailure.HasReasonAsync(options, "it is a port with TLS");

        var (own, authority) = (_directory.Below("alice.pem"), _directory.Below("trust.pem"));
        await File.WriteAllTextAsync(own, _authority.IssuePem("CN=alice"));
        await using var client = await GrainKeeperClient.ConnectAsync(options with { Tls = new ClientTls { TrustFile = authority, CertificateFile = own }, ConnectTimeout = TimeSpan.FromSeconds(20) });
        Assert.Equal(["zookeeper"], (await client.GetChildrenAsync("/")).Names);
    }

    [Fact]
    public async Task Incomplete_TLS_handshake_closes_connection_after_timeout()
    {
        await using var server = await StartAsync(ClientCertificateRule.None, handshakeTimeout: 1_000);
        await using var client = await WireClient.DialAsync(server.SecurePort);
        await client.SendAsync(new byte[] { 22, 3, 1, 0 });
        await client.ClosedAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Needs", "Linux")]
    public async Task TLS_client_is_served_by_a_socket_thread(bool usesGateway)
    {
        await using var server = await StartAsync(ClientCertificateRule.None);
        await using var client = await WireClient.DialSecureAsync(
            usesGateway ? server.GatewayPort : server.SecurePort, certificate: null);
        Assert.True(await client.TryConnectAsync(20_000));

        // The thread that sends a reply reads this clock.
        var threads = new ConcurrentBag<string?>();
        server.Services.GetRequiredService<ClientMemoryLimiter>().Clock = () =>
        {
            threads.Add(Thread.CurrentThread.Name);
            return 0;
        };
        await Eventually.Is(
            async () =>
            {
                await client.GetDataAsync("/");
                return threads.Contains("GK Sockets");
            },
            "a reply from a socket thread");
    }

    [Fact]
    public async Task Large_replies_wait_for_a_TLS_client_and_one_that_never_reads_is_disconnected()
    {
        const int Count = 10;
        await using var server = await StartAsync(ClientCertificateRule.None);
        await using var slow = await WireClient.DialSecureAsync(server.SecurePort, certificate: null);
        await using var deaf = await WireClient.DialSecureAsync(server.SecurePort, certificate: null, 4_096);
        Assert.True(await slow.TryConnectAsync(20_000));
        var data = new byte[900_000];
        new Random(1).NextBytes(data);
        await slow.CreateAsync("/large", data);
        var requests = Enumerable.Range(1, Count).SelectMany(
            xid => WireClient.RequestFrame(xid, OpCode.GetData, w => new PathWatchRequest("/large"u8, false).Write(w)));
        Assert.True(await deaf.TryConnectAsync(2_000));
        await deaf.SendAsync(requests.ToArray());
        await slow.SendAsync(requests.ToArray());

        for (var xid = 1; xid <= Count; xid++)
        {
            var reply = (await slow.TryReceiveAsync())!;
            Assert.Equal(xid, WireClient.HeaderOf(reply).Xid);
            Assert.True(reply.AsSpan(ReplyHeader.Size + sizeof(int), data.Length).SequenceEqual(data));
        }

        await Eventually.Is(
            async () =>
            {
                await slow.PingAsync();
                var counts = await FourLetterWordTests.AskAsync(server, "mntr");
                return counts.Contains("zk_num_alive_connections\t2\n", StringComparison.Ordinal);
            },
            () => "the end of the connection that does not read",
            WireClient.ResponseTimeout);
    }

    [Fact]
    public async Task Native_TLS_client_receives_the_reason_for_closing()
    {
        await using var server = await StartAsync(ClientCertificateRule.None);
        await using var client = await WireClient.DialSecureAsync(server.SecurePort, certificate: null);
        var opening = Openings.Of(0);
        await client.SendAsync(WireClient.Framed(WireClient.Bytes(w => opening.Write(w))));
        Assert.NotNull(await client.TryReceiveAsync());
        await client.SendAsync(WireClient.Bytes(w => w.WriteInt(-5)));

        var last = Encoding.UTF8.GetString((await client.TryReceiveAsync())!);
        Assert.Contains("frame length -5", last, StringComparison.Ordinal);
        await client.ClosedAsync();
    }

    private static async Task<bool> EntersAsync(EndpointServer server, X509Certificate2? certificate)
    {
        try
        {
            await using var client = await WireClient.DialSecureAsync(server.SecurePort, certificate);
            return await client.TryConnectAsync(20_000);
        }
        catch (Exception e) when (e is IOException or AuthenticationException or SocketException)
        {
            return false;
        }
    }

    private static bool IsKnownTo(X509Certificate2 root, X509Certificate? shown, X509Chain? sent)
    {
        using var chain = new X509Chain();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.Add(root);
        chain.ChainPolicy.ExtraStore.AddRange(sent!.ChainPolicy.ExtraStore);
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        return chain.Build((X509Certificate2)shown!);
    }

    private static List<(string Scheme, string Id)> Identities(byte[] body)
    {
        var reader = new JuteReader(body);
        var all = new List<(string, string)>();
        foreach (var identity in WhoAmIResponse.Read(ref reader))
        {
            all.Add((Encoding.UTF8.GetString(identity.Scheme), Encoding.UTF8.GetString(identity.Id)));
        }

        return all;
    }

    private Task<EndpointServer> StartAsync(ClientCertificateRule rule, string? superUser = null, int handshakeTimeout = 10_000, CertificateAuthority? issuer = null, CertificateAuthority? trust = null,
        bool gatewayRequiresTls = false, long? memory = null)
    {
        var own = _directory.Below("server.pem");
        var trusted = _directory.Below("trust.pem");
        File.WriteAllText(own, (issuer ?? _authority).IssuePem("CN=localhost"));
        File.WriteAllText(trusted, (trust ?? _authority).Pem);
        return EndpointServer.StartAsync(
            c => c with { SecureClientPort = LoopbackPorts.Take(), Tls = new ClientTlsOptions(own, null, trusted, null, rule), HandshakeTimeout = handshakeTimeout, GatewayRequiresTls = gatewayRequiresTls, Memory = memory ?? c.Memory },
            r => r with { SuperCertificate = superUser });
    }
}
