using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Sessions;

/// <content>Delivers watch events, including those that occurred while no server was attached.</content>
internal sealed partial class ClientSession
{
    /// <summary>Sets a persistent watch, and delivers events from its start position.</summary>
    internal async Task WatchAsync(PersistentWatch watch, CancellationToken token)
    {
        Watches.Add(watch);
        var catchUp = new WatchCatchUp(this, [watch]);
        try
        {
            if (!await catchUp.RequestEventsAsync(first: false, token).ConfigureAwait(false))
            {
                _ = catchUp.RunAsync(first: false);
            }
        }
        catch
        {
            Watches.Remove(watch);
            throw;
        }
    }

    /// <summary>Delivers a past event to those of the given watches that cover it.</summary>
    /// <returns>False if the callback queue is full.</returns>
    internal bool DeliverMissedEvent(IReadOnlyList<PersistentWatch> watches, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at)
    {
        var change = new WatchEvent(type, Chroot.FromServer(path), at.Zxid.Value) { Index = at.Ordinal };
        ClientTelemetry.RecordWatchEvent(change);
        return Watches.DeliverMissed(watches, change, callback => _callbacks.TryAdd(() => callback(change)));
    }

    /// <summary>Notifies the given watches that events are missing.</summary>
    /// <returns>False if the callback queue is full.</returns>
    internal bool DeliverEventsLost(IReadOnlyList<PersistentWatch> watches, WatchEventPosition upTo) => Watches.DeliverEventsLost(watches, upTo, watch =>
    {
        var lost = new WatchEvent(WatchEventType.EventsLost, watch.Path, upTo.Zxid.Value) { Index = upTo.Ordinal };
        SessionLogMessages.EventsLost(_log, Id, watch.Path, lost.Zxid);
        return _callbacks.TryAdd(() => watch.Callback(lost));
    });

    /// <summary>Ends a watch that cannot continue.</summary>
    internal void WatchFailed(PersistentWatch watch, Exception reason)
    {
        SessionLogMessages.WatchFailed(_log, Id, watch.Path, reason);
        Watches.Remove(watch);
        watch.Failed?.Invoke(reason);
    }

    /// <summary>Waits until the callbacks queued so far have run.</summary>
    internal async Task DrainCallbacksAsync()
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        while (!_callbacks.TryAdd(done.SetResult))
        {
            await PauseAsync(MinReconnectPause).ConfigureAwait(false);
        }

        await done.Task.WaitAsync(_stop.Token).ConfigureAwait(false);
    }

    internal Task PauseAsync(TimeSpan pause) => Task.Delay(pause, _options.TimeProvider, _stop.Token);

    /// <summary>Requests the events that watches have missed while no server was attached, before all other requests.</summary>
    private void ResumeWatches()
    {
        foreach (var watches in WatchBatcher.Of(Watches.SuspendLive(LastZxid)))
        {
            _ = new WatchCatchUp(this, watches).RunAsync(first: true);
        }
    }

    private void Notify(ref JuteReader reader, long zxid, bool withoutQuorum)
    {
        var happened = WatcherEvent.Read(ref reader);
        var change = new WatchEvent((WatchEventType)happened.Type, Chroot.FromServer(happened.Path), zxid) { Index = zxid < 0 || reader.Remaining == 0 ? 0 : reader.ReadInt() };
        ClientTelemetry.RecordWatchEvent(change);
        if (!Watches.Deliver(change, callback => _callbacks.TryAddOneTime(() => callback(change)), withoutQuorum ? null : callback => _callbacks.TryAdd(() => callback(change))))
        {
            throw new ServerConnectionException(
                $"{_options.MaxPendingEvents} watch events are queued because their callbacks are too slow: move their work to other threads, or raise MaxPendingEvents");
        }
    }
}
