using GrainKeeper.Core.Replica;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>Terminates the TLS of clients, on <c>secureClientPort</c> and on the gateway port.</summary>
/// <param name="options">The options of the port, which must include those for TLS.</param>
/// <param name="services">Provides the certificates and the handler of clients.</param>
internal sealed class ClientTlsMiddleware(ClientEndpointOptions options, IServiceProvider services)
{
    private readonly ClientCertificates _certificates = services.GetRequiredService<ClientCertificates>();
    private readonly ZooKeeperConnectionHandler _clients = services.GetRequiredService<ZooKeeperConnectionHandler>();
    private readonly ILogger _logger = services.GetRequiredService<ILogger<ClientCertificates>>();

    /// <summary>Serves a client of <c>secureClientPort</c>.</summary>
    public Task OnConnectedAsync(ConnectionContext connection) => RunAsync(connection, ServeAsync);

    /// <summary>Performs the handshake, and passes the decrypted connection on. Logs a failed handshake.</summary>
    public async Task RunAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        await using var tls = new TlsLayer(connection);
        using var watch = new RevocationWatch(() => _certificates.Trust, connection, _logger);
        try
        {
            await tls.HandshakeAsync(
                (stream, token) => stream.AuthenticateAsServerAsync(
                    _certificates.Handshake(options.Tls!.ClientCertificate, connection.RemoteEndPoint, watch),
                    token),
                TimeSpan.FromMilliseconds(options.HandshakeTimeout));
        }
        catch (Exception e) when (TlsLayer.IsHandshakeFailure(e))
        {
            var problem = e is OperationCanceledException
                ? $"it has not ended within {options.HandshakeTimeout} ms"
                : (e.InnerException ?? e).Message.TrimEnd('.');
            _clients.Refusals.Add(
                ZooKeeperConnectionHandler.AddressOf(connection),
                $"no TLS handshake ({problem}): check the client's use of TLS, cipher suites and certificates",
                CloseCause.Unavailable);
            return;
        }

        await next(connection);
    }

    private async Task ServeAsync(ConnectionContext connection)
    {
        await _clients.OnConnectedAsync(connection);
        try
        {
            // Sends the message with the reason for closing.
            await connection.Transport.Output.CompleteAsync();
        }
        catch (IOException)
        {
            // The client has already broken the encrypted stream.
        }
    }
}
