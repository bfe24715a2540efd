using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Restore;
using OpCode = GrainKeeper.Core.Jute.OpCode;

namespace GrainKeeper.Console.Transfer;

/// <summary>Collects the versions of a backup's nodes, and raises those of an ensemble to them.</summary>
/// <remarks>
/// Versions are raised last, with one write for each. That needs WRITE for the data, and ADMIN for the ACL or a version
/// above 2³⁰; or else the permission to replace a node without children.
/// </remarks>
internal sealed class NodeVersions
{
    private const int Width = 250;

    private readonly List<Wanted> _wanted = [];

    /// <summary>Records the versions of a node.</summary>
    internal void Require(string path, ExportNode node)
    {
        if (node.DataVersion != 0 && !RestoreRequests.IsQuotaUsage(path))
        {
            _wanted.Add(new(path, OpCode.SetData, node.DataVersion));
        }

        if (node.AclVersion != 0)
        {
            _wanted.Add(new(path, OpCode.SetAcl, node.AclVersion));
        }
    }

    /// <summary>Raises the versions that are lower.</summary>
    /// <returns>A warning if some stay lower; otherwise null.</returns>
    internal async Task<string?> RaiseAsync(GrainKeeperClient client, CancellationToken token)
    {
        var failed = new List<(string Path, ErrorCode Error)>();
        foreach (var part in _wanted.Chunk(Width))
        {
            var errors = await Task.WhenAll(part.Select(wanted => RaiseAsync(client, wanted, token)));
            failed.AddRange(part.Select(w => w.Path).Zip(errors).Where(r => r.Second != ErrorCode.Ok));
        }

        if (failed is not [var (first, error), ..])
        {
            return null;
        }

        var remedy = error switch
        {
            ErrorCode.NoAuth => "give the administrator's credentials in the variable GK_AUTH",
            ErrorCode.BadArguments => "raise jute.maxbuffer",
            _ => $"remove the cause of {error}",
        };
        return $"{failed.Count} versions, for example of {first}, are lower than in the backup, so programs that count "
            + $"with them can repeat numbers: stop the clients, {remedy}, and repeat the command";
    }

    private static async Task<ErrorCode> RaiseAsync(GrainKeeperClient client, Wanted wanted, CancellationToken token)
    {
        try
        {
            if (await IsLowerAsync(client, wanted, token))
            {
                await client.RaiseVersionAsync(wanted.Type, wanted.Path, wanted.Version, token);
            }

            return ErrorCode.Ok;
        }
        catch (GrainKeeperException e) when (e.Code is ErrorCode.NoNode or ErrorCode.NoAuth or ErrorCode.BadArguments
            or ErrorCode.BadVersion or ErrorCode.InvalidAcl)
        {
            return e.Code == ErrorCode.NoNode ? ErrorCode.Ok : e.Code;
        }
    }

    private static async Task<bool> IsLowerAsync(GrainKeeperClient client, Wanted wanted, CancellationToken token)
    {
        try
        {
            return await client.ExistsAsync(wanted.Path, cancellationToken: token) is { EphemeralOwner: 0 } now
                && RestoreRequests.IsAfter(wanted.Version, wanted.Type == OpCode.SetData ? now.Version : now.AVersion);
        }
        catch (NoAuthException)
        {
            // Raising a version needs no permission to read.
            return true;
        }
    }

    private readonly record struct Wanted(string Path, OpCode Type, int Version);
}
