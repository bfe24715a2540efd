using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Sessions;

/// <content>Delivers watch events, including those that occurred while no server was attached.</content>
internal sealed partial class ClientSession
{
    /// <summary>
    /// While the deletion of a lock's entry is delivered: the czxid of this session's entry that is now first in that
    /// queue; 0 if the server has named none.
    /// </summary>
    internal long FirstContender { get; private set; }

    internal ReportedCommits ReportedCommits { get; } = new();

    /// <summary>Sets a persistent watch, and delivers events from its start position.</summary>
    internal async Task WatchAsync(PersistentWatch watch, CancellationToken token)
    {
        _ = Chroot.ToServer(watch.Path);
        Watches.Add(watch);
        var catchUp = new WatchCatchUp(this, [watch]);
        try
        {
            if (!await catchUp.RequestEventsAsync(first: false, token))
            {
                _ = catchUp.RunAsync(first: false);
            }
        }
        catch (GrainKeeperException e) when (watch.IsInternal && WatchCatchUp.IsTemporary(e) && EndedBy is null)
        {
            _ = catchUp.RunAsync(first: false);
        }
        catch
        {
            _ = UnwatchAsync(watch);
            throw;
        }
    }

    /// <summary>
    /// Removes a persistent watch. The request is queued in the same step, so that it cannot overtake the request of a
    /// new watch of the same node. If it fails, the server drops the watch with the connection.
    /// </summary>
    internal Task UnwatchAsync(PersistentWatch watch)
    {
        Watches.Remove(watch);
        if (Watches.HasPersistent(watch.Slot, watch.Path))
        {
            return Task.CompletedTask;
        }

        var type = watch.Slot == ClientWatchKind.Persistent ? WatcherType.Persistent : WatcherType.PersistentRecursive;
        var body = RequestBodies.PathMode(Chroot.ToServer(watch.Path), (int)type);
        return Enqueue(new PendingRequest<bool>(OpCode.RemoveWatches, body, watch.Path, ReplyBodies.Nothing)
        {
            IsInternal = true,
        });
    }

    /// <summary>Forgets watches that the server has removed. Recipes and caches set theirs again.</summary>
    internal void OnWatchesRemoved(string path, ClientWatchKind[] slots)
    {
        foreach (var watch in Watches.RemoveAll(path, slots))
        {
            _ = new WatchCatchUp(this, [watch]).RunAsync(first: false);
        }
    }

    /// <summary>Delivers a past event to watches that cover it.</summary>
    /// <returns>False if the callback queue is full.</returns>
    internal bool DeliverMissedEvent(IEnumerable<PersistentWatch> watches, WatchEvent change)
    {
        Count(change);
        return Watches.DeliverMissed(watches, change, callback => _callbacks.TryAdd(() => callback(change)));
    }

    /// <summary>Notifies the given watches that events are missing.</summary>
    /// <returns>False if the callback queue is full.</returns>
    internal bool DeliverEventsLost(IReadOnlyList<PersistentWatch> watches, WatchEventPosition upTo) => Watches.DeliverEventsLost(watches, upTo, watch =>
    {
        var lost = new WatchEvent(WatchEventType.EventsLost, watch.Path, upTo.Zxid.Value) { Index = upTo.Ordinal };
        SessionLogMessages.EventsLost(_log, Id, watch.Path, lost.Zxid);
        return watch.TryCallDirectly(lost) || _callbacks.TryAdd(() => watch.Callback(lost));
    });

    /// <summary>Ends a watch that cannot continue.</summary>
    internal void WatchFailed(PersistentWatch watch, Exception reason)
    {
        SessionLogMessages.WatchFailed(_log, Id, watch.Path, reason);
        Watches.Remove(watch);
        watch.Failed?.Invoke(reason);
    }

    /// <summary>Waits until the callbacks queued so far have run.</summary>
    internal Task DrainCallbacksAsync() => _callbacks.DrainAsync().WaitAsync(_stop.Token);

    internal Task PauseAsync(TimeSpan pause) => Task.Delay(pause, _time, _stop.Token);

    /// <summary>Requests the events that watches have missed while no server was attached, before all other requests.</summary>
    private void ResumeWatches()
    {
        foreach (var watches in WatchBatcher.Of(Watches.SuspendLive(LastZxid)))
        {
            _ = new WatchCatchUp(this, watches).RunAsync(first: true);
        }
    }

    private void Count(WatchEvent change)
    {
        if (ClientTelemetry.CountsEvents)
        {
            _reports.TryAdd(() => ClientTelemetry.RecordWatchEvent(change));
        }
    }

    private void Notify(ref JuteReader reader, long zxid, bool withoutQuorum)
    {
        var happened = WatcherEvent.Read(ref reader);
        if (happened.Type == CommitReport.EventType)
        {
            var record = Chroot.FromServer(happened.Path);
            ReportedCommits.Add(record);
            Watches.WakeSignals(record);
            return;
        }

        var change = new WatchEvent((WatchEventType)happened.Type, Chroot.FromServer(happened.Path), zxid)
        {
            Index = reader.Remaining == 0 ? 0 : reader.ReadInt(),
        };
        FirstContender = reader.Remaining == 0 || withoutQuorum ? 0 : reader.ReadLong();
        Count(change);
        if (!Watches.Deliver(change, callback => _callbacks.TryAddOneTime(() => callback(change)), withoutQuorum ? null : callback => _callbacks.TryAdd(() => callback(change))))
        {
            throw new ServerConnectionException(
                $"{_options.MaxPendingEvents} watch events are queued because their callbacks are too slow: move their work to other threads, or raise MaxPendingEvents");
        }
    }
}
