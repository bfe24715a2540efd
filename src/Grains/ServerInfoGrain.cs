using System.Reflection;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>
/// Returns this server's id, version and trees, and the servers of the ensemble. The grain uses <see cref="NullGrainDirectory"/>. Otherwise Orleans would
/// look up the first call at the silo that owns the grain's directory partition, and while that silo is down no client could connect through this server.
/// </summary>
[StatelessWorker]
[GrainDirectory(NullGrainDirectory.Name)]
internal sealed class ServerInfoGrain(GrainKeeperServerOptions options, EnsembleDirectory ensemble, TreeHosts trees) : Grain, IServerInfoGrain
{
    internal static readonly string Version =
        typeof(ServerInfoGrain).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "unknown";

    /// <inheritdoc/>
    public Task<ServerInfo> GetInfo()
    {
        ServerDescription[] servers = !ensemble.Text.IsEmpty
            ? [.. ensemble.List.Servers.Select(s => new ServerDescription(
                s.Id.Value, s.Role == MemberRole.Observer, s.Host, s.SiloPort, s.GatewayPort, s.ClientPort ?? 0))]
            : options.Servers.Count > 0
            ? [.. options.Servers.OrderBy(s => s.Id)]
            : [.. options.Configuration.Members.Select(m => new ServerDescription(m.Id.Value, m.Role == MemberRole.Observer))];
        return Task.FromResult(new ServerInfo(options.Self.Value, servers, trees.Names, Version));
    }
}
