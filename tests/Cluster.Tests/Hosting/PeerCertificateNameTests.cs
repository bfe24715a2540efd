using System.IO.Pipelines;
using System.Net;
using System.Net.Security;
using System.Security.Authentication;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests which certificates a server accepts from peers that all use the same ports and are identified by their host names, as on separate machines or in pods.</summary>
[Trait("Tier", "Full")]
public sealed class PeerCertificateNameTests : IAsyncLifetime, IDisposable
{
    private const int Port = 2888;
    private static readonly ServerId Caller = new(1);
    private static readonly IPEndPoint Silo = new(IPAddress.Parse("10.0.0.3"), Port);
    private readonly TemporaryDirectory _directory = new();
    private readonly CertificateAuthority _authority = new("CN=names");
    private readonly EnsembleDirectory _ensemble = new(
        [.. "abc".Select((name, i) => new ServerEntry(new ServerId(i + 1), $"{name}.example", Port, 3888))],
        new QuorumConfiguration(Zxid.Zero, [.. Enumerable.Range(1, 3).Select(i => new Member(new ServerId(i), MemberRole.Participant, 1, null))]),
        directory: null);

    private PeerTracker _peers = null!;

    public Task InitializeAsync()
    {
        _peers = new PeerTracker(
            Caller, _ensemble, new NullPeerRegistry(), new PeerTransport(Caller, new PeerLinkOptions(), NullLogger<PeerTransport>.Instance), NullLogger<PeerTracker>.Instance);
        File.WriteAllText(_directory.Below("ca.pem"), _authority.Pem);
        return Task.CompletedTask;
    }

    public async Task DisposeAsync() => await _peers.DisposeAsync();

    public void Dispose()
    {
        _authority.Dispose();
        _directory.Dispose();
    }

    [Theory]
    [InlineData("b.example", true)]
    [InlineData("c.example", false)]
    public async Task Server_dialled_by_name_must_present_a_certificate_for_that_name(string shown, bool isTaken) =>
        Assert.Equal(isTaken, await ConnectsAsync(shown, context => PeerTlsMiddleware.SetExpectedHost(context, "b.example")));

    [Theory]
    [InlineData(3, "c.example", true)]
    [InlineData(3, "b.example", false)]
    [InlineData(4, "d.example", true)]
    [InlineData(4, "e.example", false)]
    public async Task Silo_address_requires_the_certificate_of_the_server_that_announced_it(int server, string shown, bool isTaken)
    {
        // Server 4 is about to be added, so no line of the server list contains its name. It is identified by the certificate with which it has connected.
        var greeted = server == 4 ? CertificateFilesOf("d.example").Own.Certificate.GetCertHashString(System.Security.Cryptography.HashAlgorithmName.SHA256) : null;
        _peers.AddConnection(new HelloIdentity("members", new ServerId(server), Caller, SiloAddress.New(Silo, 7), 0, new byte[HelloProtocol.NonceBytes]), dialled: false, () => { }, greeted);
        Assert.Equal(isTaken, await ConnectsAsync(shown, _ => { }));
    }

    [Theory]
    [InlineData("a server's", true)]
    [InlineData("a client's", false)]
    [InlineData("of another authority", false)]
    [InlineData("none", false)]
    public async Task Dialing_server_needs_a_trusted_certificate_for_servers(string kind, bool isAdmitted)
    {
        using var other = new CertificateAuthority("CN=other");
        using var shown = (kind == "of another authority" ? other : _authority)
            .Issue("CN=b.example", isForClients: kind == "a client's");
        var (near, far) = CreateConnection();
        var admitted = false;
        var accepting = Middleware("a.example").InboundAsync(far, _ => Task.FromResult(admitted = true));
        await using var tls = new SslStream(new DuplexPipeStream(near.Transport));

        var dialing = tls.AuthenticateAsClientAsync(new SslClientAuthenticationOptions
        {
            TargetHost = "a.example",
            ClientCertificateContext = kind == "none" ? null : SslStreamCertificateContext.Create(shown, null, true),
            RemoteCertificateValidationCallback = (_, own, _, _) => own?.Subject == "CN=a.example",
        });

        var error = await Record.ExceptionAsync(() => accepting);
        Assert.Equal((isAdmitted, isAdmitted ? null : typeof(AuthenticationException)), (admitted, error?.GetType()));
        await far.Transport.Output.CompleteAsync();
        await Record.ExceptionAsync(() => dialing);
    }

    [Theory]
    [InlineData("b.example", false, null)]
    [InlineData("c.example", false, "is not issued for b.example")]
    [InlineData("b.example", true, "which is not trusted")]
    public async Task Server_of_ZooKeeper_needs_a_trusted_certificate_for_its_name(
        string shown, bool isOfAnotherAuthority, string? refusal)
    {
        using var other = new CertificateAuthority("CN=other");
        File.WriteAllText(_directory.Below(shown), (isOfAnotherAuthority ? other : _authority).IssuePem($"CN={shown}"));
        var (near, far) = CreateConnection();
        var accepting = Record.ExceptionAsync(() => Middleware(shown).InboundAsync(far, _ => Task.CompletedTask));
        var own = new PeerTlsOptions(_directory.Below(shown), null, _directory.Below("ca.pem"), null, true);
        var tls = new QuorumTls(own, new ServerCertificates(NullLogger<ServerCertificates>.Instance));

        var error = await Record.ExceptionAsync(
            () => tls.AuthenticateAsync(new DuplexPipeStream(near.Transport), "b.example", default));

        Assert.Matches(refusal ?? "^$", error?.Message ?? string.Empty);
        await near.Transport.Output.CompleteAsync();
        await accepting;
    }

    private static (ConnectionContext Near, ConnectionContext Far) CreateConnection()
    {
        var (here, there) = (new Pipe(), new Pipe());
        return (
            new DefaultConnectionContext("near") { Transport = new DuplexPipe(here.Reader, there.Writer) },
            new DefaultConnectionContext("far") { Transport = new DuplexPipe(there.Reader, here.Writer) });
    }

    private async Task<bool> ConnectsAsync(string shown, Action<ConnectionContext> prepare)
    {
        var (here, there) = (new Pipe(), new Pipe());
        var near = new DefaultConnectionContext("near") { Transport = new DuplexPipe(here.Reader, there.Writer), RemoteEndPoint = Silo };
        var far = new DefaultConnectionContext("far") { Transport = new DuplexPipe(there.Reader, here.Writer), RemoteEndPoint = new IPEndPoint(IPAddress.Loopback, 50_000) };
        prepare(near);
        var accepting = Record.ExceptionAsync(() => Middleware(shown).InboundAsync(far, _ => Task.CompletedTask));
        var refused = await Record.ExceptionAsync(() => Middleware("a.example").OutboundAsync(near, _ => Task.CompletedTask));
        await here.Writer.CompleteAsync();
        await there.Writer.CompleteAsync();
        await accepting;
        Assert.True(refused is null or AuthenticationException, refused?.ToString());
        return refused is null;
    }

    private PeerTlsMiddleware Middleware(string name)
    {
        var files = new CertificateReloader<PeerCertificates>(
            () => CertificateFilesOf(name), [], TimeProvider.System, NullLogger.Instance);
        return new(files, files, _ensemble, _peers, verifyHost: true, NullLogger<PeerTlsMiddleware>.Instance);
    }

    private PeerCertificates CertificateFilesOf(string name)
    {
        var file = _directory.Below(name);
        if (!File.Exists(file))
        {
            File.WriteAllText(file, _authority.IssuePem($"CN={name}"));
        }

        return PeerCertificates.Load(new PeerTlsOptions(file, null, _directory.Below("ca.pem"), null, VerifyHostNames: true));
    }
}
