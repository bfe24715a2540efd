using System.Collections.Concurrent;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.Grains.EventLoops;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Ends a connection when the certificate of its other side, or an authority above it, is revoked. An expired or
/// unavailable list ends none, because it would end all. Dispose of the watch with its connection. Thread-safe.
/// </summary>
/// <param name="trust">Returns the present trust store.</param>
/// <param name="abort">Ends the connection.</param>
/// <param name="remote">The address of the other side.</param>
/// <param name="logger">The log.</param>
internal sealed class RevocationWatch(Func<TrustStore> trust, Action abort, object? remote, ILogger logger)
    : IDisposable
{
    private const int Interval = 3_000;
    private const string Name = "The check for revoked certificates";
    private const string ListAddresses = "2.5.29.31";

    private static readonly ConcurrentDictionary<RevocationWatch, SideTask> Open = [];

    // All connections share one timer, so that a slow download blocks only one thread.
    private static readonly Lazy<ITimer> Timer = new(() =>
    {
        using var withoutContext = ExecutionContext.SuppressFlow();
        return new SideTask(Name, NullLogger.Instance).Repeat(CheckAll, Interval);
    });

    private readonly Lock _gate = new();
    private List<(X509Certificate2 Issued, X509Certificate2 Issuer)> _path = [];
    private TrustStore? _settledBy;
    private bool _isDisposed;

    public RevocationWatch(Func<TrustStore> trust, ConnectionContext connection, ILogger logger)
        : this(trust, connection.Abort, connection.RemoteEndPoint, logger)
    {
    }

    /// <summary>Begins to watch the certificates that a handshake has accepted.</summary>
    public void Begin(List<(X509Certificate2 Issued, X509Certificate2 Issuer)> path)
    {
        _ = Timer.Value;
        lock (_gate)
        {
            if (!_isDisposed)
            {
                _path = path;
                Open[this] = new SideTask(Name, logger);
            }
        }
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _isDisposed = true;
            Open.TryRemove(this, out _);
        }
    }

    private static void CheckAll()
    {
        foreach (var (watch, task) in Open)
        {
            task.Run(watch.Check);
        }
    }

    private void Check()
    {
        var store = trust();
        if (store == _settledBy)
        {
            return;
        }

        if (_path.Find(c => store.IsRevoked(c.Issued, c.Issuer)).Issued is { } revoked)
        {
            abort();
            Dispose();
            logger.LogWarning(
                "TLS: the connection with {Remote} is closed, because {Certificate} is revoked.",
                remote,
                CertificateValidator.NameOf(revoked));
        }
        else if (_path.TrueForAll(c => c.Issued.Extensions[ListAddresses] is null))
        {
            // Without downloads, only another store can change the result.
            _settledBy = store;
        }
    }
}
