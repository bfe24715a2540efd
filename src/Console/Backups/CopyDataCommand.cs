using System.CommandLine;
using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.DataDirectory;
using GrainKeeper.Contracts;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Console.Backups;

/// <summary>
/// The command that copies a running server's data directory at a consistent cut. It omits the acceptor's log, whose
/// later decisions could commit a transaction that only some trees have prepared at that cut.
/// </summary>
/// <remarks>
/// It verifies the checksums of its copy, and leaves nothing if it fails. It omits other subdirectories than those of
/// the trees. A plain copy, even of a stopped follower, shows each tree at another moment.
/// </remarks>
internal static class CopyDataCommand
{
    private const string Trees = "trees";
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);

    internal static Command Make(CommandContext context)
    {
        var source = new Argument<string>("directory") { Description = "The server's dataLogDir, else its dataDir" };
        var target = new Argument<string>("copy") { Description = "The directory to create" };
        var output = OutputFormat.Make();
        const string Description = "Copy the data directory of a running server, with all trees at the same moment. "
            + "Run it on the server's machine";
        var command = new Command("copy-data", Description) { source, target, output };
        command.SetAction(async (parsed, token) =>
        {
            var (from, copy) = (parsed.GetValue(source)!, parsed.GetValue(target)!);
            var to = Path.TrimEndingDirectorySeparator(Path.GetFullPath(copy));
            var partial = CreatePartial(from, to, context.ClientOptions(parsed).ClusterId);
            BackupTreeEntry[] trees;
            try
            {
                trees = await CopyAsync(context, parsed, from, partial, token);
                BusyFiles.MoveDirectory(partial, to);
            }
            catch (Exception e)
            {
                Directory.Delete(partial, recursive: true);
                if (e is IOException)
                {
                    throw new IOException($"nothing was copied: {e.Message.TrimEnd('.')}. Repeat the command", e);
                }

                throw;
            }

            DiskFileSystem.Instance.FlushDirectory(Path.GetDirectoryName(to)!);
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new { directory = copy, trees });
            }
            else
            {
                context.Terminal.Line($"{copy}: {string.Join(", ", trees.Select(t => $"{t.Tree} after {t.Zxid}"))}");
            }

            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Checks the arguments, and creates the directory that holds the copy until it is complete.</summary>
    private static string CreatePartial(string from, string to, string cluster)
    {
        var owner = ServerIdentity.Read(DiskFileSystem.Instance, Path.Combine(from, Trees, TreeName.Root));
        var partial = to + FileNames.TemporarySuffix;
        var problem = owner switch
        {
            null => $"{from} has no intact trees/root: give a server's dataLogDir, or else its dataDir",
            { IsWitness: true } => $"{from} belongs to a witness, which has no trees: copy another server",
            _ when owner.ClusterId != cluster => $"{from} belongs to cluster {owner.ClusterId}: connect to that one",
            _ when Array.Find([to, partial], Path.Exists) is { } path => $"{path} exists: remove it first",
            _ => null,
        };
        if (problem is not null)
        {
            throw new UsageException(problem);
        }

        DiskFileSystem.CreateDurably(Path.GetDirectoryName(to)!);
        return PrivateFiles.CreateDirectory(partial);
    }

    private static async Task<BackupTreeEntry[]> CopyAsync(
        CommandContext context, ParseResult parsed, string from, string to, CancellationToken token)
    {
        await context.SelectActiveAsync(parsed, token);
        var options = BackupCommand.WithoutChroot(context.ClientOptions(parsed), TreeName.Root);
        await using var root = await context.ConnectAsync(parsed, options, token);
        var names = await new TreeDirectory(root).ListAsync(token);
        List<ReplicaCopy> copies =
        [
            .. names.Select(tree => ReplicaDirectory.Find(from, tree))
                .Select(path => new ReplicaCopy(path, Path.Combine(to, Trees, Path.GetFileName(path)))),
        ];
        copies.ForEach(copy => copy.CopySnapshot());
        var cut = await FindCutAsync(root, names, token);
        var began = Stopwatch.GetTimestamp();
        foreach (var (copy, zxid) in copies.Zip(cut))
        {
            while (!copy.HasReached(zxid))
            {
                await Task.Delay(_pause, token);
                if (Stopwatch.GetElapsedTime(began) > context.TimeoutOf(parsed))
                {
                    throw new IOException(
                        $"{copy.Source} has not reached {zxid} within --timeout: its server must run in this ensemble");
                }
            }
        }

        var later = await new TreeDirectory(root).ListAsync(token);
        if (!later.Select(tree => ReplicaDirectory.Find(from, tree)).SequenceEqual(copies.Select(c => c.Source)))
        {
            throw new IOException("a tree was created or deleted");
        }

        foreach (var (copy, zxid) in copies.Zip(cut))
        {
            token.ThrowIfCancellationRequested();
            copy.Complete(zxid);
        }

        ReplicaCopy.CopyOtherFiles(Path.Combine(from, Trees), Path.Combine(to, Trees));
        ReplicaCopy.CopyOtherFiles(from, to);
        return [.. names.Zip(cut, (tree, zxid) => new BackupTreeEntry(tree, OutputFormat.Zxid(zxid.Value)))];
    }

    private static async Task<Zxid[]> FindCutAsync(
        GrainKeeperClient root, IReadOnlyList<string> names, CancellationToken token)
    {
        if (names.Count == 1)
        {
            await root.GetStatAsync("/", consistency: ReadConsistency.Linearizable, cancellationToken: token);
            return [new Zxid(root.LastZxid)];
        }

        try
        {
            return [.. (await root.Administration.FindMomentAsync(names, token)).Select(zxid => new Zxid(zxid))];
        }
        catch (GrainKeeperException e)
        {
            throw new IOException($"writes could not be paused: {e.Message}", e);
        }
    }
}
