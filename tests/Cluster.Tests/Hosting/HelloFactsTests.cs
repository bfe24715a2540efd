using System.IO.Pipelines;
using System.Net;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests the facts of a handshake, and the refusal of servers that offer none.</summary>
public sealed class HelloFactsTests : IAsyncLifetime, IAsyncDisposable
{
    private const string Frame = "0104000000FF000000" + "020D000000" + "05000000000000008403000004" + "030100000001";
    private const string TooOld = "it runs version 0.7.0 or earlier, which cannot run beside this version: "
        + "upgrade all servers to 0.10.0 first, or stop all of them and then upgrade them";

    private static readonly HelloFacts Served =
        new() { Features = (PeerFeature)0xFF, Loss = new(new(5), new(900), LossStage.Recorded), HasServed = true };

    private readonly MiniCluster _cluster = new(2);
    private readonly CancellationTokenSource _limit = new(TimeSpan.FromSeconds(60));

    public enum Damage
    {
        None,
        FactsRemoved,
        FactsChanged,
    }

    [Fact]
    public void Frame_keeps_its_bytes()
    {
        Assert.Equal(Frame, Convert.ToHexString(Served.Encode()));
        Assert.Equal(Served, HelloFacts.Decode(Convert.FromHexString(Frame)));
    }

    [Fact]
    public void Fields_and_features_of_a_later_version_are_skipped()
    {
        var later = "0105000000FF00004077" + Frame[18..] + "C802000000ABCD";

        Assert.Equal(Served, HelloFacts.Decode(Convert.FromHexString(later)));
    }

    [Theory]
    [InlineData("01")]
    [InlineData("0101000000FF")]
    [InlineData("C8FFFFFF7F")]
    [InlineData("C8FFFFFFFF")]
    [InlineData("030100000002")]
    [InlineData("030100000000" + "030100000001")]
    [InlineData("020D000000" + "05000000000000008403000063")]
    public void Invalid_fields_are_refused(string frame) =>
        Assert.Throws<HelloException>(() => HelloFacts.Decode(Convert.FromHexString(frame)));

    [Fact]
    public void Identity_has_the_leading_zero_without_which_0_10_0_sends_no_facts()
    {
        var silo = SiloAddress.New(IPAddress.Loopback, 9, 7);

        var bytes = new HelloIdentity("members", new(1), new(2), silo, 0, new byte[32]).Encode();

        Assert.Equal(IdentityOf(1, 2, "127.0.0.1:9@07"u8), bytes);
        Assert.Equal(silo, HelloIdentity.Decode(bytes).Silo);
        Assert.False(HelloIdentity.Decode(IdentityOf(1, 2, "127.0.0.1:9@0"u8)).OffersFacts);
    }

    [Fact]
    public async Task Servers_of_this_version_know_all_facts_after_the_handshake()
    {
        var (dialed, accepted) = Connect(Damage.None, Damage.None);

        Assert.Equal((FactsOf(2), FactsOf(1)), ((await dialed).Facts, (await accepted).Facts));
    }

    [Theory]
    [InlineData(Damage.FactsRemoved, Damage.None)]
    [InlineData(Damage.FactsChanged, Damage.None)]
    [InlineData(Damage.None, Damage.FactsRemoved)]
    [InlineData(Damage.None, Damage.FactsChanged)]
    public async Task Handshake_fails_if_the_network_changes_or_removes_facts(Damage toListener, Damage toDialer)
    {
        var (dialed, accepted) = Connect(toListener, toDialer);

        await Assert.ThrowsAsync<HelloException>(() => accepted);
        if (toListener == Damage.None)
        {
            await Assert.ThrowsAsync<HelloException>(() => dialed);
        }
    }

    [Theory]
    [InlineData("members", 2, 1, 2, null)]
    [InlineData("other", 2, 1, null, "another ensemble")]
    [InlineData("members", 2, 3, null, "it expects server 3")]
    [InlineData("members", 1, 1, null, "two processes run with the same id")]
    [InlineData("members", 2, 1, 3, "was dialed as server 3")]
    [InlineData("members", 3, 1, null, "is not in the server list")]
    public void Identity_must_fit_this_server(string cluster, int from, int to, int? dialed, string? refusal)
    {
        var claimed = new HelloIdentity(cluster, new(from), new(to), Role(2).Silo, 0, new byte[32]);

        var error = Record.Exception(() => Role(1).Check(claimed, dialed is { } id ? new ServerId(id) : null));

        Assert.Matches(refusal ?? "^$", error?.Message ?? string.Empty);
    }

    [Theory]
    [InlineData(2, true)]
    [InlineData(1, false)]
    public async Task Proof_for_grain_calls_is_valid_only_at_the_dialed_silo(int dialed, bool isAccepted)
    {
        var (dialer, listener) = CreatePipes();
        var dialing = HelloHandshake.DialGrainCallsAsync(dialer, Role(1), Role(dialed).Silo.Endpoint, _limit.Token);
        await listener.TryReadPrefaceAsync(_limit.Token);

        _ = HelloHandshake.AcceptGrainCallsAsync(listener, Role(2), _limit.Token);

        var error = await Record.ExceptionAsync(() => dialing);
        Assert.Equal(isAccepted ? null : typeof(HelloException), error?.GetType());
    }

    [Fact]
    public async Task Dialer_refuses_a_listener_with_another_secret()
    {
        var (listener, dialer) = CreatePipes();
        var dialed = HelloHandshake.DialAsync(dialer, Role(1), new(2), _limit.Token);

        byte[] welcome = [.. Role(2).IdentityFor(new(1)).Encode(), .. new byte[HelloProtocol.ProofBytes]];
        await listener.WriteAsync(HelloFrameType.Facts, Served.Encode(), _limit.Token);
        await listener.WriteAsync(HelloFrameType.Welcome, welcome, _limit.Token);

        Assert.Contains("another ensemble secret", (await Assert.ThrowsAsync<HelloException>(() => dialed)).Message);
    }

    [Fact]
    public async Task Dialer_of_0_7_0_is_refused_with_a_remedy()
    {
        var (older, newer) = CreatePipes();
        var accepted = HelloHandshake.AcceptAsync(newer, Role(2), HelloProtocol.Version, _limit.Token);

        await older.WriteAsync(HelloFrameType.Hello, IdentityOf(1, 2, "127.0.0.1:9@7"u8), _limit.Token);

        await AssertRefusedAsync(older, accepted);
    }

    [Fact]
    public async Task Listener_of_0_7_0_is_refused_with_a_remedy()
    {
        var (older, newer) = CreatePipes();
        var dialed = HelloHandshake.DialAsync(newer, Role(1), new(2), _limit.Token);
        var own = IdentityOf(2, 1, "127.0.0.1:9@7"u8);
        Assert.Equal(2, (int?)await older.TryReadPrefaceAsync(_limit.Token));
        var (_, hello) = (await older.ReadAsync(_limit.Token))!.Value;

        byte[] welcome = [.. own, .. Role(2).Proof(false, hello, own)];
        await older.WriteAsync(HelloFrameType.Welcome, welcome, _limit.Token);

        await AssertRefusedAsync(older, dialed);
    }

    [Fact]
    public async Task Listener_refuses_its_own_proof()
    {
        var (dialer, listener) = CreatePipes();
        var accepting = HelloHandshake.AcceptGrainCallsAsync(listener, Role(2), _limit.Token);
        await dialer.WriteAsync(HelloFrameType.Hello, new byte[HelloProtocol.NonceBytes], _limit.Token);
        var (_, welcome) = (await dialer.ReadAsync(_limit.Token))!.Value;

        await dialer.WriteAsync(HelloFrameType.Proof, welcome.AsMemory(HelloProtocol.NonceBytes), _limit.Token);

        Assert.Contains("another ensemble secret", (await Assert.ThrowsAsync<HelloException>(() => accepting)).Message);
    }

    [Fact]
    public async Task No_challenge_is_used_twice()
    {
        var (role, limit) = (Role(1), _limit.Token);
        var sasl = new DigestMd5Mechanism(new(new Dictionary<string, string> { ["bob"] = "secret" }));

        Assert.Empty((await CreateAsync()).Intersect(await CreateAsync()));

        async Task<string[]> CreateAsync()
        {
            var ((dialer, nearDialer), (listener, nearListener)) = (CreatePipes(), CreatePipes());
            _ = HelloHandshake.DialGrainCallsAsync(dialer, role, role.Silo.Endpoint, limit);
            _ = HelloHandshake.AcceptGrainCallsAsync(listener, role, limit);
            await nearDialer.TryReadPrefaceAsync(limit);
            await nearListener.WriteAsync(HelloFrameType.Hello, new byte[HelloProtocol.NonceBytes], limit);
            ReadOnlyMemory<byte>[] challenges =
            [
                (await nearDialer.ReadAsync(limit))!.Value.Body, (await nearListener.ReadAsync(limit))!.Value.Body,
                role.IdentityFor(new(2)).Nonce, sasl.Begin().Answer([]).Token!.Value,
            ];
            return Array.ConvertAll(challenges, c => Convert.ToHexString(c.Span));
        }
    }

    [Fact]
    public void Signature_depends_on_the_secret_and_on_each_field()
    {
        byte[][] signatures =
        [
            Call(1, "c", "p", "t"), Call(2, "c", "p", "t"), Call(1, "x", "p", "t"), Call(1, "c", "x", "t"),
            Call(1, "c", "p", "x"),
            RecoveryOrder.Sign([1], [1]), RecoveryOrder.Sign([2], [1]), RecoveryOrder.Sign([1], [2]),
            StandbyEnvelope.SignRequest([1], "t", 1, 1), StandbyEnvelope.SignRequest([1], "x", 1, 1),
            StandbyEnvelope.SignRequest([1], "t", 2, 1), StandbyEnvelope.SignRequest([1], "t", 1, 2),
        ];

        Assert.Distinct(signatures.Select(s => Convert.ToHexString(s)));

        static byte[] Call(byte secret, string cluster, string participant, string transaction) =>
            new ParticipantCallSigner(new[] { secret }, cluster).Call(participant, transaction).Proof;
    }

    public Task InitializeAsync() => Task.CompletedTask;

    public async ValueTask DisposeAsync()
    {
        await _limit.CancelAsync();
        await _cluster.DisposeAsync();
        _limit.Dispose();
    }

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    private static HelloFacts FactsOf(int server) =>
        new() { Features = PeerFeature.All, Loss = new(new(server), new(100 * server), LossStage.Declared) };

    private static byte[] IdentityOf(byte from, byte to, ReadOnlySpan<byte> silo) =>
        [7, .. "members"u8, from, to, (byte)silo.Length, .. silo, .. new byte[8 + HelloProtocol.NonceBytes]];

    private static (HelloPipe, HelloPipe) CreatePipes()
    {
        var (here, there) = (new Pipe(), new Pipe());
        return (new(new DuplexPipe(here.Reader, there.Writer)), new(new DuplexPipe(there.Reader, here.Writer)));
    }

    private async Task AssertRefusedAsync(HelloPipe older, Task handshake)
    {
        var (type, reason) = (await older.ReadAsync(_limit.Token))!.Value;
        Assert.Equal((HelloFrameType.Refused, TooOld), (type, HelloHandshake.ReadReason(reason)));
        var error = await Assert.ThrowsAsync<HelloException>(() => handshake);
        Assert.Equal((true, TooOld), (error.Refused, error.Message));
    }

    private HelloAuthenticator Role(int server)
    {
        var own = _cluster.ConfigurationOf(server);
        var ensemble = new EnsembleDirectory(own.Servers, own.Quorum, null);
        ensemble.Loss.Read = () => FactsOf(server).Loss;
        return new(own, ensemble, SiloAddress.New(IPAddress.Loopback, own.SelfEntry.SiloPort, 7));
    }

    private (Task<HelloIdentity> Dialed, Task<HelloIdentity> Accepted) Connect(Damage toListener, Damage toDialer)
    {
        var ((dialer, nearDialer), (listener, nearListener)) = (CreatePipes(), CreatePipes());
        _ = RelayAsync(nearDialer, nearListener, toListener);
        _ = RelayAsync(nearListener, nearDialer, toDialer);
        return (
            HelloHandshake.DialAsync(dialer, Role(1), new(2), _limit.Token),
            HelloHandshake.AcceptAsync(listener, Role(2), HelloProtocol.Version, _limit.Token));
    }

    private async Task RelayAsync(HelloPipe from, HelloPipe to, Damage damage)
    {
        var limit = _limit.Token;
        await from.TryReadPrefaceAsync(limit);
        while (await from.ReadAsync(limit) is var (type, body))
        {
            var relayed = (type, damage) switch
            {
                (HelloFrameType.Facts, Damage.FactsRemoved) => null,
                (HelloFrameType.Facts, Damage.FactsChanged) => Served.Encode(),
                _ => body,
            };
            await (relayed is null ? Task.CompletedTask : to.WriteAsync(type, relayed, limit));
        }
    }
}
