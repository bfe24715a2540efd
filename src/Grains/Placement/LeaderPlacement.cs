using System.Collections.Frozen;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Trees;
using Orleans.Placement;
using Orleans.Runtime.Placement;

namespace GrainKeeper.Grains.Placement;

/// <summary>Places a grain on the silo of the server that leads a tree.</summary>
[Serializable]
[GenerateSerializer]
[Immutable]
[SuppressReferenceTracking]
[Alias("GrainKeeper.LeaderPlacement")]
internal sealed class LeaderPlacement : PlacementStrategy
{
    /// <summary>The grain property with the tree. Orleans passes a director only a default strategy.</summary>
    internal const string TreeProperty = "grainkeeper-leader-tree";

    /// <summary>The tree.</summary>
    [Id(0)]
    public string Tree { get; init; } = TreeName.Root;

    /// <inheritdoc/>
    public override bool IsUsingGrainDirectory => false;

    /// <inheritdoc/>
    public override void PopulateGrainProperties(
        IServiceProvider services, Type grainClass, GrainType grainType, Dictionary<string, string> properties)
    {
        base.PopulateGrainProperties(services, grainClass, grainType, properties);
        properties[TreeProperty] = Tree;
    }
}

/// <summary>Finds the silo of a tree's leader, as known to this server. Thread-safe.</summary>
internal sealed class LeaderLocator(TreeHosts trees, ServerSiloMap map, IClusterManifestProvider manifests)
{
    /// <summary>The pause in milliseconds between two looks for a leader.</summary>
    public const int PollInterval = 20;

    private readonly FrozenDictionary<GrainType, string> _trees = manifests.LocalGrainManifest.Grains
        .Where(grain => grain.Value.Properties.ContainsKey(LeaderPlacement.TreeProperty))
        .ToFrozenDictionary(grain => grain.Key, grain => grain.Value.Properties[LeaderPlacement.TreeProperty]);

    /// <summary>Returns the tree at whose leader a type of grains is placed; null for other placements.</summary>
    public string? TreeOf(GrainType type) => _trees.GetValueOrDefault(
        GenericGrainType.TryParse(type, out var generic) ? generic.GetUnconstructedGrainType().GrainType : type);

    /// <summary>Returns the silo of a tree's leader, or null.</summary>
    public SiloAddress? Find(string tree) => trees.Find(tree)?.Replica?.Leader is { } leader ? map.Find(leader) : null;
}

/// <summary>Places a grain at its tree's leader, and waits for an election.</summary>
internal sealed class LeaderPlacementDirector(LeaderLocator leaders) : IPlacementDirector
{
    private const int MaxWait = 5_000;

    /// <inheritdoc/>
    public async Task<SiloAddress> OnAddActivation(
        PlacementStrategy strategy, PlacementTarget target, IPlacementContext context)
    {
        var tree = leaders.TreeOf(target.GrainIdentity.Type) ?? ((LeaderPlacement)strategy).Tree;
        for (var until = Environment.TickCount64 + MaxWait; Environment.TickCount64 < until;)
        {
            if (leaders.Find(tree) is { } silo)
            {
                return silo;
            }

            await Task.Delay(LeaderLocator.PollInterval);
        }

        throw new ServerUnavailableException($"tree '{tree}' has no leader that this server knows: try again");
    }
}

/// <summary>
/// Places grains on the silo of the server that leads a tree, so that the leader can call them without depending on a second server. Also
/// add <c>[GrainDirectory(NullGrainDirectory.Name)]</c>. After a change of leader, the next call creates a new activation on the new leader
/// while the old activation may still exist. The grain must determine which activation is valid, as <c>TransactionParticipantGrain</c> does.
/// </summary>
/// <param name="tree">The tree. For participants of transactions use the one that contains their records.</param>
[AttributeUsage(AttributeTargets.Class)]
public sealed class PlacedAtLeaderAttribute(string tree = TreeName.Root) : PlacementAttribute(new LeaderPlacement { Tree = tree })
{
    /// <summary>The tree.</summary>
    public string Tree { get; } = TreeName.Require(tree);
}
