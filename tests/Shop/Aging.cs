using GrainKeeper.Client;

namespace GrainKeeper.Shop;

/// <summary>
/// Creates and deletes as many nodes as 20,000 orders would. The servers remember the ACLs of the last 250,000 such
/// changes, so their memory stops growing only then.
/// </summary>
internal static class Aging
{
    public static async Task<bool> RunAsync(IGrainKeeperClient keeper)
    {
        // The paths are as long as those of locks.
        foreach (var paths in Enumerable.Range(0, 130_000).Select(n => $"/archive/{n}".PadRight(100, '-')).Chunk(250))
        {
            await keeper.MultiOrThrowAsync(
            [
                .. paths.Select(path => TreeOperation.CreateText(path, string.Empty)),
                .. paths.Select(path => new TreeOperation.Delete(path)),
            ]);
        }

        return true;
    }
}
