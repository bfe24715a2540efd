namespace GrainKeeper.Core.Requests;

/// <summary>
/// Tracks how much more data the servers can store, based on the host's last report and on the creations and deletions since then. A tree that grows
/// until its servers run out of memory or disk space stops all of them, so requests that would make it grow are refused before that happens. Small
/// values, and the automatically deleted ephemeral and container nodes, have a higher limit than other data, so that locks and elections continue to
/// work.
/// </summary>
internal sealed class DataCapacityTracker
{
    /// <summary>The maximum size of a small value in bytes.</summary>
    public const int SmallValue = 1024;

    /// <summary>The present capacity.</summary>
    public AvailableCapacity Available { get; private set; } = AvailableCapacity.Unlimited;

    /// <summary>Replaces the capacity.</summary>
    public void Set(AvailableCapacity left) => Available = AvailableCapacity.Min(left, AvailableCapacity.Unlimited);

    /// <summary>Reserves capacity for data. A change without growth is accepted as long as there is capacity for the log.</summary>
    /// <param name="growth">The growth of the tree in bytes.</param>
    /// <param name="passes">Whether the higher limit applies: the data is a small value, or belongs to a node that is deleted automatically.</param>
    /// <param name="written">The bytes that the change needs in the log.</param>
    /// <returns>False when there is not enough capacity.</returns>
    public bool TryReserve(long growth, bool passes, long written)
    {
        if (written > Available.Log || (growth > 0 && growth > (passes ? Available.EphemeralData : Available.PersistentData)))
        {
            return false;
        }

        Set(Available.After(growth, written));
        return true;
    }

    /// <summary>Releases the capacity of deleted data.</summary>
    /// <param name="bytes">The size of the data.</param>
    /// <param name="written">The bytes that the deletes need in the log, if they are many.</param>
    public void Release(long bytes, long written = 0) => Set(Available.After(-bytes, written));
}

/// <summary>The number of bytes that the servers can still store.</summary>
/// <param name="PersistentData">For data of persistent nodes.</param>
/// <param name="EphemeralData">For data of ephemeral nodes, and for changes to small values. It is larger, so that locks and elections continue to work.</param>
/// <param name="Log">For the log, whether or not a tree grows. When nothing is left, only deletes are accepted.</param>
internal readonly record struct AvailableCapacity(long PersistentData, long EphemeralData, long Log)
{
    /// <summary>A capacity that is effectively unlimited, but small enough that sums do not overflow.</summary>
    private const long MaxCapacity = long.MaxValue / 4;

    /// <summary>No limit.</summary>
    public static AvailableCapacity Unlimited { get; } = new(MaxCapacity, MaxCapacity, MaxCapacity);

    /// <summary>The minimum of each value.</summary>
    public static AvailableCapacity Min(AvailableCapacity one, AvailableCapacity other) => new(Math.Min(one.PersistentData, other.PersistentData), Math.Min(one.EphemeralData, other.EphemeralData), Math.Min(one.Log, other.Log));

    /// <summary>The capacity that remains after a change.</summary>
    /// <param name="growth">The growth of the trees in bytes; negative when they have shrunk.</param>
    /// <param name="written">The bytes that the change has written to the log.</param>
    public AvailableCapacity After(long growth, long written) => new(PersistentData - growth, EphemeralData - growth, Log - written);
}
