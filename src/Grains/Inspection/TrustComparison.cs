using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Grains.Inspection;

/// <summary>Reports the trust stores that this server uses. Thread-safe.</summary>
internal interface ITrustSource
{
    /// <summary>Reloads changed files. Returns their content, and the findings that no file shows.</summary>
    (TrustSummary[] Stores, ProductionFinding[] Findings) Inspect();
}

/// <summary>Finds the servers whose authorities or revocation lists differ from those of the others.</summary>
internal static class TrustComparison
{
    /// <summary>The most differences that are described for each trust store.</summary>
    private const int MaxFindings = 10;

    /// <summary>Compares each trust store among the servers that have it.</summary>
    public static IEnumerable<ProductionFinding> Compare(IEnumerable<(ServerId Server, TrustSummary Store)> all) => all
        .GroupBy(answer => answer.Store.Key)
        .SelectMany(same => CompareLists([.. same]).Concat(CompareAuthorities([.. same])).Take(MaxFindings));

    /// <summary>Names the servers that lack the newest list, even if they are the majority.</summary>
    private static IEnumerable<ProductionFinding> CompareLists(List<(ServerId Server, TrustSummary Store)> all) =>
        from answer in all
        from list in answer.Store.Lists
        group (answer.Server, List: list) by list.Issuer into known
        let newest = known.MaxBy(k => (k.List.IssuedAt, k.List.Count))
        from answer in all
        let own = known.FirstOrDefault(k => k.Server == answer.Server).List
        where own?.Digest != newest.List.Digest
        let risk = $"{answer.Store.Key} uses {(own is null ? "no revocation list" : "another revocation list")} of "
            + $"{known.Key}{Describe(own)}, so it may admit certificates that the newest one{Describe(newest.List)} "
            + "revokes"
        group answer.Server by (Risk: risk, newest.Server) into behind
        select new ProductionFinding(
            "different-lists",
            behind.Key.Risk,
            $"Install the list that server {behind.Key.Server} has, and set 'ssl.crl' and 'ssl.quorum.crl' as there",
            Name(behind));

    /// <summary>Names the smaller group, because it is unknown whether an authority is new or removed.</summary>
    private static IEnumerable<ProductionFinding> CompareAuthorities(List<(ServerId Server, TrustSummary Store)> all) =>
        from answer in all
        from authority in answer.Store.Authorities.Distinct()
        group answer.Server by (answer.Store.Key, Authority: authority) into trusting
        let others = all.Select(answer => answer.Server).Except(trusting).ToList()
        where others.Count > 0
        let isExtra = trusting.Count() <= others.Count
        select new ProductionFinding(
            "different-authorities",
            $"{trusting.Key.Key} {(isExtra ? "has" : "lacks")} the authority {trusting.Key.Authority}, unlike that of "
                + Name(isExtra ? others : trusting),
            "Install the same authorities on all servers",
            Name(isExtra ? trusting : others));

    private static string Name(IEnumerable<ServerId> servers) => $"server {string.Join(", ", servers)}";

    private static string Describe(RevocationSummary? list) => list is null
        ? string.Empty
        : string.Create(CultureInfo.InvariantCulture, $" ({list.IssuedAt:yyyy-MM-dd HH:mm} UTC, {list.Count} revoked)");
}
