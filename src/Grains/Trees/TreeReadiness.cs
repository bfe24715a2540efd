using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Finds a tree that this server lacks while another server has it. Until this server has copied it, replacing that
/// other server could lose the tree. The servers with the best copy of a broken tree stay ready. Thread-safe.
/// </summary>
internal sealed class TreeReadiness(TreeHosts trees)
{
    /// <summary>Below the default timeout of a Kubernetes probe.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(700);

    private readonly Lock _gate = new();
    private Task<string?> _search = Task.FromResult<string?>(null);
    private Task<(string Tree, string? Reason)[]> _blocked = Task.FromResult<(string, string?)[]>([]);

    /// <summary>Returns what this server waits for, or null. Concurrent callers share one search.</summary>
    public Task<string?> FindObstacleAsync()
    {
        lock (_gate)
        {
            return _search = _search.IsCompleted ? SearchAsync() : _search;
        }
    }

    /// <summary>Returns why a tree gets no leader by itself, or null. Only the elected server knows that.</summary>
    /// <param name="tree">The tree; null for any.</param>
    public async Task<string?> FindLackOfLeaderAsync(string? tree)
    {
        Task<(string Tree, string? Reason)[]> search;
        lock (_gate)
        {
            search = _blocked = _blocked.IsCompleted
                ? Task.WhenAll(trees.All.Where(t => t.Replica?.Leader is null).Select(t => AskAsync(t.Context)))
                : _blocked;
        }

        return (await search).Where(found => found.Reason is not null && found.Tree == (tree ?? found.Tree))
            .Select(found => $"no server can lead tree {found.Tree}: {found.Reason}").Min(StringComparer.Ordinal);
    }

    private static async Task<(string Tree, string? Reason)> AskAsync(TreeContext context)
    {
        var others = await Task.WhenAll(context.Ensemble.Quorum.Participants
            .Where(p => p != context.Self && context.Liveness.IsUp(p))
            .Select(p => EnsembleStatusPoll.AskAsync(context, p, CancellationToken.None, Timeout)));
        var isServed = others.Any(other => other is { Summary.Serves: true });
        return (context.Tree, isServed ? null : others.Select(o => o?.LeadershipObstacle).Min(StringComparer.Ordinal));
    }

    private static async Task<string?> CheckAsync(TreeHost tree)
    {
        var (context, condition) = (tree.Context, tree.Replica?.Condition ?? ReplicaCondition.Unknown);
        if (condition == ReplicaCondition.Unknown && !context.IsNew)
        {
            return $"loading tree {context.Tree}";
        }

        var list = context.Ensemble.Quorum;
        var others = await Task.WhenAll(list.Participants
            .Where(p => p != context.Self && list.CanLead(p) && context.Liveness.IsUp(p))
            .Select(p => EnsembleStatusPoll.SummarizeAsync(context, p, Timeout)));

        // All servers start a new tree together, and that must not make them unready.
        var better = others.FirstOrDefault(other => other.Condition == ReplicaCondition.Unknown
            ? condition.NeedsCopy() && !context.IsNew
            : other.Condition == ReplicaCondition.Complete && other.LastZxid != Zxid.Zero
                && (other.Serves || condition.NeedsCopy()));
        return better is null || tree.Replica?.Leader is not null ? null
            : $"this server needs the data of tree {context.Tree} from server {better.Server}";
    }

    private async Task<string?> SearchAsync() => !trees.AreAllStarted
        ? "starting the other trees"
        : (await Task.WhenAll(trees.All.Where(t => !t.Context.IsRoot && t.Replica?.Leader is null).Select(CheckAsync)))
            .Min(StringComparer.Ordinal);
}
