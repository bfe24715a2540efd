using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <summary>Stores each ACL of a tree once. Lookups by the encoded form do not allocate. Unused ACLs are removed by reference counting.</summary>
internal sealed class ReferenceCountedAclCache
{
    private readonly Dictionary<AclList, int> _ids = new(new ByEncoding());
    private readonly Dictionary<AclList, int>.AlternateLookup<ReadOnlySpan<byte>> _byEncoding;
    private readonly List<(AclList? Acl, int Uses)> _slots = [];
    private readonly Stack<int> _free = new();

    public ReferenceCountedAclCache() => _byEncoding = _ids.GetAlternateLookup<ReadOnlySpan<byte>>();

    public int Count => _ids.Count;

    /// <summary>The size of all encoded forms in bytes.</summary>
    public long EncodedBytes { get; private set; }

    public AclList this[int id] => _slots[id].Acl!;

    /// <summary>Returns the number of an ACL. Its reference count may be 0: call <see cref="Acquire"/> next.</summary>
    /// <exception cref="FormatException">The bytes are not a valid ACL.</exception>
    public int Intern(ReadOnlySpan<byte> encoded) => _byEncoding.TryGetValue(encoded, out var id) ? id : Add(AclList.Decode(encoded));

    /// <summary>Returns the number of a decoded ACL, like the other overload.</summary>
    public int Intern(AclList acl) => _ids.TryGetValue(acl, out var id) ? id : Add(acl);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Acquire(int id) => CollectionsMarshal.AsSpan(_slots)[id].Uses++;

    public void Release(int id)
    {
        var (acl, uses) = _slots[id];
        Invariant.That(uses > 0, $"ACL {id} is released more often than used");
        if (uses > 1)
        {
            _slots[id] = (acl, uses - 1);
            return;
        }

        Drop(id);
    }

    private int Add(AclList acl)
    {
        if (!_free.TryPop(out var id))
        {
            id = _slots.Count;
            _slots.Add(default);
        }

        _slots[id] = (acl, 0);
        _ids.Add(acl, id);
        EncodedBytes += acl.Encoded.Length;
        return id;
    }

    private void Drop(int id)
    {
        var acl = _slots[id].Acl!;
        _ids.Remove(acl);
        EncodedBytes -= acl.Encoded.Length;
        _slots[id] = default;
        _free.Push(id);
    }

    private sealed class ByEncoding : IEqualityComparer<AclList>, IAlternateEqualityComparer<ReadOnlySpan<byte>, AclList>
    {
        public bool Equals(AclList? x, AclList? y) => object.Equals(x, y);

        public int GetHashCode([DisallowNull] AclList obj) => GetHashCode(obj.Encoded);

        public bool Equals(ReadOnlySpan<byte> alternate, AclList other) => alternate.SequenceEqual(other.Encoded);

        public int GetHashCode(ReadOnlySpan<byte> alternate) => (int)PathHash.Of(alternate);

        public AclList Create(ReadOnlySpan<byte> alternate) => AclList.Decode(alternate);
    }
}
