using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;

namespace GrainKeeper.Orleans.Connections;

/// <summary>A part of the host that names servers, which a provider without its own could use.</summary>
/// <param name="name">Its name in errors.</param>
/// <param name="settings">Its settings; null for the host's client.</param>
/// <param name="options">The options of its session; null if they are incomplete, or a wrapper hides them.</param>
internal sealed class ServerSource(string name, GrainKeeperClientSettings? settings, GrainKeeperClientOptions? options)
{
    public GrainKeeperClientSettings? Settings => settings;

    private GrainKeeperClientOptions? Options => options;

    /// <summary>Returns the first source, if all lead to the same nodes with the same permissions.</summary>
    /// <exception cref="OrleansConfigurationException">
    /// No source exists, or two differ. A choice between these would let a new source hide the provider's data.
    /// </exception>
    public static ServerSource Choose(GrainKeeperProviderOptions provider, IReadOnlyList<ServerSource> sources)
    {
        if (sources is not [var first, ..])
        {
            throw new OrleansConfigurationException(
                "No GrainKeeper servers are configured: call UseGrainKeeperClustering(\"host1:3888,host2:3888\"), set "
                + $"Client.Servers in the options, or \"{GrainKeeperClientHosting.DefaultSection}\": "
                + "{ \"Servers\": … } in the configuration");
        }

        foreach (var other in sources.Skip(1))
        {
            if (FindDifference(first.Options, other.Options) is { } difference)
            {
                throw new OrleansConfigurationException(
                    $"{provider.Label} names no servers, and could use those of {first} or of {other}, which "
                    + $"{difference}: set its Client.Servers and credentials, or its ServiceKey, to those that have "
                    + "its present data");
            }
        }

        return first;
    }

    public override string ToString() => options is null ? name : $"{name} ({options.Servers})";

    // Two lists with a common server name the same ensemble.
    private static string? FindDifference(GrainKeeperClientOptions? a, GrainKeeperClientOptions? b) =>
        a is null || b is null ? "cannot be compared"
        : !a.Servers.Servers.Intersect(b.Servers.Servers).Any() ? "have no server in common"
        : a.Servers.Chroot != b.Servers.Chroot ? "have different chroots"
        : a.Tree != b.Tree ? "have different trees"
        : a.ClusterId != b.ClusterId ? "have different values of ClusterId"
        : !CredentialsOf(a).SetEquals(CredentialsOf(b)) ? "have different credentials"
        : a.Tls?.CertificateFile != b.Tls?.CertificateFile ? "have different certificates"
        : !Equals(a.DefaultAcl, b.DefaultAcl) ? "have different values of DefaultAcl"
        : null;

    private static HashSet<(string, string)> CredentialsOf(GrainKeeperClientOptions options) =>
        [.. options.Credentials.Select(each => (each.Scheme, Convert.ToHexString(each.Auth.Span)))];
}
