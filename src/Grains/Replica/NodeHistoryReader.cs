using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>Searches a replica's log for changes of nodes, concurrently with the replica's own work.</summary>
internal sealed class NodeHistoryReader(ReplicaHost replica, ILogger logger)
{
    private const int BytesOfPart = 1024 * 1024;
    private const int MaxParts = 16;
    private const int MaxReaders = 2;

    /// <summary>The number of log entries before a distributed commit among which its vote is searched.</summary>
    private const int VoteDistance = 2_000;

    /// <summary>The time for that search in ms.</summary>
    private const int VoteSearchTime = 1_500;
    private int _readers;

    /// <summary>Returns the history of a node to a user without a session, one part of the log at a time. From any thread.</summary>
    /// <param name="caller">The user's credentials.</param>
    /// <param name="query">The query. Its <c>UpTo</c> is ignored: the search always extends to the last applied transaction.</param>
    /// <returns>Null when the log cannot be read now. While too many other searches run, the report is empty and its position unchanged: ask again.</returns>
    public async Task<HistoryReport?> ReadAsync(Credentials caller, HistoryQuery query)
    {
        if (await replica.InspectAsync(core => core.Queries.BeginHistory(query.Path, caller)) is not { } begun || replica.Storage is not { } storage)
        {
            return null;
        }

        try
        {
            if (Interlocked.Increment(ref _readers) > MaxReaders || !begun.IsAllowed)
            {
                return begun with { Position = query.After };
            }

            var page = await Task.Run(() => SearchLogAsync(storage, query with { UpTo = begun.Last }));
            return await replica.InspectAsync(core =>
                core.IsStateReleased ? null : core.Queries.FilterHistory(page, caller) with { Last = begun.Last });
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException)
        {
            // A failed search does not stop the replica: its own disk operations show whether it can continue.
            logger.LogWarning("Tree {Tree}: the log could not be read for its history: {Reason}", replica.Tree, error.Message);
            return null;
        }
        finally
        {
            Interlocked.Decrement(ref _readers);
        }
    }

    /// <summary>Returns the callers of the distributed transactions among some zxids, if they are found.</summary>
    public async Task<Dictionary<long, SessionClient>> FindCallersAsync(IEnumerable<long> zxids)
    {
        var (found, wanted) = (new Dictionary<long, SessionClient>(), zxids.ToHashSet());
        var until = Environment.TickCount64 + VoteSearchTime;
        try
        {
            foreach (var zxid in wanted.OrderDescending().Where(z => z > 0 && !found.ContainsKey(z)))
            {
                var authors = new TransactionAuthors(replica.Tree);
                var position = new Zxid(Math.Max(zxid - VoteDistance, replica.Storage?.Oldest.Value ?? 0));
                while (position.Value < zxid && Environment.TickCount64 < until && replica.Storage is { } storage
                    && await storage.ReadLogAsync(position, new Zxid(zxid), BytesOfPart) is [_, ..] txns)
                {
                    foreach (var txn in txns)
                    {
                        position = txn.Zxid;
                        if (authors.Add(txn) is { } caller && wanted.Contains(position.Value))
                        {
                            found[position.Value] = caller;
                        }
                    }
                }
            }
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException or FormatException)
        {
            logger.LogWarning("Tree {Tree}: the log could not be searched: {Reason}", replica.Tree, error.Message);
        }

        return found;
    }

    /// <summary>Searches the log until the page is full, or the limit of reads for one answer is reached.</summary>
    public static async Task<HistoryPageBuilder> SearchLogAsync(ReplicaStorage storage, HistoryQuery query)
    {
        var page = new HistoryPageBuilder(query, storage.Oldest);
        for (var parts = 0; parts < MaxParts && !page.IsFull; parts++)
        {
            // Empty when the disk is behind, too many readers wait, or the log was purged just now: the client asks again from this position.
            if (await storage.ReadLogAsync(page.Position, query.UpTo, BytesOfPart) is not { Count: > 0 } txns)
            {
                break;
            }

            for (var i = 0; i < txns.Count && !page.IsFull; i++)
            {
                page.Add(txns[i]);
            }
        }

        return page;
    }
}
