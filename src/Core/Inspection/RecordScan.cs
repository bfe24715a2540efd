using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>Reads the records of programs' transactions in all chroots, including recently deleted ones.</summary>
/// <param name="state">The replica.</param>
/// <param name="caller">The caller.</param>
/// <param name="lineage">The lineage of the tree.</param>
/// <param name="wall">The present time in ms since the Unix epoch.</param>
/// <param name="found">Parses a record within a step. One that is deleted during the scan may arrive twice.</param>
internal sealed class RecordScan(
    ReplicaState state, Credentials caller, Lineage lineage, long wall, Action<StoredRecord> found)
    : TreeScan(state.Tree, caller)
{
    /// <summary>Milliseconds for which a deleted record is reported.</summary>
    public const int Retention = 600_000;

    private const int MaxPath = 4_096;
    private const int MaxData = 64 * 1024;
    private const int LengthOfId = 36;

    /// <summary>Whether a chroot has records that the caller may not list.</summary>
    public bool HasHidden { get; private set; }

    private protected override IEnumerable<int> Run()
    {
        var chroots = new Dictionary<int, (string Name, long Czxid)>();
        foreach (var parent in Store.RecordParents.ToArray())
        {
            if (FindChroot(parent) is { } chroot)
            {
                chroots[parent] = (chroot, Store[parent].Czxid);
                foreach (var pause in ReadChildren(parent, chroot))
                {
                    yield return pause;
                }
            }

            if (Spend(CostOfNode))
            {
                yield return Pause;
            }
        }

        foreach (var record in Store.RemovedRecords.Entries.Where(r => r.Removed > wall - Retention).ToArray())
        {
            // The caller needs the permissions both at the deletion and now.
            if (chroots.TryGetValue(record.Parent, out var chroot) && chroot.Czxid <= record.Czxid
                && Visibility.MayRead(record.ParentAcl) && Visibility.MayRead(record.Acl)
                && Describe(chroot.Name, record.Name, record.Czxid, record.Created) is { } removed)
            {
                found(removed with { Data = record.Data, Removed = record.Removed });
            }

            if (Spend(record.Bytes))
            {
                yield return Pause;
            }
        }
    }

    /// <summary>Returns the chroot of a parent of records; null if it is gone, or hidden from the caller.</summary>
    private string? FindChroot(int parent)
    {
        if (!Store.RecordParents.Contains(parent) || !Store.IsLive(parent))
        {
            return null;
        }

        var path = Store.PathOf(parent);
        var chroot = path[..^NodeStore.RecordsPath.Length];
        Spend(path.Length);
        if (path.Length <= MaxPath && MayRead(parent) && (chroot.IsEmpty || Visibility.MaySeeName(state, chroot)))
        {
            return Encoding.UTF8.GetString(chroot);
        }

        HasHidden |= Store.NumChildrenOf(parent) > 0;
        return null;
    }

    private IEnumerable<int> ReadChildren(int parent, string chroot)
    {
        // A step cannot end among the siblings, so they are listed first.
        var children = new List<int>();
        foreach (var child in ChildrenOf(parent))
        {
            if (child == Pause)
            {
                yield return Pause;
            }
            else
            {
                children.Add(child);
            }
        }

        for (var next = 0; next < children.Count && FindChroot(parent) == chroot;)
        {
            do
            {
                Read(parent, children[next++], chroot);
            }
            while (next < children.Count && !Spend(CostOfNode));

            if (next < children.Count)
            {
                yield return Pause;
            }
        }
    }

    private void Read(int parent, int node, string chroot)
    {
        if (!Store.IsAllocated(node) || Store[node].Parent != parent
            || Describe(chroot, Store.NameOf(node), Store[node].Czxid, Store[node].Ctime) is not { } record)
        {
            return;
        }

        if (MayRead(node) && Store.DataOf(node) is { Length: <= MaxData } data)
        {
            Spend(data.Length + Store.PathOf(node).Length);
            record = record with
            {
                Data = data.ToArray(), HasOwner = Store.Find([.. Store.PathOf(node), .. "/owner"u8]) >= 0,
            };
        }

        found(record);
    }

    private StoredRecord? Describe(string chroot, ReadOnlySpan<byte> name, long czxid, long created) =>
        name.Length == LengthOfId && Encoding.UTF8.GetString(name) is var id && Guid.TryParseExact(id, "D", out _)
            ? new(chroot, id, created, lineage.MayHaveLost(new Zxid(czxid).Epoch.Value))
            : null;
}

/// <summary>The node that records a program's transaction.</summary>
/// <param name="Chroot">The chroot of the program. That of the whole tree is empty.</param>
/// <param name="Id">The name of the node.</param>
/// <param name="Created">The time of its creation, in ms since the Unix epoch.</param>
/// <param name="MayLackDecision">Whether a promotion or restore may have lost later changes of the node.</param>
internal sealed record StoredRecord(string Chroot, string Id, long Created, bool MayLackDecision)
{
    /// <summary>Its data; empty if the caller may not read it.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>Whether its child <c>owner</c> exists, so that the transaction can still commit.</summary>
    public bool HasOwner { get; init; }

    /// <summary>The time of its deletion; null while it exists.</summary>
    public long? Removed { get; init; }
}
