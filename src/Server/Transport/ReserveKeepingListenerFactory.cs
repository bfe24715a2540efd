using System.Net;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Storage;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Makes Kestrel's own transport refuse connections near the limit of open files, like <see cref="ListeningSocket"/>.
/// A middleware would be too late, because Kestrel accepts further connections before it runs.
/// </summary>
internal sealed class ReserveKeepingListenerFactory(
    SocketTransportFactory sockets, ILogger<ReserveKeepingListenerFactory> logger) : IConnectionListenerFactory
{
    /// <inheritdoc/>
    public async ValueTask<IConnectionListener> BindAsync(
        EndPoint endpoint, CancellationToken cancellationToken = default) =>
        new Listener(await sockets.BindAsync(endpoint, cancellationToken), logger);

    private sealed class Listener(IConnectionListener inner, ILogger logger) : IConnectionListener
    {
        private readonly WarningRateLimiter _warnings = new();

        public EndPoint EndPoint => inner.EndPoint;

        public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
        {
            while (await inner.AcceptAsync(cancellationToken) is { } connection)
            {
                if (!IsInReserve(connection))
                {
                    return connection;
                }

                connection.Abort();
                await connection.DisposeAsync();
                if (_warnings.ShouldWarn(ListeningSocket.Reserved))
                {
                    ListeningSocket.LogFull(logger, EndPoint, ListeningSocket.Reserved);
                }

                await Task.Delay(ListeningSocket.Pause, cancellationToken);
            }

            return null;
        }

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default) =>
            inner.UnbindAsync(cancellationToken);

        public ValueTask DisposeAsync() => inner.DisposeAsync();

        private static bool IsInReserve(ConnectionContext connection) =>
            FileDescriptorLimit.IsNearLimit(
                connection.Features.Get<IConnectionSocketFeature>()!.Socket.SafeHandle.DangerousGetHandle());
    }
}
