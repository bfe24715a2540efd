using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Tree;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Console.Administration;

/// <summary>Reads and writes the quotas of subtrees. They are stored in nodes of the tree itself, at the same paths as in ZooKeeper.</summary>
/// <param name="client">A client without a chroot.</param>
internal sealed class QuotaStore(GrainKeeperClient client)
{
    private const string Root = "/zookeeper/quota";
    private const string Limits = "/zookeeper_limits";
    private const string Stats = "/zookeeper_stats";
    private const int MaxQuotasInRead = 1_000;

    // The bytes of a read besides the subtree's path.
    private const int ReadOverhead = 64;

    /// <summary>Changes the limits of a subtree, or creates them if it has no quota yet.</summary>
    internal async Task<QuotaLimits> ChangeAsync(string top, Func<QuotaLimits, QuotaLimits> change, CancellationToken token)
    {
        while (true)
        {
            try
            {
                var (before, version) = await ReadAsync(top, token);
                var limits = change(before);
                var data = Encoding.ASCII.GetBytes(limits.ToString());
                if (version is { } known)
                {
                    await client.SetDataAsync(Root + top + Limits, data, known, token);
                }
                else
                {
                    await CreateAsync(top, data, token);
                }

                return limits;
            }
            catch (Exception e) when (e is BadVersionException or NodeExistsException)
            {
                // Another client has changed the limits concurrently.
                continue;
            }
        }
    }

    /// <summary>Removes a quota, and the nodes that existed only to store it.</summary>
    /// <returns>False when the subtree has no quota.</returns>
    internal async Task<bool> RemoveAsync(string top, CancellationToken token)
    {
        var found = await TryDeleteAsync(Root + top + Limits, token);
        found |= await TryDeleteAsync(Root + top + Stats, token);
        for (var node = top; found && node.Length > 0; node = node[..node.LastIndexOf('/')])
        {
            if (!await TryDeleteAsync(Root + node, token))
            {
                break;
            }
        }

        return found;
    }

    /// <summary>Returns the quota of a subtree; null when it has none.</summary>
    internal async Task<Quota?> FindAsync(string top, CancellationToken token) =>
        (await FindAsync([top], token)).SingleOrDefault();

    /// <summary>Returns the quotas of those subtrees that have one.</summary>
    internal async Task<List<Quota>> FindAsync(IEnumerable<string> tops, CancellationToken token)
    {
        var found = new List<Quota>();
        var batches = new RestoreBatches<string>(MaxQuotasInRead, client.MaxMultiBytes);
        foreach (var part in batches.Of(tops, top => 2 * (ReadOverhead + Encoding.UTF8.GetByteCount(top))))
        {
            string[] paths = [.. part.SelectMany(top => new[] { Root + top + Limits, Root + top + Stats })];
            var read = await client.ReadManyAsync([.. paths.Select(path => new TreeRead.Data(path))], null, token);
            if (read.Zip(paths).FirstOrDefault(r => r.First.Error is not (ErrorCode.Ok or ErrorCode.NoNode))
                is ({ } failed, var unreadable))
            {
                throw GrainKeeperException.Of(failed.Error, "getData", unreadable);
            }

            // The usage has the same format as the soft limits.
            found.AddRange(
                from each in part.Zip(read.Select(r => r.Node).Chunk(2))
                where each.Second[0] is not null
                let used = each.Second[1] is { } stats ? QuotaLimits.Parse(stats.Data.Span) : (QuotaLimits?)null
                select new Quota(
                    each.First,
                    QuotaLimits.Parse(each.Second[0]!.Data.Span),
                    used is { } usage ? new QuotaUsage(usage.Count, usage.Bytes) : null));
        }

        return found;
    }

    /// <summary>Returns all quotas at or below a node, ordered by path.</summary>
    internal async Task<IReadOnlyList<Quota>> ListAsync(string below, CancellationToken token)
    {
        var tops = new List<string>();
        await foreach (var path in client.GetSubtreeAsync(Root, cancellationToken: token))
        {
            if (path.EndsWith(Limits, StringComparison.Ordinal) && path[Root.Length..^Limits.Length] is [_, ..] top
                && (below.Length <= 1 || top == below || top.StartsWith(below + "/", StringComparison.Ordinal)))
            {
                tops.Add(top);
            }
        }

        return await FindAsync(tops, token);
    }

    private async Task<(QuotaLimits Limits, int? Version)> ReadAsync(string top, CancellationToken token)
    {
        try
        {
            var node = await client.GetDataAsync(Root + top + Limits, cancellationToken: token);
            return (QuotaLimits.Parse(node.Data.Span), node.Stat.Version);
        }
        catch (NoNodeException)
        {
            return (new QuotaLimits(-1, -1, -1, -1), null);
        }
    }

    private async Task CreateAsync(string top, byte[] limits, CancellationToken token)
    {
        if (await client.ExistsAsync(top, cancellationToken: token) is null)
        {
            throw new NoNodeException($"setquota {top}: the node does not exist", top);
        }

        for (var slash = top.IndexOf('/', 1); ; slash = top.IndexOf('/', slash + 1))
        {
            var node = Root + (slash < 0 ? top : top[..slash]);
            if (await client.ExistsAsync(node, cancellationToken: token) is null)
            {
                await CreateNodeAsync(node, [], token);
            }

            if (slash < 0)
            {
                break;
            }
        }

        if (await client.ExistsAsync(Root + top + Stats, cancellationToken: token) is null)
        {
            // Placeholder: the servers replace it with the actual usage.
            await CreateNodeAsync(Root + top + Stats, Encoding.ASCII.GetBytes(default(QuotaUsage).ToString()), token);
        }

        await CreateNodeAsync(Root + top + Limits, limits, token);
    }

    /// <summary>Creates a node that all clients can read, and those can change that may create it.</summary>
    private async Task CreateNodeAsync(string path, byte[] data, CancellationToken token)
    {
        AclList? above;
        try
        {
            above = (await client.GetAclAsync(path[..path.LastIndexOf('/')], cancellationToken: token)).Acl;
        }
        catch (NoAuthException)
        {
            above = null;
        }

        // Only a client that may change an ACL gets its password hashes.
        var writers = above?.Any(e => e is { Scheme: "digest", Id: [.., ':', 'x'] }) != false ? AclList.Creator
            : above.Where(e => e.Permissions.HasFlag(Permissions.Create))
                .Select(e => e with { Permissions = Permissions.All });
        var acl = above?.AllowsAnyone(Permissions.Create) ?? !client.Session.HasCredentials
            ? AclList.Open
            : new AclList(writers.Concat(AclList.ReadOnly));
        await client.CreateAsync(path, data, acl: acl, cancellationToken: token);
    }

    private async Task<bool> TryDeleteAsync(string path, CancellationToken token)
    {
        try
        {
            await client.DeleteAsync(path, cancellationToken: token);
            return true;
        }
        catch (Exception e) when (e is NoNodeException or NotEmptyException)
        {
            return false;
        }
    }
}

/// <summary>A subtree's quota.</summary>
/// <param name="Path">The subtree's root.</param>
/// <param name="Limits">The limits.</param>
/// <param name="Used">The current usage; null when the servers have not recorded it.</param>
internal sealed record Quota(string Path, QuotaLimits Limits, QuotaUsage? Used);
