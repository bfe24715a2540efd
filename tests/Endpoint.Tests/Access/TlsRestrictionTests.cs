using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Core.Standby;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Standby;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>Tests <c>ssl.crl</c> and <c>ssl.ciphersuites</c>.</summary>
public sealed class TlsRestrictionTests : IDisposable
{
    private static readonly TlsRestrictions Revocation = new(ChecksRevocation: true, CipherSuites: null);

    private readonly TemporaryDirectory _directory = new();
    private readonly CertificateAuthority _authority = new("CN=authority");
    private readonly FakeTimeProvider _clock = new(DateTimeOffset.UtcNow);

    public void Dispose()
    {
        _authority.Dispose();
        _directory.Dispose();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Both_TLS_ports_refuse_revoked_certificates_and_other_cipher_suites()
    {
        const TlsCipherSuite Permitted = TlsCipherSuite.TLS_AES_128_GCM_SHA256;
        using var valid = _authority.Issue("CN=valid");
        using var revoked = _authority.Issue("CN=revoked");
        var trust = Write("trust.pem", _authority.Pem + _authority.Revoke(_clock.GetUtcNow(), revoked));
        var own = Write("own.pem", _authority.IssuePem("CN=localhost"));
        var tls = new ClientTlsOptions(own, null, trust, null, ClientCertificateRule.Need)
        {
            Restrictions = Revocation with { CipherSuites = PolicyOf(Permitted) },
        };
        await using var server = await EndpointServer.StartAsync(
            c => c with { SecureClientPort = LoopbackPorts.Take(), Tls = tls });
        foreach (var port in new[] { server.SecurePort, server.GatewayPort })
        {
            Assert.True(await IsServedAsync(port, valid, Permitted));
            Assert.False(await IsServedAsync(port, revoked, Permitted));
            Assert.False(await IsServedAsync(port, valid, TlsCipherSuite.TLS_AES_256_GCM_SHA384));
            Assert.False(await IsServedAsync(port, valid, TlsCipherSuite.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256));
        }

        var peer = new PeerTlsOptions(own, null, trust, null, VerifyHostNames: false);
        var restricted = PeerCertificates.Load(peer with { Restrictions = tls.Restrictions });
        Assert.Equal("CN=revoked is revoked", PeerTlsMiddleware.ProblemOf(restricted, revoked, null, null));
        Assert.Equal(
            "CN=revoked is revoked", PeerTlsMiddleware.ProblemOf(PeerCertificates.Load(peer), revoked, null, null));
    }

    [Theory]
    [InlineData(-2)]
    [InlineData(0)]
    [InlineData(2)]
    public void Without_the_key_a_list_of_any_date_refuses_exactly_its_certificates(int days)
    {
        using var valid = _authority.Issue("CN=valid");
        using var revoked = _authority.Issue("CN=revoked");
        var list = _authority.Revoke(_clock.GetUtcNow().AddDays(days), revoked);
        var store = new TrustStore(Write("trust.pem", _authority.Pem + list), null, default);
        var withoutList = new TrustStore(Write("trust.pem", _authority.Pem), null, default);
        withoutList.Succeed(store);

        Assert.All([store, withoutList], trust => Assert.Equal(
            (null, "CN=revoked is revoked"), (trust.Validate(valid, null), trust.Validate(revoked, null))));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Without_the_key_a_new_list_ends_an_open_connection()
    {
        using var client = _authority.Issue("CN=client");
        var before = new TrustStore(Write("trust.pem", _authority.Pem), null, default);
        var list = _authority.Revoke(_clock.GetUtcNow(), client);
        var after = new TrustStore(Write("trust.pem", _authority.Pem + list), null, default);
        var (checks, endedBy) = (0, new TaskCompletionSource<int>(TaskCreationOptions.RunContinuationsAsynchronously));
        using var watch = new RevocationWatch(
            () => ++checks == 1 ? before : after, () => endedBy.SetResult(checks), "a client", NullLogger.Instance);

        Assert.Null(before.Validate(client, null, watch));
        Assert.Equal(2, await endedBy.Task.WaitAsync(TimeSpan.FromMinutes(1)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Open_connection_survives_an_expired_list_and_a_failed_check_but_not_a_revocation()
    {
        using var client = _authority.Issue("CN=client");
        var now = _clock.GetUtcNow();
        var (expired, revoking) = (Trust(_authority.Revoke(now.AddDays(-2))), Trust(_authority.Revoke(now, client)));
        var (checks, endedBy) = (0, new TaskCompletionSource<int>(TaskCreationOptions.RunContinuationsAsynchronously));
        using var watch = new RevocationWatch(
            () => ++checks switch { 1 => expired, 2 => throw new FormatException(), _ => revoking },
            () => endedBy.SetResult(checks),
            "a client",
            NullLogger.Instance);

        Assert.Null(Trust().Validate(client, null, watch));
        Assert.Equal(3, await endedBy.Task.WaitAsync(TimeSpan.FromMinutes(1)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connection_to_the_other_ensemble_ends_when_its_certificate_is_revoked()
    {
        var pem = _authority.IssuePem("CN=remote", IPAddress.Loopback);
        var tls = new ClientTlsOptions(
            Write("own.pem", pem), null, Write("remote.pem", _authority.Pem), null, ClientCertificateRule.Need);
        await using var server = await EndpointServer.StartAsync(
            c => c with { SecureClientPort = LoopbackPorts.Take(), Tls = tls });
        var trust = Write("trust.pem", _authority.Pem);
        await using var connection = new RemoteConnection(
            new StandbyEnsemble("other", []) { ClusterId = "endpoint", UsesTls = true },
            $"127.0.0.1:{server.SecurePort}",
            new ServerCertificates(NullLogger<ServerCertificates>.Instance)
                .OpenForOtherEnsemble(new(tls.CertificateFile, null, trust, null, Revocation)));
        Assert.True(await AnswersAsync());

        using var revoked = X509Certificate2.CreateFromPem(pem);
        Write("trust.pem", _authority.Pem + _authority.Revoke(_clock.GetUtcNow(), revoked));
        await Eventually.Is(async () => !await AnswersAsync(), "the connection ends");

        async Task<bool> AnswersAsync() =>
            await Record.ExceptionAsync(() => connection.AskAsync(1, "root", new byte[64]))
                is null or RemoteRefusalException;
    }

    [Theory]
    [InlineData(true, "which is not trusted")]
    [InlineData(false, "it is not issued for 127.0.0.1")]
    [Trait("Tier", "Full")]
    public async Task Other_ensemble_needs_a_trusted_certificate_for_its_address(bool hasAddress, string refusal)
    {
        using var other = new CertificateAuthority("CN=other");
        var pem = hasAddress ? other.IssuePem("CN=remote", IPAddress.Loopback) : _authority.IssuePem("CN=remote");
        var tls = new ClientTlsOptions(Write("own.pem", pem), null, null, null, ClientCertificateRule.None);
        await using var server = await EndpointServer.StartAsync(
            c => c with { SecureClientPort = LoopbackPorts.Take(), Tls = tls });
        await using var connection = new RemoteConnection(
            new StandbyEnsemble("other", []) { ClusterId = "endpoint", UsesTls = true },
            $"127.0.0.1:{server.SecurePort}",
            new ServerCertificates(NullLogger<ServerCertificates>.Instance)
                .OpenForOtherEnsemble(new(tls.CertificateFile, null, Write("ca.pem", _authority.Pem), null, default)));

        var error = await Record.ExceptionAsync(() => connection.AskAsync(1, "root", new byte[64]));

        Assert.Contains(refusal, error?.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Revoking_an_intermediate_authority_refuses_its_certificates()
    {
        using var between = new CertificateAuthority("CN=between", _authority);
        using var middle = X509Certificate2.CreateFromPem(between.Pem);
        using var client = between.Issue("CN=client");
        using var sent = new X509Chain { ChainPolicy = { ExtraStore = { middle } } };
        Assert.Null(Trust().Validate(client, sent));
        Assert.Equal(
            "CN=between is revoked", Trust(_authority.Revoke(_clock.GetUtcNow(), middle)).Validate(client, sent));
    }

    [Fact]
    public void Expired_or_damaged_list_in_the_trust_store_admits_no_certificate()
    {
        using var client = _authority.Issue("CN=client");
        Assert.Equal(
            "it is unknown whether CN=client is revoked: the trust store has no current list for it",
            Trust(_authority.Revoke(_clock.GetUtcNow().AddDays(-2))).Validate(client, null));
        Assert.Throws<CryptographicException>(() => Trust(_authority.Revoke(_clock.GetUtcNow())[..100]));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Downloaded_list_counts_only_if_it_is_signed_current_and_the_newest()
    {
        var (published, requests, port) = ("not a list", 0, LoopbackPorts.Take());
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(k => k.Listen(IPAddress.Loopback, port));
        await using var site = builder.Build();
        site.Run(context =>
        {
            requests++;
            return context.Response.WriteAsync(published);
        });
        await site.StartAsync();
        var (trust, url) = (Trust(), $"http://127.0.0.1:{port}/list");
        using var client = _authority.Issue("CN=client", listUrl: url);
        using var other = _authority.Issue("CN=other", listUrl: url);
        using var stranger = new CertificateAuthority("CN=authority");
        using var forged = stranger.Issue("CN=client", listUrl: url);

        Assert.NotNull(trust.Validate(forged, null));
        Assert.Equal(0, requests);
        Assert.Contains("cannot be read", After(published), StringComparison.Ordinal);
        Assert.EndsWith(
            "has not signed the list", After(stranger.Revoke(_clock.GetUtcNow())), StringComparison.Ordinal);
        var empty = _authority.Revoke(_clock.GetUtcNow());
        Assert.Null(After(empty));
        Assert.Null(After("an outage"));
        Assert.StartsWith("the server may admit revoked certificates of CN=auth", Outage(), StringComparison.Ordinal);
        var newest = _authority.Revoke(_clock.GetUtcNow(), client);
        Assert.Equal(("CN=client is revoked", null), (After(newest), Outage()));
        Assert.Equal("CN=client is revoked", After(empty));
        Assert.EndsWith("is older than the one that was downloaded before", Outage(), StringComparison.Ordinal);
        published = newest;
        Assert.Equal((null, 6), (trust.Validate(other, null), requests));
        Assert.Empty(trust.Downloads.FindOverdue());
        _clock.Advance(TimeSpan.FromHours(20));
        Assert.Equal((url, 7), (Assert.Single(trust.Downloads.FindOverdue()).Address, requests));
        _clock.Advance(TimeSpan.FromHours(4));
        Assert.Contains("the list has expired", trust.Validate(other, null), StringComparison.Ordinal);

        string? Outage()
        {
            trust.ReviewOutages();
            return trust.FindRunningProblems().SingleOrDefault()?.Text;
        }

        string? After(string list)
        {
            published = list;
            _clock.Advance(RevocationListCache.Interval);
            return trust.Validate(client, null);
        }
    }

    private static CipherSuitesPolicy? PolicyOf(TlsCipherSuite suite) =>
        OperatingSystem.IsWindows() ? null : new CipherSuitesPolicy([suite]);

    private static async Task<bool> IsServedAsync(int port, X509Certificate2 certificate, TlsCipherSuite suite)
    {
        using var socket = new TcpClient();
        await socket.ConnectAsync(IPAddress.Loopback, port);
        await using var stream = new SslStream(socket.GetStream());
        try
        {
            await stream.AuthenticateAsClientAsync(new SslClientAuthenticationOptions
            {
                TargetHost = "localhost",
                ClientCertificateContext = SslStreamCertificateContext.Create(certificate, null, offline: true),
                RemoteCertificateValidationCallback = (_, shown, _, _) => shown?.Subject == "CN=localhost",
                CipherSuitesPolicy = PolicyOf(suite),
            });
            await stream.WriteAsync("ruok"u8.ToArray());
            return await stream.ReadAsync(new byte[4]) > 0;
        }
        catch (Exception e) when (e is IOException or AuthenticationException)
        {
            return false;
        }
    }

    private TrustStore Trust(string lists = "") => new(Write("trust.pem", _authority.Pem + lists), null, Revocation)
    {
        Downloads = new RevocationListCache(_clock, TimeSpan.FromMinutes(1)),
    };

    private string Write(string name, string content)
    {
        File.WriteAllText(_directory.Below(name), content);
        return _directory.Below(name);
    }
}
