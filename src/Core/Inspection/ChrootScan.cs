using System.Text;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>Finds the chroots that have records of programs' transactions.</summary>
/// <param name="state">The replica.</param>
/// <param name="caller">The caller.</param>
/// <param name="top">Selects the chroots at and below this node.</param>
/// <param name="record">Selects those that have the record with this name; null for any record.</param>
/// <param name="limit">The maximum number of results.</param>
internal sealed class ChrootScan(ReplicaState state, Credentials caller, byte[] top, string? record, int limit)
    : TreeScan(state.Tree, caller)
{
    private const int MaxPath = 4_096;

    /// <summary>The chroots. That of the whole tree is empty.</summary>
    public List<string> Result { get; } = [];

    /// <summary>The number of further ones, which ACLs hide, or which exceed a limit.</summary>
    public int Omitted { get; private set; }

    private protected override IEnumerable<int> Run()
    {
        foreach (var node in Store.RecordParents.ToArray())
        {
            if (Store.RecordParents.Contains(node) && Store.IsLive(node) && Store.NumChildrenOf(node) > 0)
            {
                Examine(node, Store.PathOf(node));
            }

            if (Spend(CostOfNode))
            {
                yield return Pause;
            }
        }
    }

    private void Examine(int node, ReadOnlySpan<byte> path)
    {
        Spend(path.Length);
        var chroot = path[..^NodeStore.RecordsPath.Length];
        if ((top.Length > 1 && !chroot.SequenceEqual(top) && !NodeStore.IsBelow(chroot, top))
            || (record is not null && Store.Find([.. path, (byte)'/', .. Encoding.UTF8.GetBytes(record)]) < 0))
        {
            return;
        }

        // The caller has named the top itself.
        var isNamed = chroot.IsEmpty || chroot.Length == top.Length;
        if (Result.Count < limit && path.Length <= MaxPath && MayRead(node)
            && (isNamed || Visibility.MaySeeName(state, chroot)))
        {
            Result.Add(Encoding.UTF8.GetString(chroot));
        }
        else
        {
            Omitted++;
        }
    }
}
