using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Backups;

/// <summary>Creates the trees and nodes of a backup in an ensemble. An interrupted restore continues when it is run again.</summary>
internal static class BackupRestore
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    /// <summary>New tokens exceed the backup's and <paramref name="above"/>; null keeps the epoch.</summary>
    internal static async Task<int> RunAsync(
        CommandContext context,
        ParseResult parsed,
        string file,
        string? only,
        bool isSure,
        bool overwrites,
        Zxid? above,
        string? secretFile,
        bool json,
        CancellationToken token)
    {
        if (file != "-" && !File.Exists(file))
        {
            throw new UsageException($"the file {file} does not exist: name a backup, or a node with --at and the zxid to restore");
        }

        try
        {
            await using var stream = await BackupFile.OpenAsync(context.Terminal, file, token);
            var whole = await BackupFile.CheckAsync(stream, token);
            var (backup, skipped) = Select(whole, only);
            var options = context.ClientOptions(parsed);
            var ignored = only is null && context.ExplicitTreeOf(parsed) is { } named
                && backup.Trees.Any(t => t.Tree != named)
                ? $"--tree does not limit a restore: use --only {named} for that"
                : overwrites && options.Servers.Chroot is [_, ..] chroot
                    ? $"the path {chroot} after the servers does not limit a restore: omit it"
                    : null;
            await context.Terminal.WarnAsync(
                ignored is null ? [] : overwrites ? throw new UsageException(ignored) : [ignored]);

            var names = string.Join(", ", backup.Trees.Select(t => $"tree '{t.Tree}'"));
            var what = $"this creates all nodes of {names}, as they were at {backup.Time}, "
                + $"in the ensemble at {options.Servers with { Chroot = string.Empty }}";
            what += overwrites ? ". Existing nodes get the backup's data; all other nodes are kept" : null;
            what += above == Zxid.Zero ? $". {HighestToken.Notice}, unless this ensemble made the backup" : null;
            if (!await Confirmation.AskAsync(context.Terminal, isSure, what, token))
            {
                return ExitCode.Failed;
            }

            var servers = await AwaitReportsAsync(context, parsed, token);
            await context.Terminal.WarnAsync(above == Zxid.Zero ? EpochCommand.CompareClocks(servers) : []);
            var isPart = backup.Trees.Count < whole.Trees.Count;
            if (isPart && servers.Replicas.Any(r => r.IsRestoring))
            {
                throw new IOException("nothing was restored, because clients would miss the other trees: omit --only");
            }

            if (!isPart && ClosedFounding.IsAwaited(servers))
            {
                await ClosedFounding.RunAsync(
                    context,
                    parsed,
                    secretFile,
                    reports => above is { } highest ? RestoreFence.EpochFor(backup, reports, highest) : Epoch.None,
                    RestoreFence.HistoryOf(backup),
                    token);
            }

            await using var root = await ConnectAsync(context, parsed, TreeName.Root, token);
            if (isPart && only != TreeName.Root && await new RestoreMark(root, backup, false).IsUnfinishedAsync(token))
            {
                // Its mark would remain, and let a later restore overwrite all trees.
                throw new IOException(
                    "nothing was restored, because a restore of this whole backup is unfinished: omit --only");
            }

            var isClosed = await IsClosedAsync(root, token);
            var mark = new RestoreMark(root, backup, overwrites || isPart);
            var isDue = !await mark.IsWrittenAsync(isClosed, token);
            RestoreMark MarkOf(GrainKeeperClient tree) =>
                new(tree, backup, overwrites) { IsPart = isPart && tree == root };
            Task RequireEmptyAsync() =>
                overwrites ? Task.CompletedTask : RefuseLiveDataAsync(context, parsed, root, backup, MarkOf, token);
            await (isDue ? RequireEmptyAsync() : Task.CompletedTask);
            await (isDue ? CheckAsync(context, parsed, backup, stream, skipped, token) : Task.CompletedTask);
            long? nodes = null;
            if (isPart || (isDue && await mark.BeginAsync(isClosed, RequireEmptyAsync, token)))
            {
                try
                {
                    await PrepareTreesAsync(context, parsed, root, backup, whole, mark, above, token);
                }
                catch (IOException)
                {
                    await mark.CancelAsync(token);
                    throw;
                }

                // The mark of the root tree stands for the whole backup, so it is finished last.
                async Task<RestoreMark?> BeginAsync(GrainKeeperClient tree)
                {
                    // An unfinished mark of an earlier --only must end too, or it would permit a later restore.
                    var own = MarkOf(tree);
                    if ((isPart || (tree != root && await own.IsUnfinishedAsync(token)))
                        && !await own.BeginAsync(isClosed: false, RequireEmptyAsync, token))
                    {
                        return null;
                    }

                    await own.ForgetOtherAsync(token);
                    return own;
                }

                nodes = await WriteAsync(context, parsed, root, backup, stream, skipped, BeginAsync, token);
                await mark.FinishAsync(isClosed, hasRaisedTokens: above is not null, token);
            }
            else
            {
                // The first run may have had --keep-epoch, or a lower --above. A deleted tree is not created again.
                var existing = await new TreeDirectory(root).ListAsync(token);
                var kept = backup with { Trees = [.. backup.Trees.Where(t => existing.Contains(t.Tree))] };
                await PrepareTreesAsync(context, parsed, root, kept, whole, mark, above, token);
            }

            if (isClosed && !isPart)
            {
                await ClosedFounding.AdmitAsync(context, parsed, secretFile, token);
            }

            if (nodes is null)
            {
                nodes = 0;
                await context.Terminal.WarnAsync([RestoreMark.Repeated]);
            }

            if (json)
            {
                context.Terminal.Json(new { file, nodes, trees = backup.Trees.Select(t => t with { Origin = null }) });
            }
            else
            {
                context.Terminal.Line($"{nodes} nodes of {backup.Trees.Count} {(backup.Trees.Count == 1 ? "tree" : "trees")} restored");
            }

            // Last, so that a run that is interrupted before its result can be repeated beside clients.
            await (isPart ? Task.CompletedTask : mark.EndAsync(token));
            return ExitCode.Ok;
        }
        catch (FormatException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {file}: {e.Message}");
            return ExitCode.Failed;
        }
    }

    /// <summary>Checks that each selected tree is empty, or has an unfinished restore of the same file.</summary>
    /// <exception cref="IOException">A tree may have nodes that the restore would overwrite.</exception>
    private static async Task RefuseLiveDataAsync(
        CommandContext context, ParseResult parsed, GrainKeeperClient root, BackupHeader backup,
        Func<GrainKeeperClient, RestoreMark> markOf, CancellationToken token)
    {
        if (backup.Trees.Count > 1 && await markOf(root).IsUnfinishedAsync(token))
        {
            return;
        }

        await root.SyncAsync(cancellationToken: token);
        var used = new List<string>();
        foreach (var tree in backup.Trees.Select(t => t.Tree).Intersect(await new TreeDirectory(root).ListAsync(token)))
        {
            await using var other = tree == TreeName.Root ? null : await ConnectAsync(context, parsed, tree, token);
            var mark = markOf(other ?? root);

            // The mark is read first, because its read also synchronizes the session.
            if (!await mark.IsUnfinishedAsync(token) && await FindDataAsync(other ?? root, token) is { } data)
            {
                // Names the unfinished restore of another backup, which has a better remedy.
                await mark.IsWrittenAsync(continues: false, token);
                used.Add($"tree '{tree}' {data}");
            }
        }

        if (used.Count > 0)
        {
            throw new IOException(
                $"nothing was restored, because {string.Join(", and ", used)}. Restore into empty trees, or stop the "
                + $"clients and add {RestoreMark.Option}, which replaces their writes with the backup's data");
        }
    }

    /// <summary>Describes what a tree has outside of <c>/zookeeper</c>; null if it is empty.</summary>
    private static async Task<string?> FindDataAsync(GrainKeeperClient tree, CancellationToken token)
    {
        try
        {
            // The stat also counts the children that the caller cannot read.
            return await tree.ExistsAsync("/", cancellationToken: token) switch
            {
                { NumChildren: 1, DataLength: 0 } => null,
                { NumChildren: 1 } => "has data in the node /",
                _ => "has nodes",
            };
        }
        catch (NoAuthException)
        {
            return "may have nodes, which these credentials cannot read";
        }
    }

    /// <summary>Whether the ensemble refuses clients. A server's report of that may be outdated.</summary>
    private static async Task<bool> IsClosedAsync(GrainKeeperClient root, CancellationToken token)
    {
        await root.SyncAsync(cancellationToken: token);
        return await root.ReadManyAsync([new TreeRead.Data(Lineage.StoredPath)], cancellationToken: token)
            is [{ Node: { } node }] && LineageNode.IsRestoring(node.Data.Span);
    }

    /// <summary>Waits for starting servers as long as a session would. Some answer only within a session.</summary>
    private static async Task<TreeReports> AwaitReportsAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        var servers = await EpochCommand.ReadRootAsync(context, parsed, token);
        if (servers.Replicas.Count > 0)
        {
            return servers;
        }

        using var answered = CancellationTokenSource.CreateLinkedTokenSource(token);
        var session = OpenAndCloseAsync();
        while (servers.Replicas.Count == 0 && !session.IsCompleted)
        {
            await Task.WhenAny(session, Task.Delay(_pause, token));
            servers = await EpochCommand.ReadRootAsync(context, parsed, token);
        }

        await answered.CancelAsync();
        await session.ConfigureAwait(servers.Replicas.Count > 0 ? ConfigureAwaitOptions.SuppressThrowing : default);
        return servers;

        async Task OpenAndCloseAsync() =>
            await (await ConnectAsync(context, parsed, TreeName.Root, answered.Token)).DisposeAsync();
    }

    /// <returns>The header of the selected trees, and the number of trees before them in the file.</returns>
    private static (BackupHeader Backup, int Skipped) Select(BackupHeader backup, string? only)
    {
        var names = backup.Trees.Select(t => t.Tree).ToList();
        return only is null ? (backup, 0)
            : names.IndexOf(only) is >= 0 and var index ? (backup with { Trees = [backup.Trees[index]] }, index)
            : throw new UsageException($"the backup has no tree '{only}': choose among {string.Join(", ", names)}");
    }

    /// <summary>Reads the header, and some trees.</summary>
    private static async Task SkipAsync(BoundedLineReader lines, int trees, CancellationToken token)
    {
        await lines.ReadAsync(token);
        for (var i = 0; i < trees; i++)
        {
            await SkipTreeAsync(lines, token);
        }
    }

    private static async Task SkipTreeAsync(BoundedLineReader lines, CancellationToken token)
    {
        var reader = new ExportReader(lines);
        await reader.BeginAsync(token);
        while (await reader.NextAsync(token) is not null)
        {
            token.ThrowIfCancellationRequested();
        }
    }

    /// <summary>Creates the missing trees, and raises the epochs.</summary>
    private static async Task PrepareTreesAsync(
        CommandContext context, ParseResult parsed, GrainKeeperClient root, BackupHeader backup, BackupHeader whole,
        RestoreMark mark, Zxid? above, CancellationToken token)
    {
        var directory = new TreeDirectory(root);
        var existing = (await directory.ListAsync(token)).ToHashSet(StringComparer.Ordinal);
        var timeout = context.TimeoutOf(parsed);
        var servers = await EpochCommand.ReadRootAsync(context, parsed, token);
        var fence = above is not { } highest ? null : new RestoreFence(
            root, backup, timeout, highest, new(() => RestoreFence.EpochFor(backup, servers, highest)))
        {
            WasRaised = mark.HasRaisedTokens,
            IsOwnBackup = await RestoreFence.IsOwnAsync(root, whole, servers, token),
        };
        if (fence is not null && backup.Trees.FirstOrDefault(t => !existing.Contains(t.Tree)) is { } missing)
        {
            await fence.CheckNewTreeAsync(missing, token);
        }

        foreach (var tree in backup.Trees.OrderBy(t => !existing.Contains(t.Tree)))
        {
            if (!existing.Contains(tree.Tree))
            {
                await CreateTreeAsync(directory, tree.Tree, token);
            }

            if (fence is not null)
            {
                await using var client = await ConnectAsync(context, parsed, tree.Tree, token);
                await fence.RaiseAsync(client, tree, token);
            }
        }

        await context.Terminal.WarnAsync(fence?.Warnings ?? []);
    }

    private static async Task<GrainKeeperClient> ConnectAsync(
        CommandContext context, ParseResult parsed, string tree, CancellationToken token)
    {
        var options = context.ClientOptions(parsed) with { Description = RestoreSession.Application };
        try
        {
            return await context.ConnectAsync(parsed, BackupCommand.WithoutChroot(options, tree), token);
        }
        catch (ConnectionLossException e) when (tree != TreeName.Root)
        {
            throw new ConnectionLossException(
                $"{e.Message}. If tree {tree} gets no leader, run 'gk recover', and then repeat the restore");
        }
    }

    private static async Task CheckAsync(
        CommandContext context, ParseResult parsed, BackupHeader backup, FileStream file, int skipped,
        CancellationToken token)
    {
        await using var root = await ConnectAsync(context, parsed, TreeName.Root, token);
        if (await PermissionForecast.CreateAsync(root, token) is not { } ofRoot)
        {
            return;
        }

        var existing = await new TreeDirectory(root).ListAsync(token);
        file.Seek(0, SeekOrigin.Begin);
        await using var lines = new BoundedLineReader(file, ExportReader.MaxLineLength);
        await SkipAsync(lines, skipped, token);
        foreach (var tree in backup.Trees.Select(t => t.Tree))
        {
            await using var client = existing.Contains(tree) ? await ConnectAsync(context, parsed, tree, token) : null;
            if (client is null && !await ofRoot.MayCreateAsync($"/zookeeper/trees/{tree}", token))
            {
                throw TreesCommand.AdministratorRequired();
            }

            await (client is null ? Task.CompletedTask : context.AdoptFrameLimitAsync(parsed, client, token));
            var quotas = client is null ? null : await QuotaForecast.ReadAsync(client, token);
            var permissions = client is null ? null : await PermissionForecast.CreateAsync(client, token);
            var reader = new ExportReader(lines);
            await reader.BeginAsync(token);
            while (await reader.NextAsync(token) is { } node)
            {
                if (Importer.IsParentOfRecords(node, node.Path))
                {
                    continue;
                }

                var copy = Importer.CopyOf(reader, node, node.Path, persistent: false);
                await (quotas?.AddAsync(node.Path, copy.Data.Length, token) ?? Task.CompletedTask);
                await (permissions?.AddAsync(copy, token) ?? Task.CompletedTask);
            }
        }
    }

    /// <returns>The number of nodes; null if all trees are restored already.</returns>
    private static async Task<long?> WriteAsync(
        CommandContext context, ParseResult parsed, GrainKeeperClient root, BackupHeader backup, FileStream file,
        int skipped, Func<GrainKeeperClient, Task<RestoreMark?>> begin, CancellationToken token)
    {
        file.Seek(0, SeekOrigin.Begin);
        await using var lines = new BoundedLineReader(file, ExportReader.MaxLineLength);
        await SkipAsync(lines, skipped, token);
        long? nodes = null;
        foreach (var tree in backup.Trees.Select(t => t.Tree))
        {
            await using var other = tree == TreeName.Root ? null : await ConnectAsync(context, parsed, tree, token);
            var client = other ?? root;
            if (await begin(client) is not { } mark)
            {
                await SkipTreeAsync(lines, token);
                continue;
            }

            nodes ??= 0;
            await context.AdoptFrameLimitAsync(parsed, client, token);
            client.BeginRestore(exceedsQuotas: true);
            var reader = new ExportReader(lines);
            await reader.BeginAsync(token);
            var importer = new Importer(client, reader, "/", ExistingNodes.Replace, persistent: false)
            {
                Versions = new(),
            };
            nodes += await ConsoleProgressBar.ShowAsync(context.Terminal, $"restore of tree {tree}", async progress =>
            {
                await importer.RunAsync(() => progress.Report(lines.Bytes, file.Length), token);
                return importer.Created + importer.Replaced + importer.Same;
            });
            await context.Terminal.WarnAsync(importer.Warnings.Select(w => $"tree {tree}: {w}"));
            await mark.FinishAsync(isClosed: false, hasRaisedTokens: false, token);
        }

        return nodes;
    }

    private static async Task CreateTreeAsync(TreeDirectory directory, string tree, CancellationToken token)
    {
        try
        {
            await directory.CreateAsync(tree, token);
        }
        catch (NodeExistsException)
        {
            // Another client has created the tree concurrently.
            return;
        }
        catch (NoAuthException)
        {
            throw TreesCommand.AdministratorRequired();
        }
    }
}
