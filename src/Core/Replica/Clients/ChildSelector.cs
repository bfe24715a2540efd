using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Answers a <see cref="ChildSelection"/>. A recipe must decide from the selected names as it would from all of them,
/// so any unusual queue is left to the client. Each answer visits all children, and keeps no state that could be stale.
/// </summary>
internal sealed class ChildSelector(ReplicaState state, bool skipAcl)
{
    private const int ItemLength = 15;

    private readonly List<Entry> _entries = [];
    private readonly List<long> _claimed = [];
    private readonly List<int> _selected = [];

    private static ReadOnlySpan<byte> ItemPrefix => "item-"u8;

    private NodeStore Store => state.Tree.Store;

    /// <summary>Writes the reply for a node that the client may read.</summary>
    /// <returns>False if the client needs all children. Nothing was written then.</returns>
    public bool TryWrite(ConnectedClient client, ReadOnlySpan<byte> path, in ChildSelection wanted, JuteWriter writer)
    {
        var (parent, omitted) = (Store.Find(path), 0);
        _selected.Clear();
        var isSelected = Store.NumChildrenOf(parent) > 0 && wanted.Kind switch
        {
            ChildSelectionKind.Entries =>
                Store.NumChildrenOf(parent) > 1 && TrySelectEntries(parent, client.SessionId, wanted, out omitted),
            ChildSelectionKind.Last => SelectLast(parent, wanted.To),
            ChildSelectionKind.UnclaimedItem => TrySelectItem(client, parent, Store.Find(wanted.Text)),
            _ => throw new InvariantViolationException($"{wanted.Kind} selects no children"),
        };
        if (isSelected)
        {
            writer.WriteInt(_selected.Count);
            foreach (var node in _selected)
            {
                writer.WriteBuffer(Store.NameOf(node));
            }

            new NodeRef(Store, parent).Stat.Write(writer);
            writer.WriteInt(omitted);
        }

        return isSelected;
    }

    /// <summary>Returns the number of the item whose name begins a text; null for any other text.</summary>
    private static long? ItemNumber(ReadOnlySpan<byte> text) =>
        text.Length >= ItemLength && text.StartsWith(ItemPrefix)
        && long.TryParse(text[ItemPrefix.Length..ItemLength], NumberStyles.None, null, out var number)
            ? number
            : null;

    private bool TrySelectEntries(int parent, long session, in ChildSelection wanted, out int omitted)
    {
        omitted = 0;
        if (ReadEntries(parent, session, wanted) is not var (firstOwn, lastOwn))
        {
            return false;
        }

        var (firstRival, lastRival) = (int.MaxValue, -1);
        foreach (var entry in _entries)
        {
            if (entry.IsRival && !entry.IsBarrier && entry.Number < firstOwn)
            {
                (firstRival, lastRival) = (Math.Min(firstRival, entry.Number), Math.Max(lastRival, entry.Number));
            }
        }

        // Entries can share a number. The client orders them as they are listed, so all of them keep that order.
        foreach (var (node, number, _, isBarrier) in _entries)
        {
            if (number < firstOwn ? isBarrier || number == firstRival || number == lastRival : number <= lastOwn)
            {
                _selected.Add(node);
            }
            else if (number < firstOwn)
            {
                omitted++;
            }
        }

        return true;
    }

    /// <returns>The numbers of the session's wanted entries; null if names and numbers alone do not suffice.</returns>
    private (long First, long Last)? ReadEntries(int parent, long session, in ChildSelection wanted)
    {
        var (store, first, last) = (Store, long.MaxValue, -1L);
        var isForReader = Ascii.Equals(wanted.Text, LockQueue.Writer);
        _entries.Clear();
        for (var child = store.FirstChildOf(parent); child != NodeStore.None; child = store[child].NextSibling)
        {
            var name = store.NameOf(child);
            if (LockQueue.IsEntry(name, isEphemeral: false, out var number) && number >= 0)
            {
                // A reader also waits for the exclusive entries of other libraries, whose names lack the text.
                var isRival = name.IndexOf(wanted.Text) >= 0;
                if (isForReader && !isRival && !LockQueue.IsReader(name))
                {
                    return null;
                }

                _entries.Add(new(child, number, isRival, LockQueue.IsBarrierName(name)));
                if (store[child].Czxid >= wanted.From && store[child].Czxid <= wanted.To
                    && new NodeRef(store, child).EphemeralOwner == session)
                {
                    (first, last) = (Math.Min(first, number), Math.Max(last, number));
                }
            }
            else if (LockQueue.TrySplit(name, out _, out _))
            {
                return null;
            }
        }

        return (first, last);
    }

    private bool SelectLast(int parent, long upTo)
    {
        var (store, last) = (Store, NodeStore.None);
        for (var child = store.FirstChildOf(parent); child != NodeStore.None; child = store[child].NextSibling)
        {
            if (store[child].Czxid <= upTo
                && (last == NodeStore.None || store.NameOf(child).SequenceCompareTo(store.NameOf(last)) > 0))
            {
                last = child;
            }
        }

        if (last != NodeStore.None)
        {
            _selected.Add(last);
        }

        return true;
    }

    private bool TrySelectItem(ConnectedClient client, int claims, int items)
    {
        if (items < 0 || !new Visibility(client.Credentials, skipAcl).MayRead(Store.AclOf(items))
            || SystemPaths.HidesChild(Store.PathOf(items)) || Store.SortedChildren.NeedsSteps(items))
        {
            return false;
        }

        // Other clients' names sort after the items, or before them like overflowed numbers.
        var order = Store.SortedChildren.Of(items);
        var place = order.From("item-:"u8);
        if (order.At(ref place) != NodeStore.None)
        {
            return false;
        }

        ReadClaims(claims);
        for (place = default; order.At(ref place) is not NodeStore.None and var item; place.Index++)
        {
            if (Store.NameOf(item) is not { Length: ItemLength } name || ItemNumber(name) is not { } number)
            {
                return false;
            }

            if (_claimed.BinarySearch(number) < 0)
            {
                _selected.Add(item);
                break;
            }
        }

        return true;
    }

    private void ReadClaims(int claims)
    {
        _claimed.Clear();
        foreach (var claim in NodeList.Children(Store, claims))
        {
            for (var rest = claim.Name; rest.IndexOf(ItemPrefix) is >= 0 and var at; rest = rest[(at + 1)..])
            {
                if (ItemNumber(rest[at..]) is { } number)
                {
                    _claimed.Add(number);
                }
            }
        }

        _claimed.Sort();
    }

    private readonly record struct Entry(int Node, int Number, bool IsRival, bool IsBarrier);
}
