using System.Net.Security;
using System.Security.Authentication;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Encrypts connections to ZooKeeper's quorum ports with the certificate that this server presents to its own peers.
/// </summary>
internal sealed class QuorumTls(PeerTlsOptions options, ServerCertificates loaded) : IQuorumTls
{
    private readonly Func<PeerCertificates> _files = loaded.OpenForOtherEnsemble(TlsFiles.ToDial(options));
    private readonly bool _verifiesHost = options.VerifyHostNames;

    /// <inheritdoc/>
    public async Task<Stream> AuthenticateAsync(Stream stream, string host, CancellationToken cancellationToken)
    {
        string? problem = null;
        var certificates = _files();
        var secure = new SslStream(
            stream, leaveInnerStreamOpen: false, (_, certificate, chain, _) => (problem =
                PeerTlsMiddleware.ProblemOf(certificates, certificate, chain, _verifiesHost ? [host] : null)) is null);
        try
        {
            await secure.AuthenticateAsClientAsync(certificates.HandshakeWith(host), cancellationToken);
            return secure;
        }
        catch (AuthenticationException e)
        {
            throw new IOException($"TLS with ZooKeeper's server {host}: {problem ?? (e.InnerException ?? e).Message}", e);
        }
    }
}
