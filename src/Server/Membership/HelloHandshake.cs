using System.Buffers.Binary;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// The handshake of a hello connection. Each side identifies itself and proves that it knows the ensemble's secret: the dialer sends Hello,
/// the listener responds with Welcome and its proof, and the dialer sends its own proof.
/// See docs/inside/runtime.md.
/// </summary>
internal static class HelloHandshake
{
    private const string TooOld = "it runs version 0.7.0 or earlier, which cannot run beside this version: "
        + "upgrade all servers to 0.10.0 first, or stop all of them and then upgrade them";

    /// <summary>Performs the dialer's side.</summary>
    /// <returns>The identity of the listener.</returns>
    /// <exception cref="HelloException">One side refuses the other, or the received data is not a valid hello.</exception>
    public static async Task<HelloIdentity> DialAsync(HelloPipe pipe, HelloAuthenticator role, ServerId peer, CancellationToken cancellationToken)
    {
        var self = role.IdentityFor(peer);
        var own = self.Encode();
        await pipe.WritePrefaceAsync(HelloProtocol.Version, cancellationToken);
        await pipe.WriteAsync(HelloFrameType.Hello, own, cancellationToken);
        var first = await pipe.ReadAsync(cancellationToken);
        await RefuseUnless(pipe, () => RequireFacts(first?.Type != HelloFrameType.Welcome), cancellationToken);
        var facts = Expect(first, HelloFrameType.Facts);
        var body = await ExpectAsync(pipe, HelloFrameType.Welcome, cancellationToken);
        if (body.Length <= HelloProtocol.ProofBytes)
        {
            throw new HelloException("the peer's welcome is malformed");
        }

        var identity = body[..^HelloProtocol.ProofBytes];
        var listener = HelloIdentity.Decode(identity);
        await RefuseUnless(pipe, () => role.Check(listener, peer), cancellationToken);
        identity = Cover(identity, facts);
        await RefuseUnless(pipe, () => Verify(body.AsSpan()[^HelloProtocol.ProofBytes..], role.Proof(byDialer: false, own, identity)), cancellationToken);
        own = Cover(own, await SendFactsAsync(pipe, self, cancellationToken));
        await pipe.WriteAsync(HelloFrameType.Proof, role.Proof(byDialer: true, own, identity), cancellationToken);
        return listener with { Facts = HelloFacts.Decode(facts) };
    }

    /// <summary>Performs the listener's side, after the preface.</summary>
    /// <returns>The identity of the dialer.</returns>
    /// <exception cref="HelloException">One side refuses the other, or the received data is not a valid hello.</exception>
    public static async Task<HelloIdentity> AcceptAsync(HelloPipe pipe, HelloAuthenticator role, byte version, CancellationToken cancellationToken)
    {
        await RefuseUnless(pipe, () => CheckVersion(version), cancellationToken);
        var theirs = await ExpectAsync(pipe, HelloFrameType.Hello, cancellationToken);
        var dialer = HelloIdentity.Decode(theirs);
        await RefuseUnless(pipe, () => role.Check(dialer, expected: null), cancellationToken);
        await RefuseUnless(pipe, () => RequireFacts(dialer.OffersFacts), cancellationToken);
        var self = role.IdentityFor(dialer.From);
        var own = Cover(self.Encode(), await SendFactsAsync(pipe, self, cancellationToken));
        byte[] welcome = [.. self.Encode(), .. role.Proof(byDialer: false, theirs, own)];
        await pipe.WriteAsync(HelloFrameType.Welcome, welcome, cancellationToken);
        var facts = await ExpectAsync(pipe, HelloFrameType.Facts, cancellationToken);
        var proof = await ExpectAsync(pipe, HelloFrameType.Proof, cancellationToken);
        theirs = Cover(theirs, facts);
        await RefuseUnless(pipe, () => Verify(proof, role.Proof(byDialer: true, theirs, own)), cancellationToken);
        return dialer with { Facts = HelloFacts.Decode(facts) };
    }

    /// <summary>Performs the dialer's side for an Orleans connection to the silo that announces an address.</summary>
    /// <exception cref="HelloException">The listener is not that silo, or does not know the secret.</exception>
    public static async Task DialGrainCallsAsync(
        HelloPipe pipe, HelloAuthenticator role, EndPoint target, CancellationToken cancellationToken)
    {
        var nonce = RandomNumberGenerator.GetBytes(HelloProtocol.NonceBytes);
        await pipe.WritePrefaceAsync(HelloProtocol.GrainCalls, cancellationToken);
        await pipe.WriteAsync(HelloFrameType.Hello, nonce, cancellationToken);
        var welcome = await ExpectAsync(pipe, HelloFrameType.Welcome, cancellationToken);
        var (own, theirs) = (ChallengeOf(target, nonce), welcome.Take(HelloProtocol.NonceBytes).ToArray());
        Verify(welcome.AsSpan(theirs.Length), role.Proof(byDialer: false, own, theirs));
        await pipe.WriteAsync(HelloFrameType.Proof, role.Proof(byDialer: true, own, theirs), cancellationToken);
    }

    /// <summary>Performs the listener's side for an Orleans connection, after the preface.</summary>
    /// <exception cref="HelloException">The dialer does not know the secret.</exception>
    public static async Task AcceptGrainCallsAsync(
        HelloPipe pipe, HelloAuthenticator role, CancellationToken cancellationToken)
    {
        var theirs = ChallengeOf(role.Silo.Endpoint, await ExpectAsync(pipe, HelloFrameType.Hello, cancellationToken));
        var own = RandomNumberGenerator.GetBytes(HelloProtocol.NonceBytes);
        byte[] welcome = [.. own, .. role.Proof(byDialer: false, theirs, own)];
        await pipe.WriteAsync(HelloFrameType.Welcome, welcome, cancellationToken);
        var proof = await ExpectAsync(pipe, HelloFrameType.Proof, cancellationToken);
        Verify(proof, role.Proof(byDialer: true, theirs, own));
    }

    /// <summary>
    /// Returns the reason of a refusal. Control characters are replaced, because the text comes from an unverified connection and is
    /// written to the log.
    /// </summary>
    public static string ReadReason(ReadOnlyMemory<byte> body)
    {
        var text = Encoding.UTF8.GetString(body.Span[..Math.Min(body.Length, HelloProtocol.MaxReasonBytes)]);
        return string.Concat(text.Select(c => char.IsControl(c) ? ' ' : c));
    }

    // No identity starts with zero, so these proofs are useless in a hello. The target prevents relaying them.
    private static byte[] ChallengeOf(EndPoint target, byte[] nonce) =>
        [.. Encoding.ASCII.GetBytes($"\0{target}\0"), .. nonce];

    // Returns the bytes of one side that a proof covers. An identity has a known length, so they have one meaning.
    private static byte[] Cover(byte[] identity, byte[] facts) => [.. identity, (byte)HelloFrameType.Facts, .. facts];

    private static async Task<byte[]> SendFactsAsync(
        HelloPipe pipe, HelloIdentity self, CancellationToken cancellationToken)
    {
        var facts = self.Facts.Encode();
        await pipe.WriteAsync(HelloFrameType.Facts, facts, cancellationToken);
        return facts;
    }

    private static async Task<byte[]> ExpectAsync(
        HelloPipe pipe, HelloFrameType type, CancellationToken cancellationToken) =>
        Expect(await pipe.ReadAsync(cancellationToken), type);

    private static byte[] Expect((HelloFrameType Type, byte[] Body)? received, HelloFrameType type)
    {
        var frame = received ?? throw new HelloException("the connection ended during the handshake");
        if (frame.Type == type)
        {
            return frame.Body;
        }

        throw frame.Type == HelloFrameType.Refused
            ? new HelloException($"the peer refuses this server: {ReadReason(frame.Body)}", refused: true)
            : new HelloException($"frame type {(byte)frame.Type} was received, but {type} was expected");
    }

    private static void CheckVersion(byte version)
    {
        if (version != HelloProtocol.Version)
        {
            throw new HelloException($"it uses version {version} of the protocol between servers, this server uses {HelloProtocol.Version}; run the same release on all servers", refused: true);
        }
    }

    private static void RequireFacts(bool areOffered)
    {
        if (!areOffered)
        {
            throw new HelloException(TooOld, refused: true);
        }
    }

    private static void Verify(ReadOnlySpan<byte> given, byte[] expected)
    {
        if (!CryptographicOperations.FixedTimeEquals(given, expected))
        {
            GrainKeeperMetrics.UnknownPeerRejected();
            throw new HelloException("it has another ensemble secret (secretFile differs)", refused: true);
        }
    }

    private static async Task RefuseUnless(HelloPipe pipe, Action check, CancellationToken cancellationToken)
    {
        try
        {
            check();
        }
        catch (HelloException e) when (e.Refused)
        {
            await pipe.WriteRefusalAsync(e.Message, cancellationToken);
            throw;
        }
    }
}

/// <summary>This server's identity in hello handshakes, and its requirements for the other side.</summary>
/// <param name="configuration">This server.</param>
/// <param name="ensemble">The servers of the ensemble.</param>
/// <param name="silo">This server's silo.</param>
internal sealed class HelloAuthenticator(ServerConfiguration configuration, EnsembleDirectory ensemble, SiloAddress silo)
{
    public ServerId Self => configuration.Self;

    /// <summary>
    /// Equal on servers with the same server list. Client ports and wildcard hosts are excluded, because they may differ between servers.
    /// </summary>
    public ulong ListDigest => Digest(ensemble.List.Servers);

    /// <summary>Whether all server lists must be equal: there has been no reconfiguration, and none is allowed.</summary>
    public bool ListsAreStatic => ensemble.Text.IsEmpty && !configuration.Replica.Reconfiguration;

    public SiloAddress Silo => silo;

    /// <summary>Returns this server's identity for one connection.</summary>
    /// <param name="peer">The other side.</param>
    public HelloIdentity IdentityFor(ServerId peer)
    {
        var loss = ensemble.Loss.Announce();
        var hasServed = loss.Stage == LossStage.Recorded;
        var facts = new HelloFacts { Features = PeerFeature.All, Loss = loss, HasServed = hasServed };
        var nonce = RandomNumberGenerator.GetBytes(HelloProtocol.NonceBytes);
        return new(configuration.ClusterId, configuration.Self, peer, silo, ListDigest, nonce) { Facts = facts };
    }

    /// <summary>Verifies that the other side is an acceptable peer.</summary>
    /// <param name="claimed">The identity that it claims.</param>
    /// <param name="expected">The server that was dialed, or null on the listener's side.</param>
    /// <exception cref="HelloException">The peer is refused. The message states the reason.</exception>
    public void Check(HelloIdentity claimed, ServerId? expected)
    {
        // If reconfigurations are enabled, a server that is not in the list may connect as a learner: it is about to be added, or has been
        // removed.
        var entry = ensemble.List.Find(claimed.From);
        var wrong = claimed switch
        {
            _ when claimed.ClusterId != configuration.ClusterId => "it belongs to another ensemble (clusterId differs)",
            _ when claimed.To != Self => $"it expects server {claimed.To}, but this is server {Self}",
            _ when claimed.From == Self => $"it is also configured as server {Self}: two processes run with the same id",
            _ when expected is { } id && claimed.From != id => $"it is server {claimed.From}, but was dialed as server {id}",
            _ when entry is null && !configuration.Replica.Reconfiguration => $"server {claimed.From} is not in the server list here",
            _ => null,
        };
        if (wrong is not null)
        {
            throw new HelloException(wrong, refused: true);
        }
    }

    /// <summary>Computes the proof that one side knows the secret. It covers the identities and nonces of both sides.</summary>
    public byte[] Proof(bool byDialer, byte[] dialer, byte[] listener)
    {
        using var hash = IncrementalHash.CreateHMAC(HashAlgorithmName.SHA256, configuration.Secret.Span);
        hash.AppendData(byDialer ? "GrainKeeper hello 1 dialler"u8 : "GrainKeeper hello 1 listener"u8);
        Span<byte> length = stackalloc byte[4];
        BinaryPrimitives.WriteInt32BigEndian(length, dialer.Length);
        hash.AppendData(length);
        hash.AppendData(dialer);
        hash.AppendData(listener);
        return hash.GetHashAndReset();
    }

    private static ulong Digest(IEnumerable<ServerEntry> servers)
    {
        var lines = servers.Select(s => string.Join('|', s.Id, s.SiloPort, s.GatewayPort, s.Role, s.Weight, s.Group));
        return BinaryPrimitives.ReadUInt64BigEndian(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', lines))));
    }
}
