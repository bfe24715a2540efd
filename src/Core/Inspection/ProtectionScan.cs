using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>Finds the nodes that ACLs and quotas do not protect. Of a subtree, it reports only the top.</summary>
/// <param name="state">The replica.</param>
/// <param name="caller">Nodes that it could not find by listing are counted, but not named.</param>
/// <param name="administrator">The subject of the administrator's certificate, or null.</param>
internal sealed class ProtectionScan(ReplicaState state, Credentials caller, string? administrator)
    : TreeScan(state.Tree, caller)
{
    private const int MaxCertificates = 10_000;
    private const Permissions Growth = Permissions.Create | Permissions.Write | Permissions.Admin;
    private const Permissions Change = Growth | Permissions.Delete;

    private readonly QuotaTracker _quotas = state.Tree.Quotas;
    private readonly Dictionary<string, string> _userOfCertificate = new(StringComparer.Ordinal);

    /// <summary>Every client may change these nodes.</summary>
    public FoundNodes Open { get; } = new();

    /// <summary>The same at and below <c>/zookeeper</c>, which has the quotas and the server list.</summary>
    public FoundNodes OpenSystem { get; } = new();

    /// <summary>Every client may read these nodes, but not their parents.</summary>
    public FoundNodes Exposed { get; } = new();

    /// <summary>Their ACL names a user and a certificate that another ACL combines with another user.</summary>
    public FoundNodes WithSharedCertificate { get; } = new();

    /// <summary>Clients may write to these subtrees, and their nodes or bytes have no hard limit.</summary>
    public FoundNodes Unlimited { get; } = new();

    /// <summary>The quota of these subtrees is nearly full.</summary>
    public FoundNodes NearlyFull { get; } = new();

    private protected override IEnumerable<int> Run()
    {
        for (var node = 0; node < Store.HighWater; node++)
        {
            if (Store.IsLive(node))
            {
                Examine(node);
            }

            if (Spend(CostOfNode))
            {
                yield return Pause;
            }
        }

        foreach (var top in _quotas.ListTops())
        {
            if (_quotas.UsedShareOf(top, out var parsed) >= QuotaTracker.NearlyFull)
            {
                Add(NearlyFull, top);
            }

            if (Spend(CostOfNode + parsed + top.Length))
            {
                yield return Pause;
            }
        }
    }

    private static bool AllowsAll(AclList? acl, Permissions any) => acl is not null && (acl.AllowsAnyone(any)
        || acl.Any(e => e is { Scheme: AuthSchemes.Ip, Id: [.., '/', '0'] } && (e.Permissions & any) != 0));

    private void Examine(int node)
    {
        var parent = Store[node].Parent;
        if (parent > 0 && Store[parent].Acl == Store[node].Acl)
        {
            return;
        }

        var path = Store.PathOf(node);
        var (acl, above) = (Store.AclOf(node), node == 0 ? null : Store.AclOf(parent));
        var isSystem = SystemPaths.HidesChild(path) || NodeStore.IsBelow(path, "/zookeeper"u8);
        Spend(4 * (acl.Count + (above?.Count ?? 0)));
        if (AllowsAll(acl, Change))
        {
            if (parent <= 0 || !AllowsAll(above, Change))
            {
                Add(isSystem ? OpenSystem : Open, path);
            }
        }
        else if (parent > 0 && !isSystem && AllowsAll(acl, Permissions.Read) && !AllowsAll(above, Permissions.Read))
        {
            Add(Exposed, path);
        }

        if (SharesCertificate(acl))
        {
            Add(WithSharedCertificate, path);
        }

        // The root cannot have a quota.
        if (above is not null && !isSystem && CanGrow(acl) && (parent == 0 || !CanGrow(above)) && !HasHardQuota(path))
        {
            Add(Unlimited, path);
        }
    }

    private bool CanGrow(AclList acl) =>
        acl.Count == 0 || acl.Any(e => (e.Permissions & Growth) != 0 && !IsAdministrator(e));

    private bool IsAdministrator(AclEntry entry) => entry.Scheme == "x509" && entry.Id == administrator;

    /// <summary>Recognizes what <c>auth:</c> becomes for users with their own passwords and one certificate.</summary>
    private bool SharesCertificate(AclList acl)
    {
        if (acl.Where(e => e.Scheme is AuthSchemes.Digest or AuthSchemes.Sasl).ToList() is not [var user])
        {
            return false;
        }

        var (name, isShared) = (AclChecker.WithoutHash(user).Id, false);
        foreach (var entry in acl.Where(e => e.Scheme == "x509" && e.Permissions == user.Permissions))
        {
            if (_userOfCertificate.Count < MaxCertificates && !IsAdministrator(entry))
            {
                _userOfCertificate.TryAdd(entry.Id, name);
            }

            isShared |= _userOfCertificate.GetValueOrDefault(entry.Id, name) != name;
        }

        return isShared;
    }

    private bool HasHardQuota(ReadOnlySpan<byte> path)
    {
        Spend((int)Math.Min(int.MaxValue / 2, (long)path.Length * path.Count((byte)'/')));
        var (nodes, bytes) = (false, false);
        for (var end = path.Length; _quotas.TryFind(path, ref end, out _); end = path[..end].LastIndexOf((byte)'/'))
        {
            Spend(8 * CostOfNode);
            var limits = _quotas.LimitsOf(path[..end]);
            (nodes, bytes) = (nodes || limits.CountHard >= 0, bytes || limits.BytesHard >= 0);
        }

        return nodes && bytes;
    }

    private void Add(FoundNodes found, ReadOnlySpan<byte> path)
    {
        if (found.Count++ < FoundNodes.MaxNamed && Visibility.MaySeeName(state, path))
        {
            found.Paths.Add(TextOf(path));
        }
    }
}

/// <summary>A number of nodes, and the paths of the first ones.</summary>
internal sealed class FoundNodes
{
    public const int MaxNamed = 10;

    public int Count { get; set; }

    public List<string> Paths { get; } = [];

    public override string ToString() => Paths is [] ? $"{Count} that ACLs hide"
        : string.Join(", ", Paths) + (Count > Paths.Count ? $" and {Count - Paths.Count} more" : null);
}
