using System.Net;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica;

/// <summary>
/// Decides who a caller is and whether the server admits it. Sessions, calls without a session, grain calls and HTTP
/// requests all use this class. ACLs then decide what an admitted caller may do. Immutable.
/// </summary>
/// <remarks>
/// If the server offers none of the schemes in enforce.auth.schemes, it serves only the administrator. The requirement
/// also applies to the gateway port.
/// </remarks>
/// <param name="options">The administrator's identities and the required schemes.</param>
internal sealed class AccessPolicy(ReplicaOptions options)
{
    private readonly string[] _required = [.. options.RequiredSchemes];

    /// <summary>The message for a caller that is not admitted, with the remedy.</summary>
    public string Refusal =>
        $"this server serves only clients that are authenticated by {string.Join(" or ", _required)} "
        + "(enforce.auth.schemes, sessionRequireClientSASLAuth): send such credentials, or the administrator's";

    /// <summary>Whether the server serves a caller. It always serves the administrator.</summary>
    public bool Admits(Credentials caller) =>
        _required.Length == 0 || caller.IsSuper || Array.Exists(_required, caller.Has);

    /// <summary>Returns the identities that a connection proves by itself.</summary>
    /// <param name="address">The client's address.</param>
    /// <param name="certificate">The subject of its verified certificate (RFC 2253), or null.</param>
    public Credentials Identify(IPAddress address, string? certificate)
    {
        var caller = Credentials.OfAddress(address);
        return certificate is null
            ? caller
            : AuthSchemes.WithCertificate(caller, certificate, options.SuperCertificate);
    }

    /// <summary>Adds the identity that a proof authenticates. Returns null if the proof is invalid.</summary>
    /// <param name="caller">The identities so far.</param>
    /// <param name="scheme">The scheme, usually <c>digest</c>.</param>
    /// <param name="proof">For a digest: <c>user:password</c>.</param>
    public Credentials? Authenticate(Credentials caller, string scheme, ReadOnlySpan<byte> proof) =>
        AuthSchemes.Authenticate(scheme, proof, caller, options.SuperDigest);

    /// <summary>Adds a name that a SASL exchange has authenticated.</summary>
    internal Credentials WithSaslName(Credentials caller, string name)
    {
        caller = caller.With(new Identity(AuthSchemes.Sasl, name));
        return options.SuperUsers.Contains(name) ? caller.With(new Identity(AuthSchemes.Super, string.Empty)) : caller;
    }
}
