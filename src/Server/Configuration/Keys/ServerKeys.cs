using System.Globalization;
using GrainKeeper.Common;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of a single server.</summary>
internal static class ServerKeys
{
    public static readonly TextKey DataDir = new("dataDir", "path",
        "persistent directory of `myid`, and of all data without `dataLogDir`") { Default = "required", Form = ValueSyntax.Path };

    public static readonly TextKey DataLogDir = new("dataLogDir", "path", "directory of both logs and snapshots") { Default = "`dataDir`", Form = ValueSyntax.Path };

    private static readonly BooleanKey CreatesDirectories = new(
        "datadir.autocreate", true, "`false`: the server does not start if one of these directories is missing");

    private static readonly TextKey ClusterId = new(
        "clusterId", "1–64 printable ASCII characters without spaces", "name of the ensemble. Servers, data and .NET clients of others are rejected",
        (c, text) => c with { ClusterId = text })
    {
        Default = ServerConfiguration.Defaults.ClusterId,
        Form = ValueSyntax.Name,
        Demand = (text => text.Length <= 64 && text.All(c => c is > ' ' and < (char)127), "must have 1 to 64 printable ASCII characters without spaces", "use a short name such as orders-prod"),
    };

    public static readonly KeyTable Table = new(
        "This server",
        [
            ClusterId,
            DataDir,
            DataLogDir,
            CreatesDirectories,
            ImageVariables.Key,
            KeyFactories.Server.Number("maxTrees", "trees", 1, GrainKeeperServerOptions.MostTrees, c => c.MaxTrees, "maximum number of trees, including `root`",
                (c, v) => c with { MaxTrees = (int)v }),
            KeyFactories.Server.Switch("balanceLeaders", c => c.BalanceLeaders, "transfers leadership to servers that lead fewer trees", (c, on) => c with { BalanceLeaders = on }),
            KeyFactories.Server.Number("shutdownTimeout", "ms", 100, 600_000, c => c.ShutdownTimeout, "limit of a graceful stop", (c, v) => c with { ShutdownTimeout = (int)v }),
        ],
        Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var data = FullPath(values, DataDir);
        if (data is null && !values.Has(DataDir))
        {
            values.Error(DataDir, "no data directory is configured", "set dataDir=/var/lib/grainkeeper or another persistent directory");
        }

        var logs = FullPath(values, DataLogDir) ?? data;
        if (!CreatesDirectories.Read(values))
        {
            RequireDirectory(values, DataDir, data);
            RequireDirectory(values, DataLogDir, logs == data ? null : logs);
        }

        if (logs is not null && logs != data)
        {
            values.Warn(DataLogDir, "logs and snapshots are both stored in this directory", "no action needed");
        }

        if (logs is not null && IsDeletedBySystemd(logs))
        {
            // A server that another program of the unit starts, as in a test, may need no lasting data.
            var isService = Environment.GetEnvironmentVariable("SYSTEMD_EXEC_PID") == $"{Environment.ProcessId}";
            Action<string, string, string> report = isService ? values.Error : values.Warn;
            report(
                logs == data ? DataDir : DataLogDir, "is in the private temporary directory of the systemd unit, which systemd deletes with all data when the server stops",
                "use /var/lib/grainkeeper or another persistent directory");
        }

        if (data is not null && logs is not null && !ForeignDataDirectory.IsServerDirectory(logs))
        {
            CheckExistingData(values, data, logs);
        }

        return configuration with { DataDirectory = data ?? string.Empty, LogDirectory = logs ?? string.Empty };
    }

    private static void RequireDirectory(ValueReader values, string key, string? directory)
    {
        if (directory is not null && !Directory.Exists(directory))
        {
            values.Error(
                key,
                $"does not exist, and {CreatesDirectories}=false forbids its creation",
                "mount its volume, or create the directory if this server is new");
        }
    }

    /// <summary>Whether a directory is in the private <c>/tmp</c> of a systemd unit with <c>PrivateTmp=</c>.</summary>
    private static bool IsDeletedBySystemd(string directory)
    {
        try
        {
            // Only the innermost mount counts, because a lasting volume can be bound into that directory.
            return CurrentPlatform.IsLinux && File.ReadLines(LinuxFiles.Mounts).Select(line => line.Split(' '))
                .Where(fields => fields is [_, _, _, _, var target, ..]
                    && $"{directory}/".StartsWith($"{target}/", StringComparison.Ordinal))
                .OrderBy(fields => fields[4].Length).LastOrDefault() is [_, _, _, var source, ..]
                && source.Contains("/systemd-private-", StringComparison.Ordinal);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    private static void CheckExistingData(ValueReader values, string data, string logs)
    {
        if (logs != data && ForeignDataDirectory.ContainsRootTree(data))
        {
            values.Error(
                DataLogDir, $"contains no data of this server, but {data} does: the server would start empty and lose acknowledged writes",
                $"stop the server and move {data}/{ForeignDataDirectory.Trees} there, with ensemble.dynamic if it exists, or remove the line");
            return;
        }

        if (ForeignDataDirectory.HasUnfinishedImport(logs))
        {
            values.Error(
                logs == data ? DataDir : DataLogDir, $"{logs} contains trees.import of an interrupted import: the server would start empty",
                "remove trees.import and import again (docs/use/from-zookeeper.md#import-a-stopped-ensemble)");
            return;
        }

        foreach (var directory in new[] { data, logs }.Distinct(StringComparer.Ordinal))
        {
            ForeignDataDirectory? found;
            try
            {
                found = ForeignDataDirectory.Find(directory);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                values.Error(
                    directory == data ? DataDir : DataLogDir,
                    $"cannot be read: {e.Message.TrimEnd('.')}",
                    "give the server's user the permission to read and write it, for example with chown -R");
                return;
            }

            if (found is not null)
            {
                var apart = logs == data ? string.Empty : $" --log-dir {ShellWord.Quote(logs)}";
                var take = found.CanBeImported
                    ? $"import it with: import --from {ShellWord.Quote(data)}{apart} --data NEW --id N, "
                        + "and set dataDir=NEW (docs/use/from-zookeeper.md#import-a-stopped-ensemble)"
                    : "copy its nodes with a client";
                values.Error(
                    directory == data ? DataDir : DataLogDir, $"{found.Place} contains data of {found.Product}, which a server cannot read: clients would see an empty tree",
                    $"{take}; to start with an empty tree, use an empty directory or move {found.Place} away");
                return;
            }
        }
    }

    private static string? FullPath(ValueReader values, string key)
    {
        if (values.Text(key) is not { } text)
        {
            return null;
        }

        try
        {
            var full = Path.GetFullPath(text);
            if (!File.Exists(full))
            {
                return full;
            }

            values.Error(key, "is a file, not a directory", "set the path of a directory");
        }
        catch (Exception e) when (e is ArgumentException or NotSupportedException or PathTooLongException)
        {
            values.Error(key, $"is not a valid path: {e.Message}", "set the path of a directory");
        }

        return null;
    }
}

/// <summary>A data directory of another coordination service.</summary>
/// <param name="Product">The name of the service.</param>
/// <param name="Place">The directory with its files.</param>
/// <param name="CanBeImported">Whether <c>import</c> can read it.</param>
internal sealed record ForeignDataDirectory(string Product, string Place, bool CanBeImported)
{
    /// <summary>The directory of the trees within a server's data directory.</summary>
    public const string Trees = "trees";

    /// <summary>Whether a directory contains a root tree, written by a GrainKeeper server or by an import.</summary>
    public static bool ContainsRootTree(string directory)
    {
        try
        {
            return Holds(Path.Combine(directory, Trees, "root"), static _ => true);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The directory may contain data that this user cannot read, so the server must not start empty.
            return true;
        }
    }

    /// <summary>Whether a GrainKeeper server has used a directory, even if its trees were moved away so that it copies them from the other servers.</summary>
    public static bool IsServerDirectory(string directory) => ContainsRootTree(directory) || File.Exists(Path.Combine(directory, GenerationFile.Name));

    public static bool HasUnfinishedImport(string directory) => Directory.Exists(Path.Combine(directory, Trees + ".import"));

    /// <summary>Finds data of ZooKeeper or ClickHouse Keeper in a directory. Returns null if it finds none.</summary>
    /// <exception cref="UnauthorizedAccessException">A directory that may contain such data cannot be read.</exception>
    public static ForeignDataDirectory? Find(string directory)
    {
        // Like import, this accepts the directory version-2 itself.
        foreach (var place in new[] { Path.Combine(directory, "version-2"), directory })
        {
            if (Holds(place, IsOfZooKeeper) && !File.Exists(Path.Combine(place, "server")))
            {
                return new ForeignDataDirectory("ZooKeeper", place, CanBeImported: true);
            }
        }

        foreach (var place in new[] { directory, Path.Combine(directory, "coordination") })
        {
            if (Holds(Path.Combine(place, "snapshots"), static n => n.StartsWith("snapshot_", StringComparison.Ordinal))
                || Holds(Path.Combine(place, "log"), IsChangeLog) || Holds(Path.Combine(place, "logs"), IsChangeLog))
            {
                return new ForeignDataDirectory("ClickHouse Keeper", place, CanBeImported: false);
            }
        }

        return null;
    }

    // ZooKeeper's file names are log.ZXID and snapshot.ZXID, optionally compressed. The epoch files of a new server are not data.
    private static bool IsOfZooKeeper(string name)
    {
        var parts = name.Split('.');
        return parts is (["log", _] or ["snapshot", _] or ["snapshot", _, "gz" or "snappy"]) && IsZxid(parts[1]);
    }

    private static bool IsChangeLog(string name) => name.StartsWith("changelog_", StringComparison.Ordinal);

    private static bool IsZxid(string text) => long.TryParse(text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out _);

    private static bool Holds(string directory, Func<string, bool> isOne) => Directory.Exists(directory)
        && Directory.EnumerateFileSystemEntries(directory).Any(e => isOne(Path.GetFileName(e)));
}
