using System.Collections.Concurrent;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Ends a connection when the certificate of its other side, or an authority above it, is revoked or no longer trusted.
/// An expired certificate, and an expired or unavailable list, end none, because they could end all at once. Dispose of
/// the watch with its connection. Thread-safe.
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

    private static readonly ConcurrentDictionary<RevocationWatch, SideTask> Open = [];

    // All connections share one timer, so that a slow download blocks only one thread.
    private static readonly Lazy<ITimer> Timer = new(() =>
    {
        using var withoutContext = ExecutionContext.SuppressFlow();
        return new SideTask(Name, NullLogger.Instance).Repeat(CheckAll, Interval);
    });

    private readonly Lock _gate = new();
    private List<(X509Certificate2 Issued, X509Certificate2 Issuer)> _path = [];

    // TLS disposes of the certificates that it has received. The first is that of the other side.
    private byte[][] _shown = [];
    private string? _authoritiesId;
    private TrustStore? _settledBy;
    private bool _isDisposed;

    public RevocationWatch(Func<TrustStore> trust, ConnectionContext connection, ILogger logger)
        : this(trust, connection.Abort, connection.RemoteEndPoint, logger)
    {
    }

    /// <summary>Begins to watch the certificates that a handshake has accepted.</summary>
    public void Begin(
        X509Certificate2 certificate,
        X509Chain? sent,
        string authoritiesId,
        List<(X509Certificate2 Issued, X509Certificate2 Issuer)> path)
    {
        _ = Timer.Value;
        lock (_gate)
        {
            if (!_isDisposed)
            {
                _shown = [certificate.RawData, .. sent?.ChainPolicy.ExtraStore.Select(c => c.RawData) ?? []];
                (_authoritiesId, _path) = (authoritiesId, path);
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

        if ((FindLostTrust(store) ?? FindRevoked(store)) is { } reason)
        {
            abort();
            Dispose();
            logger.LogWarning("TLS: the connection with {Remote} is closed, because {Reason}.", remote, reason);
        }
        else if (!store.NeedsCurrentLists
            || _path.TrueForAll(c => c.Issued.Extensions[RevocationList.AddressExtension] is null))
        {
            // Without downloads, only another store can change the result.
            _settledBy = store;
        }
    }

    private string? FindLostTrust(TrustStore store)
    {
        if (store.AuthoritiesId == _authoritiesId)
        {
            return null;
        }

        using var certificate = X509CertificateLoader.LoadCertificate(_shown[0]);
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.AddRange(_shown.Skip(1).Select(X509CertificateLoader.LoadCertificate).ToArray());
        var (problem, path) = store.FindPath(certificate, sent, ignoresTime: true);
        if (problem is not null)
        {
            return $"the authority of {CertificateValidator.NameOf(certificate)} is no longer trusted";
        }

        (_authoritiesId, _path) = (store.AuthoritiesId, path);
        return null;
    }

    private string? FindRevoked(TrustStore store) =>
        _path.Find(store.IsRevoked).Issued is { } revoked ? $"{CertificateValidator.NameOf(revoked)} is revoked" : null;
}
