using System.CommandLine;
using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts;

namespace GrainKeeper.Console.Backups;

/// <summary>The command that writes all trees to a file while the ensemble serves.</summary>
/// <remarks>
/// The log must reach back to the start of the backup (autopurge.snapRetainCount). A backup and a restore handle every
/// node size that the same jute.maxbuffer accepts. Only the administrator can restore other trees than root.
/// </remarks>
internal static class BackupCommand
{
    private const string MixedOption = "--accept-mixed-trees";

    internal static Command Make(CommandContext context)
    {
        var file = new Argument<string>("file") { Description = "The file to write; - for standard output" };
        var force = new Option<bool>("--force", "-f") { Description = "Replace an existing file" };
        var keep = new Option<int>("--keep")
        {
            Description = "Keep this many backups: the new one, and earlier ones as FILE.1, FILE.2 and so on",
            CustomParser = NumberParser.Between(1, 10_000),
        };
        var output = OutputFormat.Make();
        var command = new Command("backup", "Write a consistent snapshot of all trees to a file while the ensemble serves; 'gk restore FILE' restores it in a new ensemble") { file, force, output };
        command.Add(keep);
        var mixed = new Option<bool>(MixedOption)
        {
            Description = "Write the file even if it shows no single moment, and may contain a part of a transaction",
        };
        command.Add(mixed);
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(file)!;
            var replaces = parsed.GetValue(force) || parsed.GetValue(keep) > 0;
            await using var target = await OutputFile.OpenAsync(context.Terminal, name, replaces, token);
            if (target.IsTerminal)
            {
                throw new UsageException("a terminal would damage the backup: name a file, or redirect the output. "
                    + "With 'kubectl exec', 'docker exec' or 'ssh', omit -t");
            }

            target.Versions = parsed.GetValue(keep);
            var (trees, nodes, notKept) = await WriteAsync(context, parsed, target, parsed.GetValue(mixed), token);
            await (target.RegularFile is { } written ? VerifyAsync(written, token) : Task.CompletedTask);
            await target.CompleteAsync(token);
            var moments = string.Join(", ", trees.Select(t => $"{t.Tree} after {t.Zxid}"));
            var summary = $"{nodes} nodes in {name}: {moments}; not kept: {string.Join(", ", notKept)}";
            if (target.IsStandardOutput)
            {
                // .NET ignores writes to a closed standard output.
                await context.Terminal.Error.WriteLineAsync(context.Terminal.IsOutputClosed()
                    ? throw new IOException("the reader of the backup has closed the pipe: the backup is incomplete")
                    : $"gk: {summary}");
            }
            else if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new { file = name, nodes, trees, notKept });
            }
            else
            {
                context.Terminal.Line(summary);
            }

            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Returns client options that address the complete tree.</summary>
    internal static GrainKeeperClientOptions WithoutChroot(GrainKeeperClientOptions options, string tree) => options with { Tree = tree, Servers = options.Servers with { Chroot = string.Empty } };

    /// <summary>A file that cannot be restored must not replace an earlier backup.</summary>
    private static async Task VerifyAsync(FileStream written, CancellationToken token)
    {
        try
        {
            await BackupVerifier.VerifyAsync(written, token);
        }
        catch (FormatException e)
        {
            throw new IOException($"the new backup is discarded, and earlier ones are kept: {e.Message}", e);
        }
    }

    private static async Task<(IReadOnlyList<BackupTreeEntry> Trees, long Nodes, List<string> NotKept)> WriteAsync(
        CommandContext context, ParseResult parsed, OutputFile target, bool acceptsMixed, CancellationToken token)
    {
        await context.SelectActiveAsync(parsed, token);
        var options = context.ClientOptions(parsed);
        var backups = new List<TreeBackup>();
        try
        {
            var (zxids, problem) = await CopyAsync(context, parsed, options, target.ScratchDirectory, backups, token);
            if (problem is not null)
            {
                var parts = backups.Exists(b => b.HasGrainStorage) ? "grains or trees" : "trees";
                var risk = $"may contain a part of a transaction over {parts}, because writes were not paused: "
                    + problem.TrimEnd('.');
                await context.Terminal.Error.WriteLineAsync(acceptsMixed
                    ? $"gk: the backup {risk}"
                    : throw new IOException(
                        $"no backup was written. It {risk}. Remove that cause and try again, or add {MixedOption}"));
            }

            BackupTreeEntry[] trees = [.. backups.Zip(zxids, (b, z) => new BackupTreeEntry(b.Tree, OutputFormat.Zxid(z)))];
            var root = backups.First(b => b.Tree == TreeName.Root).Client;
            var stored = await Task.WhenAll(trees.Select(async t => t with
            {
                Origin = (await RestoreFence.ReadOriginsAsync(root, t.Tree, token)).FirstOrDefault(),
            }));
            var servers = await EpochCommand.ReadRootAsync(context, parsed, token);
            stored = Array.ConvertAll(stored, tree => RestoreFence.WithHistory(tree, servers));
            var nodes = 0L;
            await BackupFile.WriteAsync(
                target.Stream,
                async output =>
                {
                    await BackupFile.WriteHeaderAsync(output, stored, token);
                    foreach (var (backup, zxid) in backups.Zip(zxids))
                    {
                        nodes += await backup.WriteAsync(output, zxid, token);
                    }
                },
                token);
            await context.Terminal.WarnAsync(backups.SelectMany(b => b.Warnings));
            var (records, quotas) = (backups.Exists(b => b.LacksRecords), backups.Exists(b => b.LacksQuotas));
            return (trees, nodes, Exporter.NotKept(backups.Sum(b => b.Ephemerals), records, quotas, versions: false));
        }
        finally
        {
            foreach (var backup in backups)
            {
                await backup.DisposeAsync();
            }
        }
    }

    /// <summary>Copies all trees and determines the cut. A tree that was created during the copy is copied too, because it may have participated in an earlier transaction.</summary>
    private static async Task<(IReadOnlyList<long> Zxids, string? Problem)> CopyAsync(
        CommandContext context,
        ParseResult parsed,
        GrainKeeperClientOptions options,
        string scratch,
        List<TreeBackup> backups,
        CancellationToken token)
    {
        var names = await NamesAsync(context, parsed, options, token);
        while (true)
        {
            foreach (var tree in names.Skip(backups.Count))
            {
                var client = await context.ConnectAsync(parsed, WithoutChroot(options, tree), token);
                var backup = new TreeBackup(client, tree, OutputFile.CreateScratch(scratch));
                backups.Add(backup);
                await context.AdoptFrameLimitAsync(parsed, client, token);
                await ConsoleProgressBar.ShowAsync(context.Terminal, $"backup of tree {tree}", async progress =>
                {
                    await backup.CopyAsync(progress, token);
                    return 0;
                });
            }

            var moment = await BackupCutFinder.FindAsync(backups, token);
            var more = (await NamesAsync(context, parsed, options, token)).Except(names).ToList();
            if (more.Count == 0)
            {
                return moment;
            }

            names = [.. names, .. more];
        }
    }

    private static async Task<IReadOnlyList<string>> NamesAsync(CommandContext context, ParseResult parsed, GrainKeeperClientOptions options, CancellationToken token)
    {
        await using var root = await context.ConnectAsync(parsed, WithoutChroot(options, TreeName.Root), token);
        return await new TreeDirectory(root).ListAsync(token);
    }
}

/// <summary>
/// Finds one cut of all trees. The servers pause writes for it. Where they do not support this, or the credentials do not permit it, the class searches for a moment without writes: two consecutive reads of all trees
/// between which no tree has changed, and during which no transaction over several trees was in progress.
/// </summary>
internal static class BackupCutFinder
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    /// <returns>The last transaction of each tree, and the reason why they do not form one cut; null when they do.</returns>
    internal static async Task<(IReadOnlyList<long> Zxids, string? Problem)> FindAsync(IReadOnlyList<TreeBackup> trees, CancellationToken token)
    {
        var clients = trees.Select(t => t.Client).ToList();
        if (trees.Count == 1)
        {
            // Only grains write the parts of one transaction to the same tree separately.
            var zxids = await ReadZxidsAsync(clients, token);
            if (!trees[0].HasGrainStorage
                || LacksGrains(await clients[0].Transactions.ListAsync(cancellationToken: token)))
            {
                return (zxids, null);
            }
        }

        try
        {
            return (await clients[0].Administration.FindMomentAsync([.. trees.Select(t => t.Tree)], token), null);
        }
        catch (GrainKeeperException e)
        {
            var (zxids, isOne) = await AwaitQuietAsync(clients, clients[0].Transactions, token);
            return (zxids, isOne ? null : e.Message);
        }
    }

    /// <summary>Whether the list proves that no transaction is in progress.</summary>
    internal static bool IsQuiet(TransactionList list) => list is { Problems.Count: 0, Leaderless.Count: 0 } && list.Transactions.All(t => t.IsFinished);

    /// <summary>Whether the list proves that no grain has taken part in a recent transaction.</summary>
    internal static bool LacksGrains(TransactionList list) =>
        list is { Problems.Count: 0, Leaderless.Count: 0, IsCut: false }
        && list.Transactions.SelectMany(t => t.Participants).All(p => p.Split('.')[0] is "tree" or "postgres");

    private static async Task<(long[] Zxids, bool IsOne)> AwaitQuietAsync(List<GrainKeeperClient> trees, ITransactions transactions, CancellationToken token)
    {
        var begun = Stopwatch.GetTimestamp();
        var before = await ReadZxidsAsync(trees, token);
        while (true)
        {
            var isQuiet = IsQuiet(await transactions.ListAsync(cancellationToken: token));
            var after = await ReadZxidsAsync(trees, token);
            if (isQuiet && after.SequenceEqual(before))
            {
                return (after, true);
            }

            before = after;
            if (Stopwatch.GetElapsedTime(begun) > _timeout)
            {
                return (before, false);
            }
        }
    }

    private static Task<long[]> ReadZxidsAsync(List<GrainKeeperClient> trees, CancellationToken token) => Task.WhenAll(trees.Select(async tree =>
    {
        // A quorum confirms the read, so the zxid covers every acknowledged write.
        await tree.GetStatAsync("/", consistency: ReadConsistency.Linearizable, cancellationToken: token);
        return tree.LastZxid;
    }));
}
