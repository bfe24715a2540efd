using System.Reflection;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Connections;

/// <summary>The name that the clients of this process send to the servers.</summary>
internal static class ProcessName
{
    public const string DefaultDescription = "GrainKeeper.Client";

    private static readonly ClientName Own = new(
        Assembly.GetEntryAssembly()?.GetName().Name ?? DefaultDescription,
        Environment.MachineName,
        Environment.ProcessId,
        typeof(ProcessName).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
            ?.InformationalVersion.Split('+')[0]);

    public static ClientName Of(GrainKeeperClientOptions options) =>
        options.Description is null or "" or DefaultDescription
            ? Own
            : new(options.Description, Own.Host, Own.ProcessId, Own.Version);
}
