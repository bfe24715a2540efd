using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Creates the many missing ancestors of a deep path in few round trips. This only saves time: the caller then still
/// ensures the node level by level, which also reports any refusal.
/// </summary>
internal static class MissingAncestors
{
    /// <summary>Up to this many ancestors, single creates are faster than a search.</summary>
    internal const int MinHeight = 3;

    private const int MaxConcurrentCreates = 64;

    /// <summary>Sends a create for each missing ancestor of a node. It stops after a failure.</summary>
    internal static async Task TryCreateAsync(RecipeCall call, string path, CreateMode mode)
    {
        var ends = Enumerable.Range(1, path.Length - 1).Where(at => path[at] == '/').ToList();
        foreach (var batch in ends.Skip(await CountExistingAsync(call, path, ends)).Chunk(MaxConcurrentCreates))
        {
            var creates = Array.ConvertAll(batch, end => call.Ensure(path[..end], mode));
            var all = Task.WhenAll(creates.Select(call.SendAsync));
            await ((Task)all).Ended();
            if (!all.IsCompletedSuccessfully || creates[^1].Code is not (ErrorCode.Ok or ErrorCode.NodeExists))
            {
                return;
            }
        }
    }

    // A create of an existing node would cost a write, could be forbidden, and would make a placeholder permanent.
    private static async Task<int> CountExistingAsync(RecipeCall call, string path, List<int> ends)
    {
        var (low, high) = (0, ends.Count);
        while (low < high)
        {
            var middle = (low + high) / 2;
            (low, high) = await ExistsAsync(call, path[..ends[middle]]) ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    private static async Task<bool> ExistsAsync(RecipeCall call, string path)
    {
        try
        {
            return await call.StatAsync(path) is not null;
        }
        catch (NoAuthException)
        {
            return true;
        }
    }
}
