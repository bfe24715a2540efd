namespace GrainKeeper.Core.Tree;

/// <summary>
/// Keeps the last deleted records of programs' transactions for the dashboard, because a program deletes its record
/// as soon as it has finished. They are no part of the replicated state, and nothing is decided by them.
/// </summary>
internal sealed class RemovedRecords
{
    /// <summary>Limits the memory of all entries.</summary>
    public const int MaxBytes = 256 * 1024;

    private const int BytesOfEntry = 160;

    private readonly Queue<RemovedRecord> _entries = new();
    private int _bytes;

    /// <summary>The entries, oldest first.</summary>
    public IEnumerable<RemovedRecord> Entries => _entries;

    /// <summary>Copies a child of one of the <see cref="NodeStore.RecordParents"/> before it is deleted.</summary>
    /// <param name="store">The nodes.</param>
    /// <param name="node">The record.</param>
    /// <param name="time">The time of the deletion, in ms since the Unix epoch.</param>
    public void Add(NodeStore store, int node, long time)
    {
        var parent = store[node].Parent;
        var (acl, parentAcl) = (store.AclOf(node), store.AclOf(parent));
        var bytes = BytesOfEntry + store.NameOf(node).Length + store.DataOf(node).Length + acl.Encoded.Length
            + parentAcl.Encoded.Length;
        if (bytes > MaxBytes / 4)
        {
            return;
        }

        for (_bytes += bytes; _bytes > MaxBytes;)
        {
            _bytes -= _entries.Dequeue().Bytes;
        }

        var (name, data) = (store.NameOf(node).ToArray(), store.DataOf(node).ToArray());
        _entries.Enqueue(new(parent, parentAcl, name, data, acl, store[node].Czxid, store[node].Ctime, time, bytes));
    }
}

/// <summary>A record as it was at its deletion.</summary>
/// <param name="Parent">The number of its parent. A node that was created after the record may have it now.</param>
/// <param name="ParentAcl">The ACL of its parent.</param>
/// <param name="Name">Its name in UTF-8.</param>
/// <param name="Data">Its data.</param>
/// <param name="Acl">Its ACL.</param>
/// <param name="Czxid">The transaction that created it.</param>
/// <param name="Created">The time of its creation, in ms since the Unix epoch.</param>
/// <param name="Removed">The time of its deletion.</param>
/// <param name="Bytes">The memory of this entry.</param>
internal sealed record RemovedRecord(
    int Parent,
    AclList ParentAcl,
    byte[] Name,
    byte[] Data,
    AclList Acl,
    long Czxid,
    long Created,
    long Removed,
    int Bytes);
