using System.Net;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>
/// Authenticates requests for the dashboard's data. The same ACLs apply as for clients. A request without credentials has only the identity
/// of its address, and that of its certificate. Browsers send a certificate by themselves, so it permits no changes.
/// </summary>
internal sealed class DashboardAuthentication(AdminAuthorization gate, ServerConfiguration configuration, EnsembleDirectory ensemble)
{
    private const string Digest = "digest ";
    private const string ContentType = "application/octet-stream";
    private const string CertificateHint = " A certificate counts only on the admin port, with HTTPS and "
        + "admin.needClientAuth=true, and if ssl.trustStore accepts it too.";

    /// <summary>
    /// Suffixes of host names that cannot be registered on the Internet. A name with such a suffix cannot belong to a web site that uses
    /// DNS rebinding.
    /// </summary>
    private static readonly string[] _ownDomains = [".local", ".internal", ".localhost", ".lan", ".home.arpa", ".test"];

    /// <summary>Wraps a handler, which receives the caller's identities.</summary>
    /// <param name="handler">The handler.</param>
    /// <param name="isSignIn">Whether the purpose of the request is to test credentials, so that an unknown Authorization header is always refused.
    /// Otherwise such a header is ignored if the host's site has authorized the request, because it may contain the site's own credentials.</param>
    public RequestDelegate Authenticate(Func<HttpContext, Credentials, Task> handler, bool isSignIn = false) => context =>
    {
        if (context.Request.Headers["Sec-Fetch-Site"].ToString() is not ("" or "same-origin" or "none"))
        {
            return AdminResponse.TextAsync(context, StatusCodes.Status403Forbidden, "Only the dashboard's own pages and programs may request this data.");
        }

        var connection = gate.Policy.Identify(
            context.Connection.RemoteIpAddress ?? IPAddress.None,
            isSignIn ? null : context.Features.Get<ClientSubjectFeature>()?.Subject);
        var given = AdminAuthorization.CredentialsOf(context.Request);
        if (given.Length == 0)
        {
            return IsAuthorizedByHost(context) || IsOwnName(context.Request.Host.Host)
                ? handler(context, connection)
                : AdminResponse.TextAsync(
                    context,
                    StatusCodes.Status401Unauthorized,
                    "This server does not recognize the host name: use the server's address, or send the token. "
                    + "Add the name of a proxy to admin.hostNames.");
        }

        var caller = gate.IsAdministrator(context.Request)
            ? Credentials.Server
            : given.StartsWith(Digest, StringComparison.OrdinalIgnoreCase)
            ? gate.AuthenticateDigest(connection, given)
            : IsAuthorizedByHost(context) && !isSignIn ? connection : null;
        return caller is not null ? handler(context, caller) : AdminResponse.TextAsync(
            context,
            StatusCodes.Status401Unauthorized,
            (configuration.Admin.Token.IsEmpty ? "This server has no" : "The token differs from the one in")
            + " admin.tokenFile. Give a password with its user, such as super:PASSWORD.");
    };

    /// <summary>Wraps a handler that shows nodes, sessions or transactions. The caller must be admitted.</summary>
    public RequestDelegate AuthenticateAsClient(Func<HttpContext, Credentials, Task> handler) => Authenticate((context, caller) =>
        !gate.Policy.Admits(caller) && !IsAuthorizedByHost(context)
            ? AdminResponse.TextAsync(
                context,
                StatusCodes.Status401Unauthorized,
                "This server requires clients to authenticate with "
                + $"{string.Join(" or ", configuration.Replica.RequiredSchemes)}: send such credentials, or the token."
                + (configuration.Replica.RequiredSchemes.Contains("x509") ? CertificateHint : null))
            : IsRefusedAsRemote(context, caller)
            ? AdminResponse.TextAsync(
                context,
                StatusCodes.Status401Unauthorized,
                "With admin.remoteReads=false, only the administrator may read from another machine: send the token.")
            : handler(context, caller));

    /// <summary>
    /// Wraps a handler that changes something. Only the administrator can call it, and it requires a content type that forms and scripts of
    /// other pages cannot send.
    /// </summary>
    public RequestDelegate RequireAdministrator(Func<HttpContext, Credentials, Task> handler) => gate.Protect(Authenticate((context, _) => context.Request.ContentType == ContentType
        ? handler(context, Credentials.OfAddress(context.Connection.RemoteIpAddress ?? IPAddress.None).With(Credentials.Server.Identities[0]))
        : AdminResponse.TextAsync(context, StatusCodes.Status415UnsupportedMediaType, $"Send the data unencoded, as {ContentType}.")));

    /// <summary>
    /// Returns why a caller with the administrator's name is not the administrator; otherwise null. Any other name is
    /// valid with any password, because only ACLs contain their hashes.
    /// </summary>
    public string? RefusalOfPassword(Credentials caller)
    {
        var superDigest = configuration.Replica.SuperDigest;
        var name = superDigest?.Split(':')[0] ?? "super";
        var hasName = caller.Identities.ToArray()
            .Any(i => i.Scheme == AuthSchemes.Digest && i.Id.Split(':')[0] == name);
        return caller.IsSuper || !hasName ? null
            : superDigest is null
            ? "This server has no password for the administrator: sign in with the token of admin.tokenFile, "
                + "or set DigestAuthenticationProvider.superDigest."
            : "The administrator's password is wrong: it does not match DigestAuthenticationProvider.superDigest.";
    }

    private static bool IsAuthorizedByHost(HttpContext context) => context.Features.Get<HostAuthorizedFeature>() is not null;

    private bool IsRefusedAsRemote(HttpContext context, Credentials caller) =>
        !configuration.Admin.RemoteReads && !caller.IsSuper && !IsAuthorizedByHost(context)
        && !IPAddress.IsLoopback(context.Connection.RemoteIpAddress ?? IPAddress.None);

    /// <summary>
    /// Whether a host name certainly belongs to this server. Any other name may belong to a web page that uses DNS rebinding to read data
    /// with its visitor's permissions.
    /// </summary>
    private bool IsOwnName(string host) =>
        !host.Contains('.', StringComparison.Ordinal)
        || IPAddress.TryParse(host.Trim('[', ']'), out _)
        || gate.IsListedHost(host)
        || Array.Exists(_ownDomains, d => host.EndsWith(d, StringComparison.OrdinalIgnoreCase))
        || ensemble.List.Servers.Any(s => s.Host.Equals(host, StringComparison.OrdinalIgnoreCase))
        || host.Equals(configuration.Clients.AdminAddress, StringComparison.OrdinalIgnoreCase);
}
