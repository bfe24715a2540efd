using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Inspection;

/// <summary>Creates the records of clients, without their secrets.</summary>
internal static class SessionClients
{
    private const int MaxIdentities = 8;
    private const int MaxIdentityLength = 200;

    /// <summary>Describes the client of a session.</summary>
    public static SessionClient Of(long session, ClientName name, Credentials credentials)
    {
        string? address = null;
        var identities = new List<string>();
        foreach (var (scheme, id) in credentials.Identities)
        {
            if (scheme == AuthSchemes.Ip)
            {
                address = id == "255.255.255.255" ? null : id;
            }
            else if (scheme != AuthSchemes.Super)
            {
                // A client chooses this name freely. It must not look like a list of identities.
                var user = scheme != AuthSchemes.Digest ? id
                    : string.Concat(id.Split(':')[0].Select(c => c == ',' || char.IsWhiteSpace(c) ? '?' : c));
                identities.Add(ClientName.Printable($"{scheme}:{user}", MaxIdentityLength)!);
            }
        }

        // A client can add any number of digests, which must not displace its other identities.
        var kept = identities.Count <= MaxIdentities ? identities
            : identities.OrderBy(i => i.StartsWith(AuthSchemes.Digest, StringComparison.Ordinal))
                .Take(MaxIdentities).Append("…");
        return new(session, name, address, credentials.IsSuper ? [.. kept, AuthSchemes.Super] : [.. kept]);
    }
}
