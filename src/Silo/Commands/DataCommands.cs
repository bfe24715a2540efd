using System.CommandLine;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Restore;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.ZooKeeper;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Commands;

/// <summary>
/// <c>accept-loss</c>: restores the vote of a damaged replica without its data, when no quorum of other servers can restore the data.
/// </summary>
internal static class AcceptLossCommand
{
    private const string Loss =
        "Data that only this replica has acknowledged is lost permanently, unless another server that will run has it. This can include committed transactions. Bring the other servers back first; "
        + "with a quorum of them the replica is rebuilt automatically, and nothing is lost. The root tree lists the other trees: if no server has it, their data is moved to trees/.deleted. Keep that directory.";

    public static Command Create()
    {
        var directory = new Argument<string>("DIR")
        {
            Description = "A damaged or empty replica: dataDir/trees/TREE. "
                + "It becomes an empty replica that votes, and its damaged files are kept",
        };
        var yes = new Option<bool>("--yes") { Description = $"Confirms the loss. {Loss}" };
        var command = new Command(
            "accept-loss", "Resets a damaged replica that no quorum can rebuild. This can lose committed data.")
        {
            directory, yes,
        };
        var restored = new Option<bool>("--restored")
        {
            Description = "Keeps an intact replica of a stopped server, and states that it is an older copy",
        };
        var above = new Option<string?>(HighestToken.Option)
        {
            Description = $"{HighestToken.Description}; needs --restored",
        };
        command.Add(restored);
        command.Add(above);
        command.SetAction(parse => Run(
            TreePath.Resolve(parse.GetValue(directory)!),
            parse.GetValue(yes),
            parse.GetValue(restored),
            parse.GetValue(above)));
        return command;
    }

    private static int Run(string directory, bool isDecided, bool isRestored, string? above)
    {
        if ((above is null ? Zxid.Zero : isRestored ? HighestToken.Parse(above) : null) is not { } highest)
        {
            Console.Error.WriteLine($"error: nothing was changed. {HighestToken.Malformed}, and --restored");
            return ExitCodes.BadConfiguration;
        }

        if (!Directory.Exists(directory))
        {
            Console.Error.WriteLine($"error: {directory} does not exist; give a replica's directory, for example dataDir/trees/root");
            return ExitCodes.BadConfiguration;
        }

        if (!isDecided && !isRestored)
        {
            Console.Error.WriteLine($"error: nothing was changed. {Loss} To accept the loss, add --yes");
            return ExitCodes.BadConfiguration;
        }

        try
        {
            if (isRestored)
            {
                var epoch = RestoredReplica.Mark(Path.GetFullPath(directory), highest.Epoch);
                Console.WriteLine($"The replica in {directory} is marked as restored.");
                if (above is null && Zxid.Of(epoch, 0).Value > 1L << 53)
                {
                    Console.WriteLine($"{HighestToken.Notice}.");
                }
                else if (epoch <= highest.Epoch)
                {
                    Console.Error.WriteLine(
                        "error: its tokens stay lower, because it belongs to a pair. Before clients start, "
                        + $"run 'gk raise-epoch {HighestToken.Option} {above}'");
                    return ExitCodes.CannotStart;
                }

                return ExitCodes.Stopped;
            }

            DamagedReplicaQuarantine.AcceptLoss(
                DiskFileSystem.Instance, Path.GetFullPath(directory), new ReplicaRecoveryTarget(), NullLogger.Instance);
            Console.WriteLine($"The replica in {directory} is now empty, and votes. Its damaged files are kept there as damaged-*. If the server is running, it continues automatically; otherwise start it.");
            return ExitCodes.Stopped;
        }
        catch (DirectoryInUseException e)
        {
            Console.Error.WriteLine(
                $"error: {e.Message.ReplaceLineEndings(" ")}. On running servers, use 'gk recover'");
            return ExitCodes.CannotStart;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Console.Error.WriteLine("error: " + e.Message.ReplaceLineEndings(" "));
            return ExitCodes.CannotStart;
        }
    }
}

/// <summary>Lets commands name <c>trees/NAME</c>, although the directory is <c>trees/NAME@CREATED</c>.</summary>
internal static class TreePath
{
    /// <summary>Returns the path itself if it exists, or unless exactly one directory has that tree's name.</summary>
    public static string Resolve(string path)
    {
        if (path.Length == 0 || Path.Exists(path))
        {
            return path;
        }

        var named = new DirectoryInfo(Path.TrimEndingDirectorySeparator(path));
        var readable = new EnumerationOptions { IgnoreInaccessible = true };
        return TreeName.IsValid(named.Name) && named.Parent is { Exists: true } trees
            && Array.FindAll(trees.GetDirectories("*@*", readable), d => TreeName.OfDirectory(d.Name) == named.Name)
                is [var only]
            ? only.FullName
            : path;
    }
}

/// <summary><c>import</c>: creates the data directory of a server from that of a stopped ZooKeeper server.</summary>
internal static class DataImportCommand
{
    public static Command Create()
    {
        var from = new Option<string>("--from") { Description = "ZooKeeper's dataDir, of a stopped server or a copy; it is not changed", Required = true };
        var log = new Option<string?>("--log-dir") { Description = "ZooKeeper's dataLogDir, if it is set" };
        var data = new Option<string>("--data") { Description = "The new server's dataDir (or dataLogDir, if it is set); it must be empty except for myid", Required = true };
        var id = new Option<int>("--id") { Description = "The new server's number N of server.N", Required = true, CustomParser = OptionValueParser.Number(0, ServerId.Max) };
        var cluster = new Option<string>("--cluster-id") { Description = "The ensemble's name: clusterId in its zoo.cfg", DefaultValueFactory = _ => "grainkeeper" };
        var command = new Command("import", "Creates a new server's data directory from that of a ZooKeeper server, 3.4 to 3.9. Run it for every server, with the same source directory.")
        {
            from, log, data, id, cluster,
        };
        command.SetAction((parse, _) => RunAsync(
            parse.GetValue(from)!, parse.GetValue(log), parse.GetValue(data)!, parse.GetValue(cluster)!, new ServerId(parse.GetValue(id))));
        return command;
    }

    private static async Task<int> RunAsync(string from, string? log, string data, string cluster, ServerId id)
    {
        try
        {
            var report = await ZooKeeperImport.RunAsync(from, log, Path.GetFullPath(data), cluster, id, path => EnlistedTransactionRecord.IsOmitted("/", path));
            foreach (var warning in report.Warnings)
            {
                Console.Error.WriteLine("warning: " + warning);
            }

            Console.WriteLine(
                $"Imported {report.Nodes} nodes up to zxid {report.Last} for server {id} of {cluster}; {report.Replayed} transactions came from the log.\n" +
                $"Dropped {report.Sessions} sessions and {report.Ephemerals} ephemeral nodes.\n" +
                "Import the same directory for every server of the ensemble before the first of them starts.");
            return ExitCodes.Stopped;
        }
        catch (ArgumentException e)
        {
            Console.Error.WriteLine("error: " + e.Message);
            return ExitCodes.BadConfiguration;
        }
        catch (Exception e) when (e is ImportException or StorageException or IOException or UnauthorizedAccessException)
        {
            Console.Error.WriteLine("error: " + e.Message.ReplaceLineEndings(" "));
            return ExitCodes.CannotStart;
        }
    }
}

/// <summary><c>log dump</c> and <c>snapshot dump</c>: print the files of a replica, one record per line, and report damage.</summary>
internal static class DumpCommands
{
    /// <summary>The exit code when a file is damaged.</summary>
    public const int Damaged = 1;

    public static Command CreateLog() => Create(
        "log", "The transaction log.", "Prints every record of a replica's log, one per line, and reports damage. Changes nothing.", "DIR",
        "A replica's directory, for example dataDir/trees/root", LogDump.Write);

    public static Command CreateSnapshot() => Create(
        "snapshot", "The snapshots.", "Prints every snapshot of a replica, and reports damage. Changes nothing.", "PATH",
        "A replica's directory, for example dataDir/trees/root, or the file of one snapshot", SnapshotDump.Write);

    private static Command Create(string name, string description, string dumpDescription, string argument, string argumentDescription, Func<TextWriter, string, int> write)
    {
        var path = new Argument<string>(argument) { Description = argumentDescription };
        var dump = new Command("dump", dumpDescription) { path };
        dump.SetAction(parse => Run(TreePath.Resolve(parse.GetValue(path)!), write));
        return new Command(name, description) { dump };
    }

    private static int Run(string path, Func<TextWriter, string, int> write)
    {
        if (!Directory.Exists(path) && !File.Exists(path))
        {
            Console.Error.WriteLine($"error: {path} does not exist; give a replica's directory, for example dataDir/trees/root");
            return ExitCodes.BadConfiguration;
        }

        using var output = new StreamWriter(Utf8Console.OpenOutput(), bufferSize: 64 * 1024);
        try
        {
            var damaged = write(output, path);
            if (damaged > 0)
            {
                output.Flush();
                Console.Error.WriteLine($"{damaged} damaged place{(damaged == 1 ? string.Empty : "s")} found");
                return Damaged;
            }

            return ExitCodes.Stopped;
        }
        catch (StorageException e)
        {
            output.Flush();
            Console.Error.WriteLine("error: " + e.Message.ReplaceLineEndings(" "));
            return ExitCodes.CannotStart;
        }
        catch (IOException) when (IsClosed(output))
        {
            // The reader of the pipe has closed it, as <c>head</c> does.
            return ExitCodes.Stopped;
        }
    }

    private static bool IsClosed(StreamWriter output)
    {
        try
        {
            output.Flush();
            return false;
        }
        catch (IOException)
        {
            return true;
        }
    }
}
