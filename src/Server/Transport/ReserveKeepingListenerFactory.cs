using System.Net;
using System.Net.Sockets;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Storage;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Makes Kestrel's own transport refuse connections near the limit of open files, like <see cref="ListeningSocket"/>.
/// It also limits the connections of each port. A middleware, like Kestrel's own limit, would be too late, because
/// Kestrel accepts further connections before it runs.
/// </summary>
internal sealed partial class ReserveKeepingListenerFactory(
    SocketTransportFactory sockets, ILogger<ReserveKeepingListenerFactory> logger) : IConnectionListenerFactory
{
    /// <inheritdoc/>
    public async ValueTask<IConnectionListener> BindAsync(
        EndPoint endpoint, CancellationToken cancellationToken = default) =>
        new Listener(await sockets.BindAsync(endpoint, cancellationToken), logger);

    [LoggerMessage(
        LogLevel.Warning,
        "{EndPoint} refuses further connections, because it has {Limit}. Find the client that does not close them.")]
    private static partial void LogTooMany(ILogger logger, EndPoint endPoint, int limit);

    private sealed class Listener(IConnectionListener inner, ILogger logger) : IConnectionListener
    {
        private const int MaxConnections = 200;
        private const int OpenFilesPerConnection = 32;

        private readonly WarningRateLimiter _warnings = new();
        private readonly List<SafeSocketHandle> _accepted = [];

        public EndPoint EndPoint => inner.EndPoint;

        public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
        {
            while (await inner.AcceptAsync(cancellationToken) is { } connection)
            {
                var socket = connection.Features.Get<IConnectionSocketFeature>()!.Socket.SafeHandle;
                var isInReserve = FileDescriptorLimit.IsNearLimit(socket.DangerousGetHandle());

                // The share is small, because requests need descriptors too: they start threads and load assemblies.
                var limit = Math.Min(MaxConnections, CurrentPlatform.MaxOpenFiles / OpenFilesPerConnection);
                _accepted.RemoveAll(accepted => accepted.IsClosed);
                if (!isInReserve && _accepted.Count < limit)
                {
                    _accepted.Add(socket);
                    return connection;
                }

                connection.Abort();
                await connection.DisposeAsync();
                if (isInReserve)
                {
                    if (_warnings.ShouldWarn(ListeningSocket.Reserved))
                    {
                        ListeningSocket.LogFull(logger, EndPoint, ListeningSocket.Reserved);
                    }

                    await Task.Delay(ListeningSocket.Pause, cancellationToken);
                }
                else if (_warnings.ShouldWarn(nameof(MaxConnections)))
                {
                    LogTooMany(logger, EndPoint, limit);
                }
            }

            return null;
        }

        public ValueTask UnbindAsync(CancellationToken cancellationToken = default) =>
            inner.UnbindAsync(cancellationToken);

        public ValueTask DisposeAsync() => inner.DisposeAsync();
    }
}
