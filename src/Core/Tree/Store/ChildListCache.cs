using System.Buffers.Binary;
using System.Runtime.InteropServices;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Caches the names of a node's children in the wire format of a reply, because collecting them costs several processor cache misses for each child.
/// A list is cached when it is read for the second time without a change, so lists that are read once allocate nothing. When the cache is full, it is
/// cleared.
/// </summary>
internal sealed class ChildListCache(NodeStore store)
{
    /// <summary>The minimum number of children in a cached list. Collecting a shorter list is as fast as looking it up in the cache.</summary>
    public const int MinChildren = 8;

    private const int MaxLists = 4_096;

    // The value is null after the first read, and empty for a list that is too long.
    private readonly Dictionary<int, byte[]?> _lists = [];

    /// <summary>The maximum size of all lists in bytes. They are also much smaller than their nodes.</summary>
    public int MaxBytes { get; set; } = 16 << 20;

    /// <summary>The size of all lists in bytes.</summary>
    public int Bytes { get; private set; }

    /// <summary>Returns the names of a node's children, each after its length in four bytes; empty if the list is not kept.</summary>
    public ReadOnlySpan<byte> Find(int parent)
    {
        if (store.NumChildrenOf(parent) < MinChildren || store.NumChildrenOf(parent) > MaxBytes / sizeof(int))
        {
            return default;
        }

        if (_lists.Count >= MaxLists)
        {
            Clear();
        }

        ref var entry = ref CollectionsMarshal.GetValueRefOrAddDefault(_lists, parent, out var wasRead);
        return wasRead ? entry ?? Add(parent) : default;
    }

    /// <summary>Removes the list of a node. Call it for each change of its children.</summary>
    public void Forget(int parent)
    {
        if (_lists.Remove(parent, out var list))
        {
            Bytes -= list?.Length ?? 0;
        }
    }

    private byte[] Add(int parent)
    {
        var length = 0L;
        foreach (var child in NodeList.Children(store, parent))
        {
            length += sizeof(int) + child.Name.Length;
        }

        if (length > MaxBytes)
        {
            return _lists[parent] = [];
        }

        if (Bytes + length > MaxBytes)
        {
            Clear();
        }

        var list = new byte[length];
        var rest = list.AsSpan();
        foreach (var child in NodeList.Children(store, parent))
        {
            var name = child.Name;
            BinaryPrimitives.WriteInt32BigEndian(rest, name.Length);
            name.CopyTo(rest[sizeof(int)..]);
            rest = rest[(sizeof(int) + name.Length)..];
        }

        Bytes += list.Length;
        return _lists[parent] = list;
    }

    private void Clear()
    {
        _lists.Clear();
        Bytes = 0;
    }
}
