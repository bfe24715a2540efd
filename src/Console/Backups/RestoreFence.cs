using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Console.Backups;

/// <summary>Keeps fencing tokens from going backwards in a restore: raises the epochs, or refuses.</summary>
/// <param name="root">A session of the target's root tree.</param>
/// <param name="backup">The backup.</param>
/// <param name="timeout">The time limit of an election.</param>
/// <param name="above">The highest token that the operator knows, or zero.</param>
internal sealed class RestoreFence(GrainKeeperClient root, BackupHeader backup, TimeSpan timeout, Zxid above)
{
    /// <summary>The option that accepts lower tokens.</summary>
    internal const string Option = "--keep-epoch";

    /// <summary>The part of the margin that may be missing, after a restore of a slightly earlier backup.</summary>
    private const int Slack = 1_000;

    /// <summary>The trees whose tokens may be lower. Backups of 0.3.0 are restored in any case, as before.</summary>
    internal List<string> Warnings { get; } = [];

    private bool MustRaise => backup.Version > 1 || above != Zxid.Zero;

    /// <summary>Returns texts that identify the history of a tree, the most durable one first.</summary>
    /// <param name="root">A session of the root tree.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="token">Cancels the requests.</param>
    internal static async Task<List<string>> ReadOriginsAsync(
        GrainKeeperClient root, string tree, CancellationToken token)
    {
        var origins = new List<string>();
        if (tree == TreeName.Root
            && await root.ReadManyAsync([new TreeRead.Data(Lineage.Path)], cancellationToken: token)
                is [{ Node: { } node }]
            && Lineage.Decode(node.Data.Span) is { Id: not 0 and var pair })
        {
            origins.Add(string.Create(CultureInfo.InvariantCulture, $"pair {pair:x}"));
        }

        try
        {
            // Only one history has a transaction with this zxid and time.
            var path = tree == TreeName.Root ? "/zookeeper/config" : $"/zookeeper/trees/{tree}";
            if (await root.ExistsAsync(path, cancellationToken: token) is { Mzxid: not 0 } stat)
            {
                origins.Add(string.Create(CultureInfo.InvariantCulture, $"{stat.Mzxid:x} {stat.Mtime}"));
            }

            return origins;
        }
        catch (NoAuthException)
        {
            return origins;
        }
    }

    /// <summary>Checks that a tree which does not exist yet can get a higher epoch.</summary>
    /// <exception cref="IOException">It cannot.</exception>
    internal async Task CheckNewTreeAsync(BackupTreeEntry tree, CancellationToken token)
    {
        if (MustRaise && await EpochCommand.FindObstacleAsync(root, token) is { } remedy)
        {
            throw Refusal(tree, remedy);
        }
    }

    /// <summary>Raises the epoch of a tree, unless the backup is an earlier state of that same tree.</summary>
    /// <exception cref="IOException">The epoch is too low, and cannot be raised.</exception>
    internal async Task RaiseAsync(GrainKeeperClient client, BackupTreeEntry tree, CancellationToken token)
    {
        var last = new Zxid(Math.Max(above.Value, OutputFormat.ParseZxid("the zxid in the backup", tree.Zxid)));
        await client.SyncAsync(cancellationToken: token);
        if (client.LastZxid >= last.Value
            && tree.Origin is { } origin
            && (await ReadOriginsAsync(root, tree.Tree, token)).Contains(origin))
        {
            return;
        }

        var age = DateTimeOffset.TryParse(backup.Time, CultureInfo.InvariantCulture, out var time)
            ? DateTimeOffset.UtcNow - time
            : TimeSpan.Zero;
        var floor = EpochFloor.After(last, age);
        var remedy = await EpochCommand.FindObstacleAsync(root, token)
            ?? await EpochCommand.RaiseAsync(root, client, floor, timeout, token);
        if (remedy is null || new Zxid(client.LastZxid).Epoch.Value >= EpochFloor.After(last, default).Value - Slack)
        {
            return;
        }

        Warnings.Add(MustRaise
            ? throw Refusal(tree, remedy)
            : $"tree {tree.Tree}: fencing tokens may be lower than those of the backup's ensemble: {remedy}, and run "
                + $"'gk raise-epoch --by {floor}'");
    }

    private static IOException Refusal(BackupTreeEntry tree, string remedy) => new(
        $"nothing was restored, because the fencing tokens of tree {tree.Tree} could go backwards: {remedy}. If no "
        + $"program relies on them, add {Option}");
}
