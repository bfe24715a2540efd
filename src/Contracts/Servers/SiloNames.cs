using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Contracts.Servers;

/// <summary>The silo name of a server, <c>gk-N</c>, by which a server is found in any Orleans membership table.</summary>
internal static class SiloNames
{
    private const string Prefix = "gk-";

    /// <summary>Returns the silo name of a server.</summary>
    public static string Of(ServerId server) => Prefix + server.Value.ToString(CultureInfo.InvariantCulture);

    /// <summary>Parses a silo name. Returns false for silos that are not servers of an ensemble.</summary>
    public static bool TryParse([NotNullWhen(true)] string? siloName, out ServerId server)
    {
        server = default;
        return siloName is not null && siloName.StartsWith(Prefix, StringComparison.Ordinal) && ServerId.TryParse(siloName.AsSpan(Prefix.Length), out server);
    }
}
