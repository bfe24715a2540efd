using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// Converts the ACL of a request to the ACL to store: removes duplicate entries, replaces <c>auth</c> by the client's identities, and
/// validates everything. Known ACLs are found by their bytes, without decoding.
/// </summary>
/// <remarks>
/// It replaces "inherit::cdrwa" by the parent's ACL, and "inherit:default:cdrwa" by one that is derived from it. Both
/// include pending changes of the parent. The .NET client and gk send the second entry if a create names no ACL: with a
/// plain copy, a program could not release its own lock below a parent with "cr". Logs and votes contain the resulting
/// ACL.
/// </remarks>
/// <param name="seed">Seeds the hash function.</param>
internal sealed class AclResolver(ulong seed)
{
    private const int MaxCached = 1024;
    private const int MaxCachedSize = 512;
    private readonly Dictionary<ReadOnlyMemory<byte>, AclList> _cache = new(new ByteKeyComparer(seed));
    private readonly List<AclEntry> _entries = [];
    private readonly HashSet<AclEntry> _distinct = [];

    /// <summary>
    /// Whether a create asks for an ACL from its parent. No further entry is allowed: with ADMIN on the child, the
    /// client could read the parent's password hashes.
    /// </summary>
    /// <param name="vector">The request's ACL.</param>
    /// <param name="isDerived">
    /// True for <see cref="AclList.Derived"/>. The id of <see cref="AclList.Inherited"/> may be empty or null, which
    /// kazoo sends instead.
    /// </param>
    public static bool IsInherited(AclVector vector, out bool isDerived)
    {
        var entries = vector.GetEnumerator();
        if (vector.Count != 1 || !entries.MoveNext()
            || entries.Current is not { Permissions: (int)Permissions.All } entry
            || !entry.Scheme.SequenceEqual("inherit"u8))
        {
            isDerived = false;
            return false;
        }

        isDerived = entry.Id.SequenceEqual("default"u8);
        return isDerived || entry.Id.IsEmpty;
    }

    /// <summary>Returns the ACL to store, or null when the request's ACL is not valid (InvalidACL).</summary>
    /// <param name="vector">The request's ACL.</param>
    /// <param name="caller">The identities of the client.</param>
    public AclList? Resolve(AclVector vector, Credentials caller)
    {
        var cache = _cache.GetAlternateLookup<ReadOnlySpan<byte>>();
        if (cache.TryGetValue(vector.Raw, out var known))
        {
            return known;
        }

        if (vector.Count is 0 or > AclList.MaxEntries)
        {
            return null;
        }

        // The entries are removed one by one, because clearing the set would take time in proportion to the largest ACL so far.
        foreach (var entry in _entries)
        {
            _distinct.Remove(entry);
        }

        _entries.Clear();
        var dependsOnClient = false;
        foreach (var (permissions, scheme, id) in AclJuteConverter.ToList(vector).Entries)
        {
            if (scheme == AuthSchemes.Auth)
            {
                dependsOnClient = true;
                if (!AddIdentities(permissions, caller))
                {
                    return null;
                }
            }
            else if (AuthSchemes.IsValidId(scheme, id))
            {
                Add(new AclEntry(permissions, scheme, id));
            }
            else
            {
                return null;
            }

            if (_entries.Count > AclList.MaxEntries)
            {
                return null;
            }
        }

        var acl = new AclList(_entries);
        if (!dependsOnClient && vector.Raw.Length <= MaxCachedSize)
        {
            if (_cache.Count >= MaxCached)
            {
                _cache.Clear();
            }

            cache[vector.Raw] = acl;
        }

        return acl;
    }

    private bool AddIdentities(Permissions permissions, Credentials caller)
    {
        var any = false;
        foreach (ref readonly var identity in caller.Identities)
        {
            if (AuthSchemes.IsAuthenticated(identity.Scheme))
            {
                any = true;
                Add(new AclEntry(permissions, identity.Scheme, identity.Id));
            }
        }

        return any;
    }

    private void Add(AclEntry entry)
    {
        if (_distinct.Add(entry))
        {
            _entries.Add(entry);
        }
    }
}

/// <summary>
/// Checks permissions against an ACL (ZooKeeperServer.checkACL). Access is granted if a matching entry
/// allows any of the requested permissions.
/// </summary>
internal static class AclChecker
{
    public static bool Allows(AclList acl, Permissions any, Credentials caller)
    {
        if (caller.IsSuper || acl.AllowsAnyone(any))
        {
            return true;
        }

        foreach (ref readonly var entry in acl.Entries)
        {
            if ((entry.Permissions & any) == 0)
            {
                continue;
            }

            foreach (ref readonly var identity in caller.Identities)
            {
                if (identity.Scheme == entry.Scheme && AuthSchemes.Matches(identity.Scheme, identity.Id, entry.Id))
                {
                    return true;
                }
            }
        }

        return false;
    }

    /// <summary>Masks the hash of a digest. A client that may not change an ACL must not be able to attack the passwords in it.</summary>
    public static AclEntry WithoutHash(AclEntry entry) => entry.Scheme == AuthSchemes.Digest && entry.Id.IndexOf(':', StringComparison.Ordinal) is >= 0 and var colon
        ? entry with { Id = string.Concat(entry.Id.AsSpan(0, colon), ":x") }
        : entry;
}
