using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage.Log;

/// <summary>Reads durable transactions for learners that have fallen behind.</summary>
internal sealed class LogReader(IFileSystem files, LogCatalog catalog, ILogger logger)
{
    /// <summary>Reads transactions in (after, upTo].</summary>
    /// <returns>Null if the log starts later, or was truncated, purged or found to be damaged during the call. The learner then gets a snapshot.</returns>
    public IReadOnlyList<Txn>? Read(Zxid after, Zxid upTo, int maxBytes)
    {
        var leases = catalog.Lease(after);
        if (leases is null)
        {
            return null;
        }

        try
        {
            var txns = new List<Txn>();
            long bytes = 0;
            foreach (var lease in leases)
            {
                if (lease.Segment.Header.After >= upTo || !ReadSegment(lease, after, upTo, maxBytes, txns, ref bytes))
                {
                    break;
                }
            }

            return IsInvalidated(leases) ? null : txns;
        }
        catch (StorageException e)
        {
            if (!IsInvalidated(leases))
            {
                logger.LogCritical(
                    e, "The log cannot be read after zxid {After}; learners that need it get a snapshot. Check the disk of this server", after);
            }

            return null;
        }
        finally
        {
            catalog.Release(leases);
        }
    }

    /// <returns>Whether to continue with the next segment.</returns>
    private bool ReadSegment(LeasedSegment lease, Zxid after, Zxid upTo, int maxBytes, List<Txn> txns, ref long bytes)
    {
        var segment = lease.Segment;
        using var file = files.OpenRead(segment.Path);
        var start = Math.Max(segment.Start, StartFor(lease, file, after));
        var scanner = new RecordScanner(
            file, segment.Header.Salt, start, lease.End, start == segment.Start ? segment.Header.After : null);
        while (scanner.MoveNext())
        {
            var record = scanner.Header;
            if (record.IsMark || record.Zxid <= after)
            {
                continue;
            }

            if (record.Zxid > upTo || (txns.Count > 0 && bytes + record.Length > maxBytes))
            {
                return false;
            }

            txns.Add(new Txn(record.Zxid, record.Kind, scanner.TakePayload()));
            bytes += record.Length;
            if (bytes > maxBytes)
            {
                // The next record may be large too, and would be read in vain.
                return false;
            }
        }

        ThrowIfShort(lease, scanner);
        return true;
    }

    private long StartFor(LeasedSegment lease, IStorageFile file, Zxid after)
    {
        var segment = lease.Segment;
        lock (catalog.Gate)
        {
            if (segment.Index is { } known)
            {
                return known.StartFor(after);
            }
        }

        var index = new SparseIndex();
        var scanner = new RecordScanner(file, segment.Header.Salt, segment.Start, lease.End, segment.Header.After);
        while (scanner.MoveNext())
        {
            if (!scanner.Header.IsMark)
            {
                index.Add(scanner.Header.Zxid, scanner.Offset);
            }
        }

        ThrowIfShort(lease, scanner);
        lock (catalog.Gate)
        {
            segment.Index ??= index;
        }

        return index.StartFor(after);
    }

    public static void ThrowIfShort(LeasedSegment lease, RecordScanner scanner)
    {
        if (scanner.Damage is not null || (scanner.Last is { } last && last < lease.Last))
        {
            throw new StorageCorruptException(
                lease.Segment.Path,
                scanner.NextOffset,
                scanner.Damage ?? $"the last record has zxid {scanner.Last} instead of {lease.Last}",
                StorageCorruptException.TakeFromLeader);
        }
    }

    private bool IsInvalidated(IReadOnlyList<LeasedSegment> leases)
    {
        lock (catalog.Gate)
        {
            return leases.Any(s => s.Segment.IsInvalidated);
        }
    }
}
