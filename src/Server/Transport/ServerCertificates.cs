using System.Security.Cryptography;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// The TLS files that a server has loaded. All ports, the monitor and <c>gk check</c> share them, because a trust store
/// in use also depends on the earlier contents of its file. Thread-safe.
/// </summary>
internal sealed class ServerCertificates(ILogger<ServerCertificates> logger)
{
    private readonly Dictionary<TlsFiles, CertificateReloader<PeerCertificates>> _loaded = [];

    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Loads the files at the first call, and reloads them when they change.</summary>
    /// <exception cref="CryptographicException">A file is invalid.</exception>
    /// <exception cref="IOException">A file cannot be read.</exception>
    public CertificateReloader<PeerCertificates> Open(TlsFiles files)
    {
        lock (_loaded)
        {
            return _loaded.GetValueOrDefault(files) ?? (_loaded[files] =
                new(() => new PeerCertificates(files), [files.Certificate, files.Trust], Time, logger)
                {
                    KeepValidParts = PeerCertificates.KeepValidParts,
                    WithNewTrust = used => new(files, used.Own),
                });
        }
    }

    /// <summary>Like <see cref="Open"/>, but returns null if the files never had a usable content.</summary>
    public CertificateReloader<PeerCertificates>? TryOpen(TlsFiles files)
    {
        try
        {
            return Open(files);
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>
    /// For connections to another ensemble: returns a function that gives the last usable content of the files, or
    /// throws if they never had one. Most servers open no such connection, so this must not prevent their start.
    /// </summary>
    public Func<PeerCertificates> OpenForOtherEnsemble(TlsFiles files)
    {
        TryOpen(files);
        return () => Open(files).Current;
    }
}

/// <summary>Reports a server's trust stores to <c>gk check</c>.</summary>
internal sealed class TrustSource(ServerConfiguration configuration, ServerCertificates certificates) : ITrustSource
{
    public (TrustSummary[] Stores, ProductionFinding[] Findings) Inspect()
    {
        var ofAdmin = configuration.Admin.Tls is { } admin ? TlsFiles.Of(admin) : null;
        var (clients, peers) = (configuration.Clients.Tls, configuration.PeerTls);
        (string Key, TlsFiles? Files)[] ports =
        [
            ("ssl.trustStore", clients is null ? null
                : clients.Roles.ServerTrust is null ? TlsFiles.Of(clients) : TlsFiles.ToDial(clients)),
            ("ssl.server.trustStore", clients?.Roles.ServerTrust is null ? null : TlsFiles.Of(clients)),
            ("ssl.quorum.trustStore", peers is null ? ofAdmin
                : peers.Roles.ServerTrust is null ? TlsFiles.Of(peers) : TlsFiles.ToDial(peers)),
            ("ssl.quorum.server.trustStore", peers?.Roles.ServerTrust is null ? null : TlsFiles.Of(peers)),
        ];

        // The item "certificates" reports a file that cannot be loaded.
        var stores = ports.Where(port => port.Files?.Trust is not null)
            .Select(port => (port.Key, certificates.TryOpen(port.Files!)?.Refresh().Trust))
            .Where(store => store.Trust is not null).ToList();
        var findings = stores.SelectMany(store => store.Trust!.FindRunningProblems()).Distinct()
            .Select(problem => new ProductionFinding("missing-list", problem.Text, problem.Remedy));
        return ([.. stores.Select(store => store.Trust!.Summarize(store.Key))], [.. findings]);
    }
}
