using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Restore;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// Refuses a restore before its first change if an ACL would stop it halfway. Only the servers know the session's
/// identities and all digests, so it asks them with writes that always fail: they check the permission first.
/// </summary>
/// <remarks>
/// The audit log shows these failed writes. The administrator needs no such check.
/// </remarks>
internal sealed class PermissionForecast(GrainKeeperClient client)
{
    private const int WrongVersion = int.MinValue;
    private const int Width = 200;

    // The nodes of a backup that exist already. The children of all others are certainly missing.
    private readonly HashSet<string> _existing = new(["/"], StringComparer.Ordinal);

    // The ACLs that the restore has given to nodes so far.
    private readonly Dictionary<string, AclList> _acls = new(StringComparer.Ordinal);
    private readonly Dictionary<AclList, AclList> _distinct = [];
    private readonly HashSet<AclList> _allowChildren = [AclList.Open];
    private readonly HashSet<(string Path, char Permission)> _granted = [];

    // A path at which the session may create a node, to try other ACLs there.
    private string? _free;

    /// <summary>Returns null for the administrator, whom neither ACLs nor quotas limit.</summary>
    internal static async Task<PermissionForecast?> CreateAsync(GrainKeeperClient client, CancellationToken token) =>
        (await client.WhoAmIAsync(token)).Any(i => i.Scheme == "super") ? null : new PermissionForecast(client);

    /// <summary>Whether the present ACL of its parent lets the session create a node.</summary>
    internal Task<bool> MayCreateAsync(string path, CancellationToken token) =>
        IsPermittedAsync([new TreeOperation.Create(path, default)], token);

    /// <summary>Adds the next node of a backup, which is created or replaced. Parents come first.</summary>
    /// <exception cref="IOException">A permission is missing.</exception>
    internal async Task AddAsync(BulkNode node, CancellationToken token)
    {
        var (path, acl) = (node.Path, node.Acl ?? AclList.Open);
        var present = _existing.Contains(SequenceNumbers.ParentOf(path)) ? await FindAsync(path, token) : null;
        if (present is null)
        {
            await CreateAsync(path, acl, token);
            return;
        }

        _existing.Add(path);
        var difference = NodeDifference.Of(node.Content, present.Content);
        if (difference.Data && !present.Acl.Equals(AclList.Open))
        {
            await RequireAsync(path, 'w', new TreeOperation.SetData(path, default, WrongVersion), token);
        }

        if (difference.Acl)
        {
            await ChangeAclAsync(path, token);
            Remember(path, acl);
        }
    }

    /// <summary>Adds operations, and the changes of ACLs that follow them.</summary>
    /// <exception cref="IOException">A permission is missing.</exception>
    internal async Task AddAsync(
        IEnumerable<TreeOperation> operations, IEnumerable<string> withOtherAcl, CancellationToken token)
    {
        // A create may depend on earlier ones, so only the others are tried at once.
        foreach (var part in operations.Chunk(Width))
        {
            await Task.WhenAll(part.OfType<TreeOperation.Delete>()
                .Select(d => RequireAsync(SequenceNumbers.ParentOf(d.Path), 'd', d, token)));
            foreach (var create in part.OfType<TreeOperation.Create>())
            {
                await CreateAsync(create.Path, create.Acl ?? AclList.Open, token);
            }

            await Task.WhenAll(part.OfType<TreeOperation.SetData>()
                .Select(s => RequireAsync(s.Path, 'w', s with { Data = default }, token)));
        }

        foreach (var part in withOtherAcl.Chunk(Width))
        {
            await Task.WhenAll(part.Select(path => ChangeAclAsync(path, token)));
        }
    }

    private static IOException Refusal(string path, char permission, string acl = "ACL") => new(
        $"the {acl} of {path} does not grant this session the permission '{permission}'. Nothing was changed: give "
        + "credentials that have it, or those of the administrator, in the variable GK_AUTH");

    private void Remember(string path, AclList acl) => _acls[path] = _distinct.TryAdd(acl, acl) ? acl : _distinct[acl];

    private async Task CreateAsync(string path, AclList acl, CancellationToken token)
    {
        var parent = SequenceNumbers.ParentOf(path);
        var sibling = $"{parent.TrimEnd('/')}/.restore-check";
        if (!_acls.TryGetValue(parent, out var restored))
        {
            await RequireAsync(parent, 'c', new TreeOperation.Create(path, default), token);
            _free ??= sibling;
        }
        else if (!_allowChildren.Contains(restored)
            && (_free ??= await IsFreeAsync() ? sibling : null) is { } at)
        {
            TreeOperation.Create above = new(at, default, Acl: restored), below = new(at + "/child", default);
            _allowChildren.Add(
                await IsPermittedAsync([above, below], token) ? restored : throw Refusal(parent, 'c', "restored ACL"));
        }

        Remember(path, acl);

        async Task<bool> IsFreeAsync() => _existing.Contains(parent) && await MayCreateAsync(sibling, token);
    }

    private async Task RequireAsync(string path, char permission, TreeOperation attempt, CancellationToken token)
    {
        if (_granted.Add((path, permission)) && !await IsPermittedAsync([attempt], token))
        {
            throw Refusal(path, permission);
        }
    }

    // The last operation always fails, because the root cannot be deleted with this version.
    private async Task<bool> IsPermittedAsync(TreeOperation[] attempts, CancellationToken token)
    {
        TreeOperation[] all = [.. attempts, new TreeOperation.Delete("/", WrongVersion)];
        return all.Sum(client.SizeOf) > client.MaxMultiBytes
            || (await client.TryMultiAsync(all, token)).Results[attempts.Length - 1].Error != ErrorCode.NoAuth;
    }

    private async Task ChangeAclAsync(string path, CancellationToken token)
    {
        try
        {
            await client.SetAclAsync(path, AclList.ReadOnly, WrongVersion, token);
        }
        catch (NoAuthException)
        {
            throw Refusal(path, 'a');
        }
        catch (GrainKeeperException e) when (e is BadVersionException or NoNodeException)
        {
            return;
        }
    }

    private async Task<NodeDetails?> FindAsync(string path, CancellationToken token)
    {
        try
        {
            return await client.GetNodeAsync(path, cancellationToken: token);
        }
        catch (NoNodeException)
        {
            return null;
        }
        catch (NoAuthException)
        {
            throw Refusal(path, 'r');
        }
    }
}
