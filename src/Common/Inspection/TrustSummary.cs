namespace GrainKeeper.Common.Inspection;

/// <summary>What a server uses of a trust store, in a form that can be compared.</summary>
/// <param name="Key">The configuration key of the trust store.</param>
/// <param name="Authorities">The names of the authorities, each with its fingerprint.</param>
/// <param name="Lists">The revocation lists in the file; empty if the server does not check revocation.</param>
internal sealed record TrustSummary(string Key, string[] Authorities, RevocationSummary[] Lists);

/// <summary>The revocation lists of all authorities with one name.</summary>
/// <param name="Issuer">That name.</param>
/// <param name="IssuedAt">The time of the newest list, in UTC.</param>
/// <param name="Count">The number of revoked certificates.</param>
/// <param name="Digest">A hash of their serial numbers. Lists that revoke the same certificates have the same.</param>
internal sealed record RevocationSummary(string Issuer, DateTime IssuedAt, int Count, string Digest);
