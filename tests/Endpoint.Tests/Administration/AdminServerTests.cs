using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the administration port: access control, and the responses to health probes.</summary>
public sealed class AdminServerTests
{
    [Theory]
    [InlineData("readyz", 200, "ready: leads tree root\n")]
    [InlineData("readyz?role=leader", 200, "ready: leads tree root\n")]
    [InlineData("readyz?role=participant", 200, "ready: leads tree root\n")]
    [InlineData("readyz?role=follower", 503, "ready: leads tree root, and its role is not follower\n")]
    [InlineData("readyz?role=boss", 400, "role must be leader, follower, observer or participant\n")]
    [InlineData("readyz?tree=none", 404, "this server does not have the tree\n")]
    [InlineData("livez", 200, "alive\n")]
    public async Task Health_probes_return_status_code_and_reason(string path, int status, string text)
    {
        await using var port = await AdminServerHarness.OpenAsync();

        // Sends the headers of a Kubernetes probe.
        var headers = port.Client.DefaultRequestHeaders;
        (headers.Host, headers.ConnectionClose) = ("10.244.1.7:8080", true);
        headers.Add("User-Agent", "kube-probe/1.31");
        headers.Add("Accept", "*/*");
        Assert.Equal((status, text), await port.GetAsync(path));
    }

    [Fact]
    public async Task OPTIONS_has_the_status_of_GET_but_changes_nothing()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        foreach (var path in new[] { "", "livez", "readyz", "readyz?role=follower", "metrics", "commands/ruok" })
        {
            Assert.Equal((await port.GetAsync(path)).Status, await OptionsAsync(path));
        }

        port.Client.DefaultRequestHeaders.Authorization = new("Bearer", "a token of this test");
        Assert.Equal(405, await OptionsAsync("commands/stat_reset"));

        async Task<int> OptionsAsync(string path)
        {
            using var request = new HttpRequestMessage(HttpMethod.Options, new Uri(path, UriKind.Relative));
            using var response = await port.Client.SendAsync(request);
            return (int)response.StatusCode;
        }
    }

    [Fact]
    public async Task Readyz_returns_503_with_reason_while_server_does_not_serve()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Loaded = false;
        Assert.Equal((503, "starting: loading tree root\n"), await port.GetAsync("readyz"));
        port.Server.Loaded = true;
        port.Server.Status = FakeServer.StatusOf(ReplicaRole.Looking, ZabPhase.Election, leader: null);
        Assert.Equal((503, "electing: the servers are electing a leader for tree root\n"), await port.GetAsync("readyz"));
        port.Server.Up.RemoveWhere(s => s != 1);
        Assert.Equal((503, "without a quorum: start more servers, or repair their network: 2, 3 of 1, 2, 3 cannot be reached\n"), await port.GetAsync("readyz"));
        port.Server.Status = FakeServer.StatusOf(ReplicaRole.Following, ZabPhase.Synchronization, leader: 2);
        Assert.Equal((503, "catching up: synchronizing with server 2 in tree root\n"), await port.GetAsync("readyz"));
        port.Server.Status = FakeServer.StatusOf(ReplicaRole.Following, ZabPhase.Synchronization, leader: 255);
        Assert.Equal((503, "catching up: follows ZooKeeper in tree root: 'gk migrate status' shows the progress\n"), await port.GetAsync("readyz"));
        (port.Server.Loaded, port.Server.Damage) = (false, "byte 7 is wrong");
        Assert.Equal((503, "broken: the replica of tree root is damaged, and will be restored from the other servers as soon as a quorum of them serves: byte 7 is wrong\n"), await port.GetAsync("readyz"));
        Assert.Equal((200, "alive\n"), await port.GetAsync("livez"));
        port.StopApplication();
        Assert.Equal((503, "stopping: a stop was requested\n"), await port.GetAsync("readyz"));
    }

    [Fact]
    public async Task Readyz_warns_until_client_throttling_ends_and_log_warns_once()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        var calm = FakeServer.StatusOf(ReplicaRole.Leading, ZabPhase.Broadcast, leader: 1);
        async Task<string> ReadHealthAsync(int heldBack)
        {
            port.Server.Latest = new TreeSample(calm with { PausedConnections = heldBack, Outstanding = heldBack * 500 }, new ReplicaReport(), default, null);
            port.Load.Check(0);
            return (await port.GetAsync("readyz")).Text;
        }

        const string Ready = "ready: leads tree root\n";
        const string Busy = "clients send more requests than the server can process: 10000 requests are waiting, and the server reads nothing more from 20 clients until these are answered. Reduce the load of the clients, or find out why the servers are slow (docs/use/operations.md#overload)";
        Assert.Equal(Ready, await ReadHealthAsync(20));
        Assert.Equal(Ready, await ReadHealthAsync(0));
        Assert.Equal(Ready, await ReadHealthAsync(20));
        Assert.Equal($"{Ready}warning: {Busy}\n", await ReadHealthAsync(20));
        Assert.StartsWith($"{Ready}warning: ", await ReadHealthAsync(0), StringComparison.Ordinal);
        Assert.StartsWith($"{Ready}warning: ", await ReadHealthAsync(10), StringComparison.Ordinal);
        Assert.StartsWith($"{Ready}warning: ", await ReadHealthAsync(0), StringComparison.Ordinal);
        Assert.StartsWith($"{Ready}warning: ", await ReadHealthAsync(0), StringComparison.Ordinal);
        Assert.Equal(Ready, await ReadHealthAsync(0));
        Assert.Equal($"Overload: {Busy}.", Assert.Single(port.Lines));
    }

    [Fact]
    public async Task Readyz_warns_while_data_capacity_is_low_and_log_warns_once()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        var status = FakeServer.StatusOf(ReplicaRole.Leading, ZabPhase.Broadcast, leader: 1);
        async Task<string> ReadHealthAsync(long capacity, long data = 1L << 30)
        {
            port.Server.Latest = new TreeSample(status with { DataBytes = data }, new ReplicaReport(), default, null) { DataCapacity = capacity };
            port.Capacity.Check(0, 3_200L << 20);
            return (await port.GetAsync("readyz")).Text;
        }

        const string Ready = "ready: leads tree root\n";
        const string Rest = "MB more data in memory and on disk, and refuse requests that need more (SystemError). Delete unused nodes, free disk space, or enlarge the disks or the memory (docs/use/operations.md#overload)";
        Assert.Equal(Ready, await ReadHealthAsync(100 << 20));
        Assert.Equal($"{Ready}warning: the servers have capacity for 99 {Rest}\n", await ReadHealthAsync((100 << 20) - 1));
        Assert.Equal($"{Ready}warning: the servers have capacity for 0 {Rest}\n", await ReadHealthAsync(-5 << 20));
        Assert.Equal(Ready, await ReadHealthAsync(100 << 20));
        Assert.Equal(Ready, await ReadHealthAsync(64 << 20, data: 0));
        Assert.Equal($"Capacity: the servers have capacity for 99 {Rest}.", Assert.Single(port.Lines));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Readyz_reports_broken_when_replica_does_not_answer_in_time()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Status = null;
        var began = Environment.TickCount64;
        using var running = new StallMeter();
        Assert.Equal((503, "broken: the replica of tree root does not respond\n"), await port.GetAsync("readyz"));
        Assert.True(Environment.TickCount64 - began >= 600);
        Assert.InRange(running.Elapsed.TotalMilliseconds, 0, 10_000);
    }

    [Fact]
    public async Task Server_starts_without_admin_port_and_logs_port_and_key_when_port_is_in_use()
    {
        using var other = new TcpListener(IPAddress.Loopback, 0);
        other.Start();
        var taken = ((IPEndPoint)other.LocalEndpoint).Port;
        var configuration = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(configuration with { Clients = configuration.Clients with { AdminPort = taken } });
        Assert.Null(port.Port);
        var line = Assert.Single(port.Lines);
        Assert.StartsWith($"The port for administration over HTTP was not opened: port {taken} (admin.serverPort): ", line, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Admin_port_is_released_when_another_local_server_requests_it()
    {
        var needed = LoopbackPorts.Take();
        var configuration = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(configuration with { Clients = configuration.Clients with { AdminPort = needed } });
        Assert.Equal(needed, port.Port);
        Assert.True(AdminPortFallback.RequestRelease(needed));
        using var other = new TcpListener(IPAddress.Any, needed);
        other.Start();
        Assert.StartsWith($"The port for administration over HTTP, {needed}, was closed, because ", Assert.Single(port.Lines), StringComparison.Ordinal);
        Assert.False(AdminPortFallback.RequestRelease(needed));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Admin_port_accepts_plain_HTTP_beside_HTTPS_unless_HTTPS_is_forced(bool forced)
    {
        using var directory = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority");
        var file = directory.Below("server.pem");
        await File.WriteAllTextAsync(file, authority.IssuePem("CN=server", IPAddress.Loopback));
        var configuration = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(configuration with { Admin = configuration.Admin with { Tls = new AdminTlsOptions(file, null, null, null, forced) } });
        using var handler = new HttpClientHandler { ServerCertificateCustomValidationCallback = (_, shown, _, _) => shown!.Subject == "CN=server" };
        using var secure = new HttpClient(handler);
        Assert.Equal("alive\n", await secure.GetStringAsync(new Uri($"https://127.0.0.1:{port.Port}/livez")));
        if (forced)
        {
            await Assert.ThrowsAsync<HttpRequestException>(() => port.GetAsync("livez"));
        }
        else
        {
            Assert.Equal((200, "alive\n"), await port.GetAsync("livez"));
        }

        // Port scans and load balancers connect, and send nothing.
        for (var i = 0; i < 20; i++)
        {
            using var probe = new Socket(SocketType.Stream, ProtocolType.Tcp);
            await probe.ConnectAsync(IPAddress.Loopback, port.Port!.Value);
            probe.Shutdown(SocketShutdown.Send);
            Assert.Equal(0, await probe.ReceiveAsync(new byte[1]).WaitAsync(TimeSpan.FromSeconds(60)));
        }

        Assert.Empty(port.WebServerErrors);
    }

    [Theory]
    [InlineData("none", null)]
    [InlineData("clients", null)]
    [InlineData("admin port", 401)]
    [InlineData("both", 200)]
    [Trait("Tier", "Full")]
    public async Task Certificate_opens_the_port_by_its_authority_and_identifies_by_that_of_clients(
        string trustedBy, int? status)
    {
        using var directory = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority");
        using var other = new CertificateAuthority("CN=other");
        var (own, trusting, distrusting) = (directory.Below("own"), directory.Below("a"), directory.Below("b"));
        await File.WriteAllTextAsync(own, authority.IssuePem("CN=server", IPAddress.Loopback));
        await File.WriteAllTextAsync(trusting, authority.Pem);
        await File.WriteAllTextAsync(distrusting, other.Pem);
        var usual = AdminServerHarness.Configuration;
        var ofPort = trustedBy == "clients" ? distrusting : trusting;
        var ofClients = trustedBy == "admin port" ? distrusting : trusting;
        await using var port = await AdminServerHarness.OpenAsync(usual with
        {
            Admin = usual.Admin with { Tls = new(own, null, ofPort, null, true) },
            Clients = usual.Clients with { Tls = new(own, null, ofClients, null, ClientCertificateRule.Need) },
            Replica = usual.Replica with { RequiredSchemes = ["x509"] },
        });
        using var shown = authority.Issue("CN=alice");
        using var handler = new SocketsHttpHandler();
        handler.SslOptions.RemoteCertificateValidationCallback = (_, server, _, _) => server?.Subject == "CN=server";
        handler.SslOptions.ClientCertificateContext =
            trustedBy == "none" ? null : SslStreamCertificateContext.Create(shown, null, offline: true);
        using var client = new HttpClient(handler);

        var (node, answered) = (new Uri($"https://127.0.0.1:{port.Port}/api/node?path=/a"), default(int?));
        await Record.ExceptionAsync(async () => answered = (int)(await client.GetAsync(node)).StatusCode);

        Assert.Equal(status, answered);
    }

    [Fact]
    public async Task Dashboard_page_has_content_type_ETag_and_content_security_policy()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        using var page = await port.Client.GetAsync(new Uri("/", UriKind.Relative));
        Assert.Equal("text/html; charset=utf-8", page.Content.Headers.ContentType!.ToString());
        Assert.StartsWith("default-src 'none'; script-src 'self'; style-src 'self';", page.Headers.GetValues("Content-Security-Policy").Single(), StringComparison.Ordinal);
        using var again = new HttpRequestMessage(HttpMethod.Get, "/") { Headers = { IfNoneMatch = { page.Headers.ETag! } } };
        using var unchanged = await port.Client.SendAsync(again);
        Assert.Equal(HttpStatusCode.NotModified, unchanged.StatusCode);
        Assert.Equal(404, (await port.GetAsync("nothing")).Status);
    }

    [Theory]
    [InlineData("localhost", 200)]
    [InlineData("127.0.0.1:8080", 200)]
    [InlineData("[::1]", 200)]
    [InlineData("bank.example", 421)]
    public async Task Admin_port_rejects_requests_with_foreign_Host_header(string host, int status)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        using var request = new HttpRequestMessage(HttpMethod.Get, "/readyz") { Headers = { Host = host } };
        using var response = await port.Client.SendAsync(request);
        Assert.Equal(status, (int)response.StatusCode);
    }

    [Theory]
    [InlineData(null, null, 401)]
    [InlineData("Bearer a token of this test", null, 200)]
    [InlineData("bearer a token of this test", "http://here", 200)]
    [InlineData("Bearer a token of this test", "http://elsewhere", 403)]
    [InlineData("Bearer a token of this tesT", null, 401)]
    [InlineData("Bearer ", null, 401)]
    [InlineData("digest super:password", null, 200)]
    [InlineData("digest super:passwort", null, 401)]
    [InlineData("digest", null, 401)]
    [InlineData("Basic c3VwZXI6cGFzc3dvcmQ=", null, 401)]
    public async Task Admin_authorization_requires_valid_credentials_and_same_origin(string? authorization, string? origin, int status)
    {
        var context = Context(authorization, origin);
        await new AdminAuthorization(AdminServerHarness.Configuration).Protect(_ => Task.CompletedTask)(context);
        Assert.Equal(status, context.Response.StatusCode);
    }

    [Theory]
    [InlineData("https://ops.example", "same-origin", true)]
    [InlineData("https://ops.example:8443", "same-site", false)]
    [InlineData("https://other.example", "same-origin", false)]
    public void Proxy_that_replaces_the_host_is_accepted_if_listed(string origin, string site, bool isAccepted)
    {
        var usual = AdminServerHarness.Configuration;
        var gate = new AdminAuthorization(usual with { Admin = usual.Admin with { HostNames = ["ops.example"] } });
        var request = Context("digest super:password", origin).Request;
        request.Headers["Sec-Fetch-Site"] = site;

        var namesRemedy = gate.Refusal(request)?.Reason.Contains("admin.hostNames", StringComparison.Ordinal);

        Assert.Equal(isAccepted ? null : true, namesRemedy);
    }

    [Theory]
    [InlineData("same-origin", null)]
    [InlineData("cross-site", 403)]
    public void Own_header_counts_only_from_the_same_origin(string site, int? status)
    {
        var request = Context(authorization: null, origin: null).Request;
        request.Headers["X-GrainKeeper-Authorization"] = "digest super:password";
        request.Headers["Sec-Fetch-Site"] = site;

        Assert.Equal(status, new AdminAuthorization(AdminServerHarness.Configuration).Refusal(request)?.Status);
    }

    [Fact]
    public async Task Admin_changes_are_forbidden_when_no_token_or_super_user_is_configured()
    {
        var configuration = AdminServerHarness.Configuration with { Admin = new(), Replica = new() };
        foreach (var authorization in new[] { null, "Bearer ", "digest super:password" })
        {
            var context = Context(authorization, origin: null);
            await new AdminAuthorization(configuration).Protect(_ => Task.CompletedTask)(context);
            Assert.Equal(403, context.Response.StatusCode);
        }
    }

    private static DefaultHttpContext Context(string? authorization, string? origin)
    {
        var context = new DefaultHttpContext { Request = { Method = "POST", Host = new HostString("here") } };
        context.Request.Headers.Authorization = authorization;
        context.Request.Headers.Origin = origin;
        return context;
    }
}
