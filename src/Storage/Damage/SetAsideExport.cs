using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;

namespace GrainKeeper.Storage;

/// <summary>Reads the changes in a set of <see cref="SetAsideRecords"/>.</summary>
internal sealed class SetAsideExport(IFileSystem files, SetAsideRecords records, RecordSet set)
{
    /// <summary>The files of which <see cref="Read"/> has skipped a damaged part.</summary>
    public SortedSet<string> Damaged { get; } = new(StringComparer.Ordinal);

    /// <summary>
    /// Returns the changes in order. If the log begins too late, they begin with the nodes of the snapshot that the
    /// missing transactions have changed last.
    /// </summary>
    public IEnumerable<AloneOperation> Read()
    {
        var after = records.FindStart(set);
        var segments = PathsOf(n => FileNames.TryParseLogSegment(n, out _));
        if (!IsCompleteAfter(segments, after) && LoadSnapshot() is { } state && state.LastApplied > after)
        {
            foreach (var node in AloneOperation.Of(state.Tree, after, new Zxid(long.MaxValue)))
            {
                yield return node;
            }

            after = state.LastApplied;
        }

        foreach (var path in segments)
        {
            using var scanner = SalvageScanner.Open(files, path);
            var isDamaged = scanner is null;
            while (scanner?.MoveNext() == true)
            {
                isDamaged |= scanner.Skipped > 0;
                if (scanner.Record.Header is { IsMark: false } record && record.Zxid > after)
                {
                    after = record.Zxid;
                    var txn = new Txn(record.Zxid, record.Kind, scanner.Record.Payload.ToArray());
                    foreach (var operation in AloneOperation.Of(txn))
                    {
                        yield return operation;
                    }
                }
            }

            if (isDamaged || scanner is { Header.IsReused: false, Record.Damage: not null })
            {
                Damaged.Add(path);
            }
        }
    }

    private List<string> PathsOf(Func<string, bool> isWanted) =>
        [.. set.Names.Where(isWanted).Select(n => records.PathOf(set, n))];

    private bool IsCompleteAfter(List<string> segments, Zxid zxid)
    {
        var start = zxid;
        foreach (var path in segments)
        {
            using var scanner = SalvageScanner.Open(files, path);
            while (scanner?.MoveNext() == true)
            {
                if (scanner.Record.Header.Zxid > zxid)
                {
                    if (!(scanner.Previous <= zxid))
                    {
                        return false;
                    }

                    zxid = scanner.Record.Header.Zxid;
                }
            }
        }

        return zxid > start && !set.Names.Any(n => FileNames.TryParseSnapshot(n, out var later) && later > zxid);
    }

    private ReplicaState? LoadSnapshot()
    {
        foreach (var path in Enumerable.Reverse(PathsOf(n => FileNames.TryParseSnapshot(n, out _))))
        {
            try
            {
                var state = new ReplicaState();
                var writer = state.BeginRestore();
                using var reader = SnapshotFileReader.Open(files, path);
                new SnapshotLoader(reader, writer).Load();
                writer.Complete(reader.Zxid);
                return state;
            }
            catch (Exception e) when (e is StorageCorruptException or FormatException)
            {
                Damaged.Add(path);
            }
        }

        return null;
    }
}
