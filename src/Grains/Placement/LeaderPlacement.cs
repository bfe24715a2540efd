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
public sealed class LeaderPlacement : PlacementStrategy
{
    /// <summary>The tree.</summary>
    [Id(0)]
    public string Tree { get; init; } = TreeName.Root;

    /// <inheritdoc/>
    public override bool IsUsingGrainDirectory => false;
}

/// <summary>Finds the silo of a tree's leader, as known to this server.</summary>
internal sealed class LeaderPlacementDirector(TreeHosts trees, ServerSiloMap map) : IPlacementDirector
{
    /// <inheritdoc/>
    public Task<SiloAddress> OnAddActivation(PlacementStrategy strategy, PlacementTarget target, IPlacementContext context)
    {
        var tree = ((LeaderPlacement)strategy).Tree;
        return trees.Find(tree)?.Replica?.Leader is { } leader && map.Find(leader) is { } silo
            ? Task.FromResult(silo)
            : Task.FromException<SiloAddress>(new ServerUnavailableException($"tree '{tree}' has no leader that this server knows: try again"));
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
