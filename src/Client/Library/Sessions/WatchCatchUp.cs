using System.Buffers;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Requests the past events of some watches in pages of limited size, until the server delivers their events as they occur. It outlives connections: requests without an answer are repeated at the next server.
/// </summary>
/// <remarks>
/// The server reads its log once for all these watches. A stream without capacity leaves the group, so that it delays
/// no other watch. Runs on the session's scheduler.
/// </remarks>
internal sealed class WatchCatchUp(ClientSession session, IReadOnlyList<PersistentWatch> watches)
{
    /// <summary>The maximum number of events in a page.</summary>
    internal const int MaxEvents = 4_096;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    /// <summary>The streams that had no capacity for an event of the present page.</summary>
    private HashSet<PersistentWatch>? _full;
    private Dictionary<(ClientWatchKind Slot, string Path), List<PersistentWatch>>? _byPath;

    private enum CatchUpStatus
    {
        More,
        Blocked,
        Divided,
        Live,
    }

    /// <summary>Requests one page of events.</summary>
    /// <param name="first">Whether to send the request before all others.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <returns>Whether the watches have caught up.</returns>
    internal async Task<bool> RequestEventsAsync(bool first, CancellationToken token)
    {
        var from = session.Watches.GetResumePosition(watches);
        var request = new PendingRequest<CatchUpStatus>(OpCode.ResumeWatches, Body(from), watches[0].Path, Take)
        {
            // A watch without a position must not miss the writes that the program calls after it.
            IsInternal = from is not null,
        };
        using var cancellation = token.UnsafeRegister(_ => request.Cancel(token), null);
        return await session.Enqueue(request, first) == CatchUpStatus.Live;
    }

    internal static bool IsTemporary(GrainKeeperException error) => error.Code is ErrorCode.ConnectionLoss
        or ErrorCode.OperationTimeout or ErrorCode.Throttled or ErrorCode.SessionExpired;

    /// <summary>Requests events until the watches have caught up or were removed.</summary>
    /// <param name="first">Whether to send the first request before all others.</param>
    internal async Task RunAsync(bool first)
    {
        try
        {
            while (watches.Any(w => !w.IsRemoved))
            {
                try
                {
                    await WaitForCapacityAsync(first);
                    if (await RequestEventsAsync(first, CancellationToken.None))
                    {
                        RemoveCancelledWatches();
                        return;
                    }
                }
                catch (GrainKeeperException e) when (e.Code == ErrorCode.BadArguments && watches.Count > 1)
                {
                    // The request exceeds MaxFrame or jute.maxbuffer.
                    Divide(first);
                }
                catch (GrainKeeperException e) when (session.EndedBy is null && IsTemporary(e))
                {
                    // The session continues, attached to another server or as a new session.
                    await session.PauseAsync(Pause);
                }

                first = false;
            }
        }
        catch (Exception e) when (session.EndedBy is not null || e is OperationCanceledException)
        {
            // The end of the session is reported to all callers separately.
            return;
        }
        catch (Exception e)
        {
            foreach (var watch in watches.Where(w => !w.IsRemoved))
            {
                session.WatchFailed(watch, e);
            }
        }
    }

    /// <summary>Waits until one of the watches can accept more events.</summary>
    private Task WaitForCapacityAsync(bool first)
    {
        if (!watches[0].IsInternal)
        {
            // The first page is small, and more urgent than everything else.
            return first ? Task.CompletedTask : session.DrainCallbacksAsync();
        }

        return Task.WhenAny(watches.Where(w => !w.IsRemoved)
            .Select(w => w.Stream?.WaitForCapacityAsync() ?? Task.CompletedTask).DefaultIfEmpty(Task.CompletedTask));
    }

    /// <summary>Ends this group. Each half of it continues with requests of its own.</summary>
    private void Divide(bool first)
    {
        RemoveCancelledWatches();
        var halves = watches.Chunk((watches.Count + 1) / 2).ToList();
        watches = [];
        halves.ForEach(half => _ = new WatchCatchUp(session, half).RunAsync(first));
    }

    /// <summary>Moves the streams that lack events of a page into a group of their own.</summary>
    private void SeparateFullStreams()
    {
        if (_full is { } full)
        {
            var behind = new WatchCatchUp(session, [.. watches.Where(full.Contains)]);
            (watches, _full, _byPath) = ([.. watches.Where(w => !full.Contains(w))], null, null);
            _ = behind.RunAsync(first: false);
        }
    }

    /// <summary>Returns the watches that cover an event, and have accepted all earlier ones.</summary>
    private IEnumerable<PersistentWatch> ReceiversOf(WatchEvent change, WatchEventPosition at)
    {
        _byPath ??= watches.GroupBy(w => (w.Slot, w.Path)).ToDictionary(same => same.Key, same => same.ToList());
        foreach (var watch in WatchRegistry.Covering(_byPath, change))
        {
            if (watch.Stream is { HasCapacity: false } && watch.IsBefore(at))
            {
                (_full ??= []).Add(watch);
            }
            else if (_full?.Contains(watch) != true)
            {
                yield return watch;
            }
        }
    }

    /// <summary>Removes watches from the server that were removed in the client while the server was setting them.</summary>
    private void RemoveCancelledWatches()
    {
        foreach (var watch in watches.Where(w => w.IsRemoved))
        {
            _ = session.UnwatchAsync(watch);
        }
    }

    private ReadOnlyMemory<byte> Body(WatchEventPosition? from)
    {
        var body = new ArrayBufferWriter<byte>(256);
        var writer = new JuteWriter(body);
        writer.WriteLong(from?.Zxid.Value ?? -1);
        writer.WriteInt(from?.Ordinal ?? WatchEventPosition.End);
        writer.WriteInt((int)Math.Min(MaxEvents, watches.Sum(w => (long)(w.Stream?.MaxPastEvents ?? MaxEvents))));
        foreach (var slot in (ReadOnlySpan<ClientWatchKind>)[ClientWatchKind.Persistent, ClientWatchKind.Recursive])
        {
            var paths = watches.Where(w => w.Slot == slot && !w.IsRemoved).Select(w => w.Path).Distinct(StringComparer.Ordinal).ToList();
            writer.WriteInt(paths.Count);
            foreach (var path in paths)
            {
                writer.WriteBuffer(session.Chroot.ToServer(path));
            }
        }

        writer.WriteLong(session.Watches.GetLatestZxid(watches));
        return body.WrittenMemory;
    }

    /// <summary>Processes an answer, in order with the notifications before and after it.</summary>
    private CatchUpStatus Take(ref JuteReader reader)
    {
        var status = (ResumeWatchesStatus)reader.ReadInt();
        var position = new WatchEventPosition(new Zxid(reader.ReadLong()), reader.ReadInt());
        status = watches.Any(w => w.HasGap) ? ResumeWatchesStatus.Lost : status;
        if (status == ResumeWatchesStatus.Lost && watches.Count > 1 && watches.Any(w => w.Stream is not null))
        {
            // The gap may concern only other watches, and a stream cannot replace its events by a read as a cache does.
            // The page is dropped, because no watch may advance beyond a gap that it has not reported.
            Divide(first: false);
            return CatchUpStatus.Divided;
        }

        for (var left = reader.ReadCount(smallestElement: 20); left > 0; left--)
        {
            var at = new WatchEventPosition(new Zxid(reader.ReadLong()), reader.ReadInt());
            var type = (WatchEventType)reader.ReadInt();
            var path = session.Chroot.FromServer(reader.ReadBuffer());
            var change = new WatchEvent(type, path, at.Zxid.Value) { Index = at.Ordinal };
            if (!session.DeliverMissedEvent(ReceiversOf(change, at), change))
            {
                return CatchUpStatus.Blocked;
            }
        }

        SeparateFullStreams();
        switch (status)
        {
            case ResumeWatchesStatus.More:
                session.Watches.AdvanceTo(watches, position);
                return CatchUpStatus.More;
            case ResumeWatchesStatus.Live:
                session.Watches.GoLive(watches, position);
                return CatchUpStatus.Live;
            case ResumeWatchesStatus.Lost when session.DeliverEventsLost(watches, position):
                session.Watches.GoLive(watches, position);
                return CatchUpStatus.Live;
            case ResumeWatchesStatus.Lost:
                return CatchUpStatus.Blocked;
            default:
                throw new JuteFormatException($"watches were answered with the unknown status {(int)status}");
        }
    }
}

/// <summary>
/// Divides watches into groups that share requests of limited size. Caches and streams are not in a group with
/// callbacks, because they must not wait for the program's callbacks.
/// </summary>
internal static class WatchBatcher
{
    private const int MaxBytes = 128 * 1024;

    internal static IEnumerable<IReadOnlyList<PersistentWatch>> Of(IReadOnlyList<PersistentWatch> watches) =>
        watches.GroupBy(watch => watch.IsInternal).SelectMany(Limit);

    private static IEnumerable<IReadOnlyList<PersistentWatch>> Limit(IEnumerable<PersistentWatch> watches)
    {
        var group = new List<PersistentWatch>();
        var bytes = 0;
        foreach (var watch in watches)
        {
            var size = Encoding.UTF8.GetByteCount(watch.Path) + sizeof(int);
            if (group.Count > 0 && bytes + size > MaxBytes)
            {
                yield return group;
                group = [];
                bytes = 0;
            }

            group.Add(watch);
            bytes += size;
        }

        yield return group;
    }
}

/// <summary>Sets the session's one-time watches on a new connection (setWatches), in requests of limited size.</summary>
internal static class WatchRestorer
{
    // These requests precede all others, so the server's own limit is not known yet.
    private const int MaxBytes = ServerFrameLimit.LowestLimit - RequestHeader.Size - sizeof(long) - (3 * sizeof(int));

    private static readonly ClientWatchKind[] Slots = [ClientWatchKind.Data, ClientWatchKind.Exist, ClientWatchKind.Child];

    internal static void Write(FrameWriter frames, WatchRegistry watches, Chroot chroot, long lastZxid, IReadOnlySet<string>? only = null)
    {
        var lists = Slots.Select(_ => new List<byte[]>()).ToArray();
        var bytes = 0;
        foreach (var slot in Slots)
        {
            foreach (var path in watches.Paths(slot).Where(p => only?.Contains(p) != false))
            {
                var onServer = chroot.ToServer(path);
                if (bytes > 0 && bytes + sizeof(int) + onServer.Length > MaxBytes)
                {
                    Flush(frames, lists, lastZxid);
                    bytes = 0;
                }

                lists[(int)slot].Add(onServer);
                bytes += onServer.Length + 4;
            }
        }

        if (bytes > 0)
        {
            Flush(frames, lists, lastZxid);
        }
    }

    private static void Flush(FrameWriter frames, List<byte[]>[] lists, long lastZxid)
    {
        var body = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(body);
        writer.WriteLong(lastZxid);
        foreach (var list in lists)
        {
            writer.WriteInt(list.Count);
            foreach (var path in list)
            {
                writer.WriteBuffer(path);
            }

            list.Clear();
        }

        frames.Request(ReservedXid.SetWatches, OpCode.SetWatches, body.WrittenSpan);
    }
}
