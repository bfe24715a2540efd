using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// Middleware of the gateway port that also accepts the clients of the client port. The first bytes identify the protocol: an Orleans
/// client starts with a little-endian length of at most 1,024. All other clients start with a big-endian length or a four-letter word. If
/// the server has certificates for clients, the middleware first terminates TLS. With <c>gateway.portUnification=false</c>, it accepts only
/// connections with TLS.
/// </summary>
internal sealed class GatewayClientMiddleware(ClientEndpointOptions options, ZooKeeperConnectionHandler clients, IServiceProvider services) : IDisposable
{
    // The start of a TLS handshake record, of any version.
    private const int TlsHandshake = 0x1603;

    private readonly GatewayTls? _tls = options.Tls is { } tls
        ? new GatewayTls(services.GetRequiredService<CertificateReloader<ClientCertificates>>(), tls.ClientCertificate, options.HandshakeTimeout)
        : null;
    private readonly HandshakeLimiter _handshakeLimiter = new(options.MaxHandshakes, options.HandshakeTimeout);

    public Task RunAsync(ConnectionContext connection, ConnectionDelegate next) => RunAsync(connection, next, _tls);

    /// <inheritdoc/>
    public void Dispose() => _handshakeLimiter.Dispose();

    private async Task RunAsync(ConnectionContext connection, ConnectionDelegate next, GatewayTls? tls)
    {
        var input = connection.Transport.Input;
        using var pendingHandshake = _handshakeLimiter.TryBegin(input);
        if (pendingHandshake is null)
        {
            return;
        }

        var read = await input.ReadAtLeastAsync(sizeof(int), CancellationToken.None);
        var first = FirstOf(read.Buffer);
        var isClient = first is >= 0 and <= ushort.MaxValue || (first is not null && ZooKeeperConnectionHandler.WordOf(read.Buffer) is not null);
        input.AdvanceTo(read.Buffer.Start);
        pendingHandshake.End();
        if (first >> 16 == TlsHandshake && tls is not null)
        {
            await tls.RunAsync(connection, secured => RunAsync(secured, next, tls: null));
        }
        else if (tls is not null && options.GatewayRequiresTls)
        {
            // Closes the connection of a plaintext or Orleans client without TLS, without a response.
            return;
        }
        else if (isClient)
        {
            await clients.OnGatewayAsync(connection);

            // The message with the reason for closing is still in the output. Completing the output sends it before the socket is closed.
            await connection.Transport.Output.CompleteAsync();
        }
        else if (first is not null)
        {
            await next(connection);
        }
    }

    /// <summary>Returns the first four bytes as a big-endian number; null when fewer have been received.</summary>
    private static int? FirstOf(ReadOnlySequence<byte> buffer)
    {
        if (buffer.Length < sizeof(int))
        {
            return null;
        }

        Span<byte> first = stackalloc byte[sizeof(int)];
        buffer.Slice(0, sizeof(int)).CopyTo(first);
        return BinaryPrimitives.ReadInt32BigEndian(first);
    }
}

/// <summary>Terminates TLS on the gateway port, with the certificates of <c>secureClientPort</c>.</summary>
internal sealed class GatewayTls(CertificateReloader<ClientCertificates> certificates, ClientCertificateRule rule, int timeout)
{
    /// <summary>Performs the handshake, and serves the decrypted connection.</summary>
    public async Task RunAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        var plain = connection.Transport;
        await using var stream = new SslStream(new DuplexPipeStream(plain), leaveInnerStreamOpen: false);
        using (var limit = CancellationTokenSource.CreateLinkedTokenSource(connection.ConnectionClosed))
        {
            limit.CancelAfter(timeout);
            try
            {
                await stream.AuthenticateAsServerAsync(certificates.Current.Handshake(rule, connection.RemoteEndPoint), limit.Token);
            }
            catch (Exception e) when (e is AuthenticationException or IOException or OperationCanceledException)
            {
                return;
            }
        }

        connection.Features.Set<ITlsConnectionFeature>(new TlsConnectionFeature { ClientCertificate = stream.RemoteCertificate as X509Certificate2 });
        connection.Transport = new DuplexPipe(
            PipeReader.Create(stream, new StreamPipeReaderOptions(leaveOpen: true)), PipeWriter.Create(stream, new StreamPipeWriterOptions(leaveOpen: true)));
        try
        {
            await next(connection);
        }
        finally
        {
            connection.Transport = plain;
        }
    }
}
