using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Backups;

/// <summary>Keeps fencing tokens from going backwards in a restore: raises the epochs, or refuses.</summary>
/// <param name="root">A session of the target's root tree.</param>
/// <param name="backup">The backup.</param>
/// <param name="timeout">The time limit of an election.</param>
/// <param name="above">The highest token that the operator knows, or zero.</param>
/// <param name="floor">The epoch for all trees. It is computed only if a tree needs it.</param>
internal sealed class RestoreFence(
    GrainKeeperClient root, BackupHeader backup, TimeSpan timeout, Zxid above, Lazy<Epoch> floor)
{
    /// <summary>The option that accepts lower tokens.</summary>
    internal const string Option = "--keep-epoch";

    /// <summary>Separates the origin from the identity. Earlier versions would refuse a further JSON member.</summary>
    private const string HistoryMark = " history ";

    /// <summary>The trees whose tokens may be lower. Backups of 0.3.0 are restored in any case, as before.</summary>
    internal List<string> Warnings { get; } = [];

    /// <inheritdoc cref="IsOwnAsync"/>
    internal bool IsOwnBackup { get; init; }

    /// <inheritdoc cref="RestoreMark.HasRaisedTokens"/>
    internal bool WasRaised { get; init; }

    private bool MustRaise => backup.Version > 1 || above != Zxid.Zero;

    /// <summary>Returns the epoch in which the trees of a backup continue.</summary>
    /// <exception cref="IOException">A clock is wrong.</exception>
    internal static Epoch EpochFor(BackupHeader backup, TreeReports servers, Zxid above)
    {
        var used = UsedBy(backup);

        // The ensemble has served no client since the interrupted restore has chosen its epoch.
        var begun = servers.Replicas.Where(r => r.IsRestoring).Max(r => (Epoch?)r.Loss.Epoch);
        if (begun > used && above == Zxid.Zero)
        {
            return begun.Value;
        }

        // Such a history stays ahead by as much. So a later restore of the same file also exceeds an earlier one.
        var age = IsAhead(backup) && above == Zxid.Zero
            ? (servers.Clocks.DefaultIfEmpty().Max() - TimeOf(backup)!.Value) / 1_000
            : 0;
        used = new Epoch((int)Math.Clamp(used.Value + age, used.Value, LossEpoch.Max - 1));
        return EpochCommand.Choose(servers, used, above, TimeOf(backup) ?? 0);
    }

    /// <summary>Returns what the operator must know when the clock has chosen the epoch.</summary>
    internal static string DescribeClock(BackupHeader backup) => IsAhead(backup)
        ? "the backup's fencing tokens were ahead of the clock, so new ones only exceed them by a margin. If a switch, "
            + "promotion or migration has followed the backup, run 'gk raise-epoch --above' with the highest token"
        : $"{HighestToken.Notice} in all trees";

    /// <summary>Whether the serving history has made the backup. It knows its epochs, and needs no clock.</summary>
    internal static async Task<bool> IsOwnAsync(
        GrainKeeperClient root, BackupHeader whole, TreeReports servers, CancellationToken token)
    {
        if (whole.Trees.FirstOrDefault(t => t.Tree == TreeName.Root) is not { } entry
            || entry.Origin?.Split(HistoryMark) is not [var origin, ..] || root.LastZxid < LastOf(entry).Value)
        {
            return false;
        }

        // An ensemble keeps its identity when it is detached from a pair, but not the pair's later epochs.
        return (await ReadOriginsAsync(root, TreeName.Root, token)).Contains(origin)
            || (!origin.StartsWith("pair", StringComparison.Ordinal) && HistoryOf(whole) is { Value: not 0 } history
                && servers.Replicas.Any(r => r.Serves && r.History == history));
    }

    /// <summary>Adds the identity of the serving history to the origin of the root tree.</summary>
    internal static BackupTreeEntry WithHistory(BackupTreeEntry tree, TreeReports servers) =>
        tree.Tree == TreeName.Root && servers.Replicas.FirstOrDefault(r => r.Serves) is { History.Value: not 0 } source
            ? tree with { Origin = $"{tree.Origin}{HistoryMark}{source.History}" }
            : tree;

    /// <summary>Returns that identity; none for a backup of 0.5.0 or earlier.</summary>
    internal static HistoryId HistoryOf(BackupHeader backup) => new(
        backup.Trees.FirstOrDefault(t => t.Tree == TreeName.Root)?.Origin?.Split(HistoryMark) is [_, var digits]
        && long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) ? id : 0);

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
        if (above == Zxid.Zero && await ContinuesAsync(tree, token))
        {
            return;
        }

        _ = floor.Value;
    }

    /// <summary>Raises the epoch of a tree, unless the backup is an earlier state of that same tree.</summary>
    /// <exception cref="IOException">The epoch is too low, and cannot be raised.</exception>
    internal async Task RaiseAsync(GrainKeeperClient client, BackupTreeEntry tree, CancellationToken token)
    {
        var last = new Zxid(Math.Max(above.Value, LastOf(tree).Value));
        await client.SyncAsync(cancellationToken: token);
        if (client.LastZxid >= last.Value && (await ContinuesAsync(tree, token)
            || (tree.Origin?.Split(HistoryMark) is [var origin, ..]
                && (await ReadOriginsAsync(root, tree.Tree, token)).Contains(origin))))
        {
            return;
        }

        var remedy = await EpochCommand.RaiseAsync(root, client, floor.Value, timeout, token);
        if (remedy is null)
        {
            // All other trees follow the root tree. Their tokens are safe even if this client may not raise it.
            await EpochCommand.RaiseAsync(root, root, floor.Value, timeout, token);
            Warnings.AddRange(above == Zxid.Zero && Warnings.Count == 0 ? [DescribeClock(backup)] : []);
            return;
        }

        // An interrupted restore has raised the epoch, and has written nodes that end the permission to do so again.
        if (TimeOf(backup) is { } time && new Zxid(client.LastZxid).Epoch >= LossEpoch.Choose(time, last.Epoch))
        {
            return;
        }

        Warnings.Add(MustRaise
            ? throw Refusal(tree, remedy)
            : $"tree {tree.Tree}: fencing tokens may be lower than those of the backup's ensemble: {remedy}, and run "
                + "'gk raise-epoch'");
    }

    /// <summary>Whether a tree continues the tokens of the backup's tree, even if that was deleted.</summary>
    private async Task<bool> ContinuesAsync(BackupTreeEntry tree, CancellationToken token) => WasRaised
        || (IsOwnBackup && (tree.Tree == TreeName.Root
            || await root.ExistsAsync(DeletedTreeFloor.Path, cancellationToken: token) is not null));

    private static Epoch UsedBy(BackupHeader backup) =>
        new(Math.Min(backup.Trees.Max(t => LastOf(t).Epoch.Value), LossEpoch.Max - 1));

    private static bool IsAhead(BackupHeader backup) =>
        TimeOf(backup) is { } time && LossEpoch.IsAhead(UsedBy(backup), time);

    private static Zxid LastOf(BackupTreeEntry tree) =>
        new(OutputFormat.ParseZxid("the zxid in the backup", tree.Zxid));

    private static long? TimeOf(BackupHeader backup) =>
        DateTimeOffset.TryParse(backup.Time, CultureInfo.InvariantCulture, out var time)
            ? time.ToUnixTimeMilliseconds()
            : null;

    private static IOException Refusal(BackupTreeEntry tree, string remedy) => new(
        $"nothing was restored, because the fencing tokens of tree {tree.Tree} could go backwards: {remedy}. If no "
        + $"program relies on them, add {Option}");
}
