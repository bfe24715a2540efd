using System.Net;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Assigns the generations of a server's silos. By default, Orleans uses the start time in seconds, and treats the silo with the higher
/// number as the newer one. Here the number increases with every start, regardless of the clock, and is never reused: messages to a stopped
/// process must not reach the next one.
/// </summary>
internal static class GenerationFile
{
    /// <summary>The name of the file in the server's data directory.</summary>
    public const string Name = "generation";

    // The epoch of Orleans' generations. The file contains Unix time.
    private static readonly long Zero = new DateTimeOffset(2022, 1, 1, 0, 0, 0, TimeSpan.Zero).ToUnixTimeSeconds();

    // A time in 2072. A later time is a clock error, and would exhaust the numbers, which must fit in 31 bits.
    private const int LastPlausible = 1_600_000_000;

    /// <summary>Returns the next generation, and stores it in the file. The caller must hold the lock of the directory.</summary>
    /// <param name="directory">The server's data directory.</param>
    /// <param name="clock">The clock, which may be wrong.</param>
    public static int Next(string directory, TimeProvider clock)
    {
        DiskFileSystem.CreateDurably(directory);
        var last = Math.Clamp(NumberFile.Read(directory, Name) - Zero, 0, int.MaxValue - 1);
        var now = clock.GetUtcNow().ToUnixTimeSeconds() - Zero;
        var next = now > last && now <= LastPlausible ? now : last + 1;
        NumberFile.Write(directory, Name, next + Zero);
        return (int)next;
    }
}

/// <summary>Orleans' details of the local silo, with a generation from <see cref="GenerationFile"/> instead of the clock.</summary>
internal sealed class ServerSiloDetails : ILocalSiloDetails
{
    private readonly Lazy<SiloAddress> _address;

    public ServerSiloDetails(ServerConfiguration configuration, IOptions<SiloOptions> silo, IOptions<ClusterOptions> cluster, IOptions<EndpointOptions> endpoints)
    {
        (Name, ClusterId, DnsHostName) = (silo.Value.SiloName, cluster.Value.ClusterId, Dns.GetHostName());
        var own = endpoints.Value;
        _address = new Lazy<SiloAddress>(() => SiloAddress.New(own.AdvertisedIPAddress, own.SiloPort, GenerationFile.Next(configuration.LogDirectory, TimeProvider.System)));
        var gateway = own.GatewayPort != 0 ? own.GatewayPort : own.GatewayListeningEndpoint?.Port ?? 0;
        GatewayAddress = gateway == 0 ? null! : SiloAddress.New(own.AdvertisedIPAddress, gateway, 0);
    }

    public string Name { get; }

    public string ClusterId { get; }

    public string DnsHostName { get; }

    public SiloAddress SiloAddress => _address.Value;

    public SiloAddress GatewayAddress { get; }
}
