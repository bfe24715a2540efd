using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Recovery;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Console.History;

/// <summary>The command that restores a node or a subtree to its state at an earlier zxid, or restores a backup.</summary>
internal static class RestoreCommand
{
    private const int MaxOperations = 500;
    private const int MaxBytes = 256 * 1024;
    private const int Width = 200;

    internal static Command Make(CommandContext context)
    {
        var path = context.PathArgument(
            "With --at the path of a node, otherwise a file written by 'gk backup'; - for standard input");
        var at = new Option<string?>("--at") { Description = "The zxid to restore, from 'gk history'. The changes of that transaction are included" };
        var recursive = new Option<bool>("--recursive", "-r") { Description = "Also restore all nodes below" };
        var keepEpoch = new Option<bool>(RestoreFence.Option)
        {
            Description = "Restore a backup without an election, although fencing tokens may then go backwards",
        };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("restore", "Restore a node, or with -r a subtree, to an earlier state, or restore a backup; asks for confirmation") { path, at, recursive, yes, output };
        var above = EpochCommand.AboveOption();
        command.Add(keepEpoch);
        command.Add(above);
        var only = new Option<string?>("--only") { Description = "Restore only this tree of a backup" };
        command.Add(only);
        var overwrite = new Option<bool>(RestoreMark.Option)
        {
            Description = "Restore a backup although the trees have nodes. This undoes later writes to its nodes",
        };
        command.Add(overwrite);
        var secret = RecoverCommands.SecretOption();
        command.Add(secret);
        command.SetAction((parsed, token) =>
        {
            if (parsed.GetResult(above) is not null && (parsed.GetValue(keepEpoch) || parsed.GetValue(at) is not null))
            {
                throw new UsageException($"{above.Name} raises the epoch for a backup: omit --at and {keepEpoch.Name}");
            }

            if (parsed.GetValue(at) is not { } zxid)
            {
                return parsed.GetValue(recursive)
                    ? throw new UsageException("--recursive applies to a node: add --at with the zxid to restore")
                    : BackupRestore.RunAsync(
                        context,
                        parsed,
                        parsed.GetValue(path)!,
                        parsed.GetValue(only),
                        parsed.GetValue(yes),
                        parsed.GetValue(overwrite),
                        parsed.GetValue(keepEpoch) ? null : parsed.GetValue(above),
                        parsed.GetValue(secret),
                        OutputFormat.IsJson(parsed, output),
                        token);
            }

            if (parsed.GetValue(only) is not null)
            {
                throw new UsageException("--only applies to a backup: with --at, use --tree");
            }

            var node = NodeCommands.NodeToChange(context, parsed, path);
            var moment = OutputFormat.ParseZxid("--at", zxid);
            return context.WithClientAsync(
                parsed,
                async client =>
                {
                    await context.AdoptFrameLimitAsync(parsed, client, token);
                    var sequences = new SequenceNumbers();
                    var plan = await PlanAsync(
                        context.Terminal, client, parsed.GetValue(recursive), sequences, node, moment, token);
                    if (!parsed.GetValue(recursive) && plan.Created > 0)
                    {
                        // Only the history of the children shows the sequence numbers that they have used.
                        var below = new HistoryPageReader(client, node, recursive: true);
                        await foreach (var change in below.ReadAsync((_, _) => { }, token))
                        {
                            sequences.Apply(change);
                        }
                    }

                    var what = $"this creates {plan.Created}, changes {plan.Changed} and deletes {plan.Deleted} nodes and replaces {plan.Acls.Count} ACLs, to restore {node} to its state after {OutputFormat.Zxid(moment)}";
                    if (!plan.IsEmpty && !await Confirmation.AskAsync(context.Terminal, parsed.GetValue(yes), what, token))
                    {
                        return ExitCode.Failed;
                    }

                    await new RestorePipeline
                    {
                        Check = () => CheckAsync(context, parsed, client, plan, token),
                        WriteNodes = () => ApplyAsync(client, plan, token),
                        RaiseSequences = async () =>
                            await context.Terminal.WarnAsync(await CompleteAsync(client, plan, sequences, token)),
                    }.RunAsync();
                    if (OutputFormat.IsJson(parsed, output))
                    {
                        context.Terminal.Json(new { path = node, at = OutputFormat.Zxid(moment), created = plan.Created, changed = plan.Changed, deleted = plan.Deleted, acls = plan.Acls.Count });
                    }
                    else
                    {
                        context.Terminal.Line($"{plan.Created} created, {plan.Changed} changed, {plan.Deleted} deleted, {plan.Acls.Count} ACLs replaced");
                    }

                    return ExitCode.Ok;
                },
                token);
        });
        return command;
    }

    private static async Task CheckAsync(
        CommandContext context, ParseResult parsed, GrainKeeperClient client, RestorePlan plan, CancellationToken token)
    {
        if (await PermissionForecast.CreateAsync(client, token) is { } permissions)
        {
            await permissions.AddAsync(plan.Operations, plan.Acls.Select(a => a.Path), token);
        }

        if ((await client.ReadSettingsAsync(token)).GetValueOrDefault("enforceQuota") != "true")
        {
            return;
        }

        var options = context.ClientOptions(parsed);
        await using var whole =
            await context.ConnectAsync(parsed, BackupCommand.WithoutChroot(options, options.Tree), token);
        var chroot = options.Servers.Chroot;
        await QuotaForecast.CheckAsync(whole, [.. plan.Operations.Select(Describe)], token);

        (string Path, int? Length) Describe(TreeOperation operation)
        {
            var (path, length) = operation switch
            {
                TreeOperation.Create c => (c.Path, c.Data.Length),
                TreeOperation.SetData s => (s.Path, s.Data.Length),
                _ => (((TreeOperation.Delete)operation).Path, (int?)null),
            };
            return (path == "/" && chroot.Length > 0 ? chroot : chroot + path, length);
        }
    }

    /// <summary>Raises the sequence numbers of the created nodes and their parents.</summary>
    /// <returns>Warnings about everything that differs from the earlier state.</returns>
    private static async Task<List<string>> CompleteAsync(
        GrainKeeperClient client, RestorePlan plan, SequenceNumbers sequences, CancellationToken token)
    {
        var warnings = new List<string>();
        var numbers = plan.CreatedPaths
            .Union(plan.CreatedPaths.Select(SequenceNumbers.ParentOf), StringComparer.Ordinal)
            .Select(path => (Path: path, Next: sequences.NextOf(path, 0)))
            .Where(n => n.Next != 0);
        if (await SequenceNumbers.RaiseAsync(client, numbers, token) is { } warning)
        {
            warnings.Add(warning);
        }

        if (!plan.IsEmpty)
        {
            warnings.Add("the restored nodes have new versions, times and zxids");
        }

        if (plan.Skipped.Count > 0)
        {
            warnings.Add($"{plan.Skipped.Count} nodes, for example {plan.Skipped[0]}, keep a later state: ephemeral "
                + "nodes, records of transactions, their ancestors, and the kind of a node whose children stay");
        }

        return warnings;
    }

    private static async Task<RestorePlan> PlanAsync(
        Terminal terminal,
        GrainKeeperClient client,
        bool isRecursive,
        SequenceNumbers sequences,
        string node,
        long at,
        CancellationToken token)
    {
        var later = new HistoryPageReader(client, node, isRecursive, after: at);
        var needed = await FindNeededAsync(terminal, later, node, token);
        var pages = new HistoryPageReader(client, node, isRecursive, upTo: later.End);
        var nodes = new Dictionary<string, HistoricalNode>(StringComparer.Ordinal);
        var ancestors = new HashSet<string>(StringComparer.Ordinal);
        var records = new SortedSet<string>(StringComparer.Ordinal);
        await ConsoleProgressBar.ShowAsync(terminal, $"history of {node}", async progress =>
        {
            await foreach (var change in pages.ReadAsync(progress.Report, token))
            {
                var parent = SequenceNumbers.ParentOf(change.Path);
                if (needed.Contains(parent))
                {
                    sequences.Apply(change);
                }

                if (EnlistedTransactionRecord.IsOmitted(node, change.Path))
                {
                    if (change.Zxid > at)
                    {
                        records.Add(change.Path);
                    }

                    // Transaction records are never restored, because an earlier version may lack a decision that databases have already applied.
                    AddAncestors(ancestors, change.Path);
                    continue;
                }

                if (!nodes.TryGetValue(change.Path, out var past)
                    && (change.Zxid > at || needed.Contains(change.Path)))
                {
                    nodes.Add(change.Path, past = new HistoricalNode(change.Path, at));
                }

                past?.Apply(change);
                if (change.Zxid <= at)
                {
                    nodes.GetValueOrDefault(parent)?.ApplyToChild(change);
                }
            }

            return 0;
        });
        if (pages.Since > at)
        {
            throw new IOException($"changes up to 0x{pages.Since:x} are no longer in the log, or only the administrator may read them (GK_AUTH): choose a later zxid than 0x{at:x}, or restore a backup");
        }

        if (pages.LastWithheld > at
            || nodes.Values.Any(n => n is { HasChangedSince: true, Exists: true } && n.DataZxid < pages.LastGap
                && (n.MayHaveGaps || !pages.MarksGaps)))
        {
            throw new IOException(
                $"ACLs hide changes of {node} that this undo needs: nothing was changed. Restore single nodes, or "
                + "give the administrator's credentials in the variable GK_AUTH");
        }

        var plan = new RestorePlan { Needed = { node } };
        plan.Needed.UnionWith(nodes.Values
            .Where(n => n.IsOnlyForLocks)
            .Where(n => n.HasOlderAclThan(nodes.GetValueOrDefault(SequenceNumbers.ParentOf(n.Path))))
            .Select(n => n.Path));
        plan.Skipped.AddRange(records);

        // Children are planned before their parents, because the ancestors of an ephemeral node cannot be deleted.
        foreach (var part in nodes.Values.Where(n => n.HasChangedSince).OrderByDescending(n => n.Path, StringComparer.Ordinal).Chunk(Width))
        {
            foreach (var (past, present) in part.Zip(await Task.WhenAll(part.Select(n => FindAsync(client, n.Path, token)))))
            {
                if (present?.Kind == Core.Tree.NodeKind.Ephemeral)
                {
                    AddAncestors(ancestors, past.Path);
                }

                if (past.Exists != false || !ancestors.Contains(past.Path))
                {
                    plan.Add(past, present);
                }
                else if (present is not null)
                {
                    plan.Skipped.Add(past.Path);
                }
            }
        }

        return plan.Unknown.Count == 0
            ? plan
            : throw new IOException(
                $"the log reaches back to 0x{pages.Since:x} and does not contain the earlier data of {string.Join(", ", plan.Unknown.Take(5))}{(plan.Unknown.Count > 5 ? $" and {plan.Unknown.Count - 5} more" : string.Empty)}: nothing was changed. Restore a backup, or single nodes");
    }

    /// <summary>Returns the changed nodes and their parents. Only their earlier states are kept in memory.</summary>
    private static async Task<HashSet<string>> FindNeededAsync(
        Terminal terminal, HistoryPageReader later, string node, CancellationToken token)
    {
        var needed = new HashSet<string>(StringComparer.Ordinal);
        await ConsoleProgressBar.ShowAsync(terminal, $"later changes of {node}", async progress =>
        {
            await foreach (var change in later.ReadAsync(progress.Report, token))
            {
                needed.UnionWith([change.Path, SequenceNumbers.ParentOf(change.Path)]);
            }

            return 0;
        });
        return needed;
    }

    private static void AddAncestors(HashSet<string> ancestors, string path)
    {
        for (var above = path[..path.LastIndexOf('/')]; above.Length > 0 && ancestors.Add(above); above = above[..above.LastIndexOf('/')])
        {
            // Continues up to the root, or to a node that is already in the set.
        }
    }

    private static async Task<NodeDetails?> FindAsync(GrainKeeperClient client, string path, CancellationToken token)
    {
        try
        {
            return await client.GetNodeAsync(path, cancellationToken: token);
        }
        catch (NoNodeException)
        {
            return null;
        }
    }

    /// <summary>Applies the plan, in one transaction if it is not too large, so that no client sees an intermediate state.</summary>
    private static async Task ApplyAsync(GrainKeeperClient client, RestorePlan plan, CancellationToken token)
    {
        client.BeginRestore(exceedsQuotas: true);
        var batches = new RestoreBatches<TreeOperation>(MaxOperations, Math.Min(MaxBytes, client.MaxMultiBytes));
        foreach (var batch in batches.Of(plan.Operations, client.SizeOf))
        {
            await SendAsync(client, batch, token);
        }

        foreach (var part in plan.Acls.Chunk(Width))
        {
            await Task.WhenAll(part.Select(each => client.SetAclAsync(each.Path, each.Acl, cancellationToken: token)));
        }
    }

    private static async Task SendAsync(GrainKeeperClient client, List<TreeOperation> batch, CancellationToken token)
    {
        var done = await client.ApplyAsync(batch, token);
        if (!done.Succeeded)
        {
            var (name, path) = batch[done.FailedAt] switch
            {
                TreeOperation.Create c => ("create", c.Path),
                TreeOperation.SetData s => ("setData", s.Path),
                TreeOperation.Delete d => ("delete", d.Path),
                _ => ("restore", null),
            };
            throw GrainKeeperException.Of(done.Results[done.FailedAt].Error, name, path);
        }
    }
}
