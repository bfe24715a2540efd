namespace GrainKeeper.Orleans.Nodes;

/// <summary>
/// The last deletions in a bucket, if this process has made them without one of another process in between. They show
/// without a read that the other entries still exist. Immutable.
/// </summary>
/// <param name="Steps">For each deleted entry, in order: the bucket's version before it, and its hash.</param>
/// <param name="Version">The bucket's version after the last one.</param>
internal sealed record OwnDeletions((int Before, uint Hash)[] Steps, int Version)
{
    private const int MaxSteps = 128;

    /// <summary>Adds a multi that has changed the bucket's version. Starts again after a gap or at the limit.</summary>
    public static OwnDeletions Add(OwnDeletions? earlier, int before, int after, uint[] hashes)
    {
        var kept = earlier?.Version == before && earlier.Steps.Length < MaxSteps ? earlier.Steps : [];
        return new OwnDeletions([.. kept, .. hashes.Select(hash => (before, hash))], after);
    }

    /// <summary>Returns the latest version of the bucket up to which an entry was certainly not deleted.</summary>
    /// <param name="hash">The entry's hash.</param>
    /// <param name="known">A version of the bucket at which it existed.</param>
    public int Advance(uint hash, int known)
    {
        for (var i = Steps.Length - 1; i >= 0 && Steps[i].Hash != hash; i--)
        {
            if (Steps[i].Before == known && (i == 0 || Steps[i - 1].Before != known))
            {
                return Version;
            }
        }

        return known;
    }
}
