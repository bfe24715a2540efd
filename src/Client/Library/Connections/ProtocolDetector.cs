using System.Buffers;
using System.Collections.Concurrent;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using GrainKeeper.Common.Jute;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Client.Connections;

/// <summary>
/// Identifies the kind of server that listens on a port which does not speak the client or gateway protocol, so that
/// the error can name it. The usual cause is that the user has specified a neighbouring port by mistake.
/// </summary>
/// <remarks>The number of probes per endpoint is limited, so that they add little load to a server that is only overloaded.</remarks>
/// <param name="connect">Opens a connection for a probe.</param>
internal sealed class ProtocolDetector(Func<ServerEndpoint, CancellationToken, Task<Socket>> connect)
{
    /// <summary>How often a probe for TLS or plaintext is sent to a server that does not answer it.</summary>
    internal const int MaxProbes = 3;

    private const string Tls = "it is a port with TLS: enable TLS in the client";

    /// <summary>How long the first probe waits for an answer. Each repetition waits twice as long.</summary>
    private static readonly TimeSpan FirstTimeout = TimeSpan.FromMilliseconds(500);

    private readonly ConcurrentDictionary<(ServerEndpoint Endpoint, Probe Probe), (int Sent, string? Kind)> _results = new();

    private delegate Task<string?> Probe(NetworkStream stream, CancellationToken cancellationToken);

    /// <summary>Identifies a server by the first bytes that it sends.</summary>
    /// <param name="first">The first bytes.</param>
    internal static string? Identify(ReadOnlySpan<byte> first) =>
        first.StartsWith("HTTP/"u8) ? "an HTTP server answers there, perhaps the admin server (admin.serverPort): use a client or gateway port"
        : first.Length > 1 && first[0] is 0x15 or 0x16 && first[1] == 3 ? Tls
        : first.StartsWith("-ERR"u8) || first.StartsWith("-NOAUTH"u8) || first.StartsWith("-DENIED"u8) || first.StartsWith("+PONG"u8) ? "a Redis server answers there"
        : first.StartsWith("SSH-"u8) ? "an SSH server answers there"
        : first.Length > 0 && first[0] == 'E' && first.IndexOf("FATAL"u8) > 0 ? "a PostgreSQL server answers there"
        : null;

    /// <summary>Tests whether a server that closed the connection without an answer expects TLS.</summary>
    internal Task<string?> DetectTlsAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => DetectAsync(endpoint, ProbeTlsAsync, MaxProbes, cancellationToken);

    /// <summary>Tests whether a server that failed the TLS handshake accepts a plaintext handshake.</summary>
    internal Task<string?> DetectPlaintextAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => DetectAsync(endpoint, ProbePlaintextAsync, MaxProbes, cancellationToken);

    /// <summary>Sends a text to which many kinds of servers respond, for a server that accepts a connection and stays silent. It is sent only once, because it delays the connection to a server that is only slow.</summary>
    internal Task<string?> DetectByPingAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => DetectAsync(endpoint, ProbePingAsync, 1, cancellationToken);

    private async Task<string?> DetectAsync(ServerEndpoint endpoint, Probe probe, int maxProbes, CancellationToken cancellationToken)
    {
        var (sent, kind) = _results.GetValueOrDefault((endpoint, probe));
        if (sent >= maxProbes)
        {
            return kind;
        }

        // Count the probe before sending it, so that the limit also holds if the caller cancels every probe.
        _results.AddOrUpdate((endpoint, probe), (1, null), static (_, old) => (old.Sent + 1, old.Kind));
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(FirstTimeout * (1 << sent));
        NetworkStream? stream = null;
        try
        {
            stream = new NetworkStream(await connect(endpoint, limit.Token).ConfigureAwait(false), ownsSocket: true);
            await using var streamEnd = stream.ConfigureAwait(false);
            kind = await probe(stream, limit.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (stream is null || limit.IsCancellationRequested)
            {
                return null;
            }

            // The server has rejected the probe, so its kind remains unknown.
        }

        _results[(endpoint, probe)] = (maxProbes, kind);
        return kind;
    }

    private static async Task<string?> ProbeTlsAsync(NetworkStream stream, CancellationToken cancellationToken)
    {
        var hasCertificate = false;
        var secure = new SslStream(stream, leaveInnerStreamOpen: true, (_, shown, _, _) => !(hasCertificate = shown is not null));
        await using var secureEnd = secure.ConfigureAwait(false);
        try
        {
            await secure.AuthenticateAsClientAsync(new SslClientAuthenticationOptions { TargetHost = string.Empty, CertificateChainPolicy = CertificateValidator.CreateHandshakePolicy() }, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (hasCertificate && e is AuthenticationException or IOException or OperationCanceledException)
        {
            // The certificate alone proves that the port uses TLS.
        }

        return hasCertificate ? Tls : null;
    }

    private static async Task<string?> ProbePlaintextAsync(NetworkStream stream, CancellationToken cancellationToken)
    {
        var body = new ArrayBufferWriter<byte>(64);
        new HandshakeRequest(string.Empty, string.Empty, string.Empty, 0).Write(new JuteWriter(body));
        var frame = new ArrayBufferWriter<byte>(64);
        new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
        await stream.WriteAsync(frame.WrittenMemory, cancellationToken).ConfigureAwait(false);
        var answer = await new FrameReader(stream).ReadAsync(cancellationToken).ConfigureAwait(false);
        return answer.Length > 0 ? "it is a port without TLS: use the server's port with TLS (secureClientPort), or disable TLS in the client" : null;
    }

    private static async Task<string?> ProbePingAsync(NetworkStream stream, CancellationToken cancellationToken)
    {
        await stream.WriteAsync("PING\r\n\r\n"u8.ToArray(), cancellationToken).ConfigureAwait(false);
        var answer = new byte[64];
        var length = await stream.ReadAsync(answer, cancellationToken).ConfigureAwait(false);
        return Identify(answer.AsSpan(0, length));
    }
}
