using System.Buffers;
using System.Net.Security;
using System.Net.Sockets;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Connections;

/// <summary>Identifies the kind of server at a port that does not speak the protocol of a client or gateway port. Most often a neighbouring port was given.</summary>
internal static class ProtocolDetector
{
    /// <summary>How long to wait for an answer. A server that does not answer in this time is of an unknown kind.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(500);

    /// <summary>Identifies a server by the first bytes that it sends.</summary>
    /// <param name="first">The first bytes.</param>
    internal static string? Identify(ReadOnlySpan<byte> first) =>
        first.StartsWith("HTTP/"u8) ? "an HTTP server answers there, perhaps the admin server (admin.serverPort): use a client or gateway port"
        : first.Length > 1 && first[0] is 0x15 or 0x16 && first[1] == 3 ? Tls
        : first.StartsWith("-ERR"u8) || first.StartsWith("-NOAUTH"u8) || first.StartsWith("-DENIED"u8) || first.StartsWith("+PONG"u8) ? "a Redis server answers there"
        : first.StartsWith("SSH-"u8) ? "an SSH server answers there"
        : first.Length > 0 && first[0] == 'E' && first.IndexOf("FATAL"u8) > 0 ? "a PostgreSQL server answers there"
        : null;

    private const string Tls = "it is a port with TLS: enable TLS in the client";

    /// <summary>Tests whether a server that closed the connection without an answer expects TLS.</summary>
    internal static async Task<string?> DetectTlsAsync(Func<CancellationToken, Task<Socket>> reach, CancellationToken cancellationToken)
    {
        var isSecured = false;
        await AskAsync(
            reach,
            async (stream, token) =>
            {
                // The certificate alone proves that the port uses TLS.
                var secure = new SslStream(stream, leaveInnerStreamOpen: true, (_, shown, _, _) => !(isSecured = shown is not null));
                await using var secureEnd = secure.ConfigureAwait(false);
                await secure.AuthenticateAsClientAsync(new SslClientAuthenticationOptions { TargetHost = string.Empty, CertificateChainPolicy = CertificateValidator.CreateHandshakePolicy() }, token).ConfigureAwait(false);
            },
            cancellationToken).ConfigureAwait(false);
        return isSecured ? Tls : null;
    }

    /// <summary>Tests whether a server that does not support TLS accepts a plaintext handshake.</summary>
    internal static async Task<bool> IsPlaintextAsync(Func<CancellationToken, Task<Socket>> reach, CancellationToken cancellationToken)
    {
        var isPlain = false;
        await AskAsync(
            reach,
            async (stream, token) =>
            {
                var body = new ArrayBufferWriter<byte>(64);
                new HandshakeRequest(string.Empty, string.Empty, string.Empty, 0).Write(new JuteWriter(body));
                var frame = new ArrayBufferWriter<byte>(64);
                new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
                await stream.WriteAsync(frame.WrittenMemory, token).ConfigureAwait(false);
                isPlain = (await new FrameReader(stream).ReadAsync(token).ConfigureAwait(false)).Length > 0;
            },
            cancellationToken).ConfigureAwait(false);
        return isPlain;
    }

    /// <summary>Sends a text to which many kinds of servers respond. For servers that accept a connection and stay silent.</summary>
    internal static async Task<string?> DetectByPingAsync(Func<CancellationToken, Task<Socket>> reach, CancellationToken cancellationToken)
    {
        string? kind = null;
        await AskAsync(
            reach,
            async (stream, token) =>
            {
                await stream.WriteAsync("PING\r\n\r\n"u8.ToArray(), token).ConfigureAwait(false);
                var answer = new byte[64];
                kind = Identify(answer.AsSpan(0, await stream.ReadAsync(answer, token).ConfigureAwait(false)));
            },
            cancellationToken).ConfigureAwait(false);
        return kind;
    }

    private static async Task AskAsync(Func<CancellationToken, Task<Socket>> reach, Func<NetworkStream, CancellationToken, Task> ask, CancellationToken cancellationToken)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(Timeout);
        try
        {
            var stream = new NetworkStream(await reach(limit.Token).ConfigureAwait(false), ownsSocket: true);
            await using var streamEnd = stream.ConfigureAwait(false);
            await ask(stream, limit.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Without an answer the kind remains unknown.
            cancellationToken.ThrowIfCancellationRequested();
        }
    }
}
