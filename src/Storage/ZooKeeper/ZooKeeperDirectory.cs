using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>Reads the files of a ZooKeeper server: the newest valid snapshot and the log after it.</summary>
internal sealed class ZooKeeperDirectory
{
    private const string Elsewhere = "Use the data directory of another server, or an earlier copy";
    private readonly List<string> _warnings = [];
    private readonly List<(long Zxid, string File)> _snapshots;
    private readonly List<(long Zxid, string File)> _logs;
    private readonly string _directory;
    private int _nextSnapshot;

    /// <param name="directory">The server's dataDir, or the version-2 directory in it.</param>
    /// <param name="logDirectory">The server's dataLogDir; null if it is the same.</param>
    public ZooKeeperDirectory(string directory, string? logDirectory)
    {
        _directory = directory;
        _snapshots = Find(directory, "snapshot.");
        _logs = Find(logDirectory ?? directory, "log.");
        _snapshots.Reverse();
        var (current, accepted) = (ReadEpoch("currentEpoch"), ReadEpoch("acceptedEpoch"));
        Epoch = current > accepted ? current : accepted;
    }

    /// <summary>The newest epoch that the server has entered or promised. Clients have seen it in zxids even if it contains no transaction.</summary>
    public Epoch Epoch { get; }

    public IReadOnlyList<string> Warnings => _warnings;

    /// <summary>Whether the log directory contains any log file.</summary>
    public bool HasLog => _logs.Count > 0;

    /// <summary>The last transaction read.</summary>
    public Zxid Last { get; private set; }

    /// <summary>The number of transactions replayed from the log.</summary>
    public long Replayed { get; private set; }

    public ImportedTree Load()
    {
        while (true)
        {
            var tree = LoadSnapshot(out var begin);
            Replay(tree, begin);
            if (tree.NewestZxid > Last.Value)
            {
                throw new ImportException(
                    $"the snapshot holds changes up to zxid 0x{tree.NewestZxid:x}, but the log in {_directory} ends at {Last}: transactions are missing. " +
                    "If ZooKeeper has a separate dataLogDir, name it with --log-dir. Otherwise: " + Elsewhere);
            }

            if (tree.Nodes.FirstOrDefault(n => n.Value is { Acl: null, Owner.Kind: not NodeKind.Ephemeral }).Key is not { } guarded)
            {
                return tree;
            }

            Warn($"the ACL of {guarded} is neither in {_snapshots[_nextSnapshot - 1].File} nor in the log after it; the snapshot before it is used");
        }
    }

    private static List<(long Zxid, string File)> Find(string directory, string prefix)
    {
        var inner = Path.Combine(directory, "version-2");
        var found = new List<(long, string)>();
        try
        {
            foreach (var file in Directory.EnumerateFiles(Directory.Exists(inner) ? inner : directory, prefix + "*"))
            {
                // The directory may contain copies and temporary files with other names.
                var name = Path.GetFileName(file)[prefix.Length..].Split('.', 2);
                var (number, suffix) = (name[0], name.Length > 1 ? name[1] : string.Empty);
                if (suffix is "" or "gz" or "snappy" && long.TryParse(number, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var zxid))
                {
                    found.Add((zxid, file));
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new ImportException($"{directory} cannot be read: {e.Message}", e);
        }

        found.Sort();
        return found;
    }

    // The log is read again for each snapshot, so the same warning can occur twice.
    private void Warn(string warning)
    {
        if (!_warnings.Contains(warning))
        {
            _warnings.Add(warning);
        }
    }

    private Epoch ReadEpoch(string name)
    {
        var inner = Path.Combine(_directory, "version-2", name);
        var file = File.Exists(inner) ? inner : Path.Combine(_directory, name);
        if (!File.Exists(file))
        {
            // Standalone servers and those before 3.4 have no such file.
            return default;
        }

        using var reader = new StreamReader(file);
        var text = new char[32];
        return int.TryParse(text.AsSpan(0, reader.ReadBlock(text)).Trim(), NumberStyles.None, CultureInfo.InvariantCulture, out var epoch)
            ? new Epoch(epoch)
            : throw new ImportException($"{file} contains no valid epoch number: clients that have seen a later one would be refused. Copy the file of another server, which has the same or a higher number");
    }

    private ImportedTree LoadSnapshot(out long begin)
    {
        while (_nextSnapshot < _snapshots.Count)
        {
            var (zxid, file) = _snapshots[_nextSnapshot++];
            if (file.EndsWith(".snappy", StringComparison.Ordinal))
            {
                throw new ImportException(
                    $"{file} is compressed with snappy, which is not supported. Start that ZooKeeper server once with -Dzookeeper.snapshot.compression.method=gz " +
                    "(or without that property), stop it, and import again: a start writes a new snapshot");
            }

            try
            {
                var tree = ZooKeeperSnapshotReader.Read(file);
                begin = zxid;
                return tree;
            }
            catch (DamagedFileException e)
            {
                Warn($"{e.Message}; the snapshot before it is used");
            }
        }

        begin = 0;
        if (_snapshots.Count > 0)
        {
            throw new ImportException($"no snapshot in {_directory} is complete: {string.Join("; ", _warnings)}. {Elsewhere}");
        }

        if (_logs.Count == 0)
        {
            throw new ImportException(
                $"{_directory} holds neither snapshots nor logs of ZooKeeper. Name its dataDir with --from and, when it has one, its dataLogDir with --log-dir");
        }

        Warn($"{_directory} holds no snapshot: the import starts with an empty state and replays the whole log");
        return ImportedTree.Empty();
    }

    private void Replay(ImportedTree tree, long begin)
    {
        Last = new Zxid(begin);
        Replayed = 0;
        var first = Math.Max(0, _logs.FindLastIndex(l => l.Zxid <= begin + 1));
        (string File, long Offset)? torn = null;
        foreach (var (_, file) in _logs.Skip(first))
        {
            using var log = new ZooKeeperLogReader(file);
            while (log.Next() is { } record)
            {
                var zxid = new Zxid(ZooKeeperTxnApplier.ZxidOf(record));
                if (zxid.Value <= begin)
                {
                    continue;
                }

                if (zxid > Last && !Last.IsDirectlyBefore(zxid))
                {
                    throw new DamagedFileException(
                        record.File, record.Offset, $"zxid {zxid} follows {Last}: transactions between them are missing" +
                        (torn is { } hole ? $"; {hole.File} is truncated at offset {hole.Offset}" : string.Empty) + ". " + Elsewhere);
                }

                ZooKeeperTxnApplier.Apply(record, tree);
                Replayed++;
                Last = zxid > Last ? zxid : Last;
            }

            if (log.TornAt is { } offset)
            {
                torn = (file, offset);
                Warn($"{file} is truncated at offset {offset}, in an incomplete record, which is ignored. The last transaction before it is {Last}");
            }
        }
    }
}
