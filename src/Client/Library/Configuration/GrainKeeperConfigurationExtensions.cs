using GrainKeeper.Client.Hosting;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Configuration;

/// <summary>Adds configuration that is stored in a tree.</summary>
public static class GrainKeeperConfigurationExtensions
{
    /// <summary>Adds the nodes below a path as configuration, which is reloaded when they change.</summary>
    /// <remarks>
    /// In a host, the <c>ClusterId</c>, TLS settings and credentials of the section <c>GrainKeeper</c> apply, if that
    /// section names one of these servers.
    /// </remarks>
    /// <param name="builder">The configuration.</param>
    /// <param name="servers">Servers and chroot; see <see cref="ConnectString"/>.</param>
    /// <param name="path">The node.</param>
    /// <param name="optional">See <see cref="GrainKeeperConfigurationSource.Optional"/>.</param>
    /// <exception cref="FormatException"><paramref name="servers"/> has a wrong form.</exception>
    public static IConfigurationBuilder AddGrainKeeper(this IConfigurationBuilder builder, string servers, string path, bool optional = false) =>
        builder.Add(new GrainKeeperConfigurationSource
        {
            Client = OptionsFor(servers, builder as IConfiguration), Path = path, Optional = optional,
        });

    internal static GrainKeeperClientOptions OptionsFor(string servers, IConfiguration? host)
    {
        var own = new GrainKeeperClientOptions { Servers = ConnectString.Parse(servers) };
        if (host is null)
        {
            return own;
        }

        try
        {
            var settings = GrainKeeperClientHosting.ReadSettings(host, GrainKeeperClientHosting.DefaultSection);
            return settings.Servers.Length > 0 && settings.ToOptions() is var hosted
                && hosted.Servers.Servers.Intersect(own.Servers.Servers).Any()
                ? own with { ClusterId = hosted.ClusterId, Tls = hosted.Tls, Credentials = hosted.Credentials }
                : own;
        }
        catch (Exception e) when (e is FormatException or ArgumentException or OptionsValidationException)
        {
            // Later sources may complete the section. The hosted client reports its errors.
            return own;
        }
    }
}
