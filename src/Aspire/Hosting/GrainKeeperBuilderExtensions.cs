using System.Globalization;
using System.Reflection;
using Aspire.Hosting.ApplicationModel;

namespace Aspire.Hosting;

/// <summary>Adds GrainKeeper servers to an Aspire application.</summary>
public static class GrainKeeperBuilderExtensions
{
    private const int MaxServers = 9;
    private const string Tool = "GrainKeeper.Server.Tool";

    /// <summary>
    /// Adds GrainKeeper servers, which run as processes on this machine and keep their data between runs, in <c>.data/NAME</c> beside the application's project. The resource is healthy while the first server serves. The endpoint <c>zookeeper</c> is for ZooKeeper clients;
    /// <c>dashboard</c> shows the state of the servers.
    /// </summary>
    /// <example>
    /// <code>
    /// var keeper = builder.AddGrainKeeper("keeper");
    /// builder.AddProject&lt;Projects.Shop&gt;("shop").WithReference(keeper).WaitFor(keeper);   // there: builder.AddGrainKeeperClient("keeper");
    /// </code>
    /// </example>
    /// <param name="builder">The application.</param>
    /// <param name="name">The name of the resource and of its connection string.</param>
    /// <param name="servers">The number of servers, 1 to 9. With three servers the ensemble tolerates the failure of one.</param>
    /// <param name="port">The first port of server 1. Server N uses ten consecutive ports, starting at <paramref name="port"/> + 10 × (N − 1).</param>
    public static IResourceBuilder<GrainKeeperResource> AddGrainKeeper(this IDistributedApplicationBuilder builder, [ResourceName] string name, int servers = 1, int port = 21_800)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(servers, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(servers, MaxServers);
        ArgumentOutOfRangeException.ThrowIfLessThan(port, 1_024);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(port, 65_000);
        var resource = new GrainKeeperResource(name, builder.AppHostDirectory, servers, port);
        var keeper = builder.AddResource(resource)
            .WithArgs(context => AddArguments(context.Args, resource))
            .ExcludeFromManifest();
        for (var server = 1; server <= servers; server++)
        {
            var first = port + (GrainKeeperResource.PortsPerServer * (server - 1));
            keeper.WithEndpoint(first + 1, first + 1, "tcp", GrainKeeperResource.GatewayOf(server), isProxied: false);
        }

        return keeper
            .WithEndpoint(port + 2, port + 2, "tcp", "zookeeper", isProxied: false)
            .WithHttpEndpoint(port + 3, port + 3, "dashboard", isProxied: false)
            .WithHttpHealthCheck("/readyz", endpointName: "dashboard");
    }

    /// <summary>Sets the directory in which the servers store their data.</summary>
    /// <param name="keeper">The servers.</param>
    /// <param name="directory">The directory; a relative path starts at the application's project.</param>
    public static IResourceBuilder<GrainKeeperResource> WithDataDirectory(this IResourceBuilder<GrainKeeperResource> keeper, string directory)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(directory);
        keeper.Resource.DataDirectory = Path.GetFullPath(directory, keeper.ApplicationBuilder.AppHostDirectory);
        return keeper;
    }

    /// <summary>Sets a configuration key of every server, for example <c>tickTime</c>.</summary>
    /// <param name="keeper">The servers.</param>
    /// <param name="key">The key.</param>
    /// <param name="value">Its value.</param>
    public static IResourceBuilder<GrainKeeperResource> WithSetting(this IResourceBuilder<GrainKeeperResource> keeper, string key, string value)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(key);
        keeper.Resource.Settings.Add($"{key}={value}");
        return keeper;
    }

    /// <summary>Runs the servers with an installed program. The default is the .NET tool of this package's version, which the SDK downloads from the application's package sources.</summary>
    /// <param name="keeper">The servers.</param>
    /// <param name="program">The program's path, or a name to search in PATH: <c>grainkeeper</c> if the Debian package or the tool is installed.</param>
    public static IResourceBuilder<GrainKeeperResource> WithServerProgram(this IResourceBuilder<GrainKeeperResource> keeper, string program)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(program);
        keeper.Resource.IsTool = false;
        return keeper.WithCommand(program);
    }

    private static void AddArguments(IList<object> arguments, GrainKeeperResource keeper)
    {
        if (keeper.IsTool)
        {
            foreach (var word in new[] { "tool", "exec", "--yes", $"{Tool}@{VersionOfTool()}", "--" })
            {
                arguments.Add(word);
            }
        }

        foreach (var word in new[] { "dev", "--servers", Text(keeper.Servers), "--base-port", Text(keeper.Port), "--data", keeper.DataDirectory })
        {
            arguments.Add(word);
        }

        foreach (var setting in keeper.Settings)
        {
            arguments.Add("--set");
            arguments.Add(setting);
        }
    }

    // The tool has the same version as this package. The part after a plus sign is the commit.
    private static string VersionOfTool() => typeof(GrainKeeperResource).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()!.InformationalVersion.Split('+')[0];

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
