using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Core.Replica;
using GrainKeeper.Silo.Hosting;
using Microsoft.AspNetCore.Connections;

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

    private readonly ClientTlsMiddleware? _tls = options.Tls is null ? null : new(options, services);
    private readonly HandshakeLimiter _handshakeLimiter = new(options.MaxHandshakes, options.HandshakeTimeout);
    private readonly bool _hostHasTls = services.GetService<SharedSilo>()?.HasTlsAfterServer ?? false;

    public Task RunAsync(ConnectionContext connection, ConnectionDelegate next) => RunAsync(connection, next, _tls);

    /// <inheritdoc/>
    public void Dispose() => _handshakeLimiter.Dispose();

    private async Task RunAsync(ConnectionContext connection, ConnectionDelegate next, ClientTlsMiddleware? tls)
    {
        var input = connection.Transport.Input;
        using var pendingHandshake = _handshakeLimiter.TryBegin(input);
        if (pendingHandshake is null)
        {
            Refuse(connection, $"{options.MaxHandshakes} connections have sent nothing yet, which is the limit");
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
        else if (first is null)
        {
            var cause = pendingHandshake.HasExpired ? CloseCause.Unavailable : CloseCause.Routine;
            Refuse(connection, $"no request within {options.HandshakeTimeout} ms", cause);
        }
        else if (first >> 16 == TlsHandshake && !_hostHasTls)
        {
            Refuse(connection, "it uses TLS, which this server does not offer: set secureClientPort");
        }
        else if (tls is not null && options.GatewayRequiresTls)
        {
            Refuse(connection, "it does not use TLS, which gateway.portUnification=false requires");
        }
        else if (isClient)
        {
            await clients.OnGatewayAsync(connection);

            // The message with the reason for closing is still in the output. Completing the output sends it before the socket is closed.
            await connection.Transport.Output.CompleteAsync();
        }
        else
        {
            await next(connection);
        }
    }

    private void Refuse(ConnectionContext connection, string reason, CloseCause cause = CloseCause.Refused) =>
        clients.Refusals.Add(ZooKeeperConnectionHandler.AddressOf(connection), reason, cause);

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
