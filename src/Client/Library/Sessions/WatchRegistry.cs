using System.Runtime.InteropServices;
using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Sessions;

/// <summary>The watches of a session, keyed by the client's paths. Safe for any thread.</summary>
internal sealed class WatchRegistry
{
    private readonly Lock _lock = new();
    private readonly Dictionary<(ClientWatchKind Slot, string Path), List<Action<WatchEvent>>> _callbacks = [];
    private readonly Dictionary<(ClientWatchKind Slot, string Path), List<PersistentWatch>> _persistent = [];
    private readonly Dictionary<(ClientWatchKind Slot, string Path), HashSet<Action<WatchEventType>>> _signals = [];

    /// <summary>Adds the callback of a one-time watch. Adding the same callback again for the same watch has no effect.</summary>
    internal void Add(ClientWatchKind slot, string path, Action<WatchEvent> callback)
    {
        lock (_lock)
        {
            var list = ListOf(_callbacks, slot, Chroot.Node(path));
            if (!list.Contains(callback))
            {
                list.Add(callback);
            }
        }
    }

    /// <summary>Adds a persistent watch.</summary>
    internal void Add(PersistentWatch watch)
    {
        lock (_lock)
        {
            ListOf(_persistent, watch.Slot, watch.Path).Add(watch);
        }
    }

    /// <summary>Adds a one-time watch of a recipe. It is called at once, however many callbacks are queued.</summary>
    internal void AddSignal(ClientWatchKind slot, string path, Action<WatchEventType> signal)
    {
        lock (_lock)
        {
            (CollectionsMarshal.GetValueRefOrAddDefault(_signals, (slot, path), out _) ??= []).Add(signal);
        }
    }

    /// <summary>Removes a watch of a recipe. It remains on the server until it fires.</summary>
    internal void RemoveSignal(ClientWatchKind slot, string path, Action<WatchEventType> signal)
    {
        lock (_lock)
        {
            if (_signals.TryGetValue((slot, path), out var signals) && signals.Remove(signal) && signals.Count == 0)
            {
                _signals.Remove((slot, path));
            }
        }
    }

    /// <summary>Makes the recipes that watch the data of a node look again, although it has not changed.</summary>
    internal void WakeSignals(string path)
    {
        lock (_lock)
        {
            Signal(ClientWatchKind.Data, path, WatchEventType.None);
        }
    }

    /// <summary>Returns all persistent watches.</summary>
    internal List<PersistentWatch> All()
    {
        lock (_lock)
        {
            return [.. _persistent.Values.SelectMany(watches => watches)];
        }
    }

    /// <summary>Makes all persistent watches report a gap, because the servers have another history.</summary>
    internal void ForgetPositions()
    {
        foreach (var watch in All().Where(w => w.Position is not null))
        {
            (watch.Position, watch.HasGap) = (WatchEventPosition.After(Zxid.Zero), true);
        }
    }

    /// <summary>Removes a persistent watch.</summary>
    /// <returns>Whether it was the last one of its kind and path.</returns>
    internal bool Remove(PersistentWatch watch)
    {
        lock (_lock)
        {
            watch.IsRemoved = true;
            if (!_persistent.TryGetValue((watch.Slot, watch.Path), out var list) || !list.Remove(watch) || list.Count > 0)
            {
                return false;
            }

            _persistent.Remove((watch.Slot, watch.Path));
            return true;
        }
    }

    /// <summary>Whether a persistent watch of this kind and path exists.</summary>
    internal bool HasPersistent(ClientWatchKind slot, string path)
    {
        lock (_lock)
        {
            return _persistent.ContainsKey((slot, path));
        }
    }

    /// <summary>Removes the program's watches of a path, except those that the server has not set yet.</summary>
    /// <returns>The watches of caches, which must be set again.</returns>
    internal List<PersistentWatch> RemoveAll(string path, params ReadOnlySpan<ClientWatchKind> slots)
    {
        path = Chroot.Node(path);
        var interrupted = new List<PersistentWatch>();
        lock (_lock)
        {
            foreach (var slot in slots)
            {
                _callbacks.Remove((slot, path));
                Signal(slot, path, WatchEventType.EventsLost);
                foreach (var watch in _persistent.GetValueOrDefault((slot, path))?.FindAll(w => w.IsAnswered) ?? [])
                {
                    if (watch.CaughtUp is null)
                    {
                        Remove(watch);
                    }
                    else if (watch.IsLive)
                    {
                        watch.IsLive = false;
                        interrupted.Add(watch);
                    }
                }
            }
        }

        return interrupted;
    }

    /// <summary>Delivers a new event to the watches that cover it, and removes the one-time watches among them. For a persistent watch an event counts as delivered once its callback was queued.</summary>
    /// <param name="change">The event.</param>
    /// <param name="enqueueOneTime">Queues the callback of a one-time watch; returns false if the queue is full.</param>
    /// <param name="enqueuePersistent">The same for a persistent watch. Null if the event comes from a connection without persistent watches, and must not advance their positions.</param>
    /// <returns>False if a callback could not be queued. Its watch stays registered, so the next connection restores it.</returns>
    internal bool Deliver(WatchEvent change, Func<Action<WatchEvent>, bool> enqueueOneTime, Func<Action<WatchEvent>, bool>? enqueuePersistent)
    {
        lock (_lock)
        {
            // A holder must learn of its deleted node before any callback does.
            var slots = OneShotSlots(change.Type);
            foreach (var slot in slots)
            {
                Signal(slot, change.Path, change.Type);
            }

            var queued = new HashSet<Action<WatchEvent>>();
            var isFull = false;
            foreach (var slot in slots)
            {
                if (_callbacks.TryGetValue((slot, change.Path), out var callbacks))
                {
                    var taken = callbacks.TakeWhile(callback => queued.Contains(callback) || (enqueueOneTime(callback) && queued.Add(callback))).Count();
                    callbacks.RemoveRange(0, taken);
                    isFull |= callbacks.Count > 0;
                    if (callbacks.Count == 0)
                    {
                        _callbacks.Remove((slot, change.Path));
                    }
                }
            }

            return !isFull && (enqueuePersistent is null || _persistent.Count == 0 || DeliverTo(LiveWatches(change), change, enqueuePersistent));
        }
    }

    /// <summary>Delivers a past event to watches that cover it.</summary>
    /// <returns>False if a callback could not be queued.</returns>
    internal bool DeliverMissed(
        IEnumerable<PersistentWatch> watches, WatchEvent change, Func<Action<WatchEvent>, bool> enqueue)
    {
        lock (_lock)
        {
            return DeliverTo(watches.Where(w => !w.IsLive), change, enqueue);
        }
    }

    /// <summary>Notifies the given watches that events are missing.</summary>
    /// <returns>False if a notification could not be queued.</returns>
    internal bool DeliverEventsLost(IReadOnlyList<PersistentWatch> watches, WatchEventPosition upTo, Func<PersistentWatch, bool> enqueue)
    {
        lock (_lock)
        {
            foreach (var watch in watches.Where(w => w.IsBefore(upTo)))
            {
                if (!enqueue(watch))
                {
                    return false;
                }

                watch.AdvanceTo(upTo);
            }

            return true;
        }
    }

    /// <summary>Notes that these watches have received all events up to the position.</summary>
    internal void AdvanceTo(IReadOnlyList<PersistentWatch> watches, WatchEventPosition position)
    {
        lock (_lock)
        {
            foreach (var watch in watches)
            {
                watch.AdvanceTo(position);
            }
        }
    }

    /// <summary>Notes that from this position on the server delivers the events of these watches as they occur.</summary>
    internal void GoLive(IReadOnlyList<PersistentWatch> watches, WatchEventPosition from)
    {
        lock (_lock)
        {
            foreach (var watch in watches)
            {
                watch.AdvanceTo(from);
                (watch.IsLive, watch.HasGap) = (true, false);
                watch.CaughtUp?.Invoke();
            }
        }
    }

    /// <summary>Returns the position from which to request events for some watches: the earliest that any of them has reached; null to start with new events.</summary>
    internal WatchEventPosition? GetResumePosition(IReadOnlyList<PersistentWatch> watches)
    {
        lock (_lock)
        {
            WatchEventPosition? earliest = null;
            foreach (var watch in watches)
            {
                if (!watch.HasGap && watch.Position is { } position && (earliest is null || position < earliest))
                {
                    earliest = position;
                }
            }

            return earliest;
        }
    }

    /// <summary>Returns the latest zxid that any of some watches has reached; −1 if none has a position.</summary>
    internal long GetLatestZxid(IReadOnlyList<PersistentWatch> watches)
    {
        lock (_lock)
        {
            return watches.Max(w => w.Position?.Zxid.Value ?? -1);
        }
    }

    /// <summary>
    /// Handles a lost connection, after which no events arrive. A server sends events before every answer that reflects them, so live watches have received all events up to the last answer.
    /// </summary>
    /// <param name="lastZxid">The zxid of the last answer.</param>
    /// <returns>The watches that were live, ordered by path.</returns>
    internal IReadOnlyList<PersistentWatch> SuspendLive(long lastZxid)
    {
        lock (_lock)
        {
            var live = _persistent.Values.SelectMany(l => l).Where(w => w.IsLive)
                .OrderBy(w => w.Path, StringComparer.Ordinal).ThenBy(w => w.Slot).ToList();
            foreach (var watch in live)
            {
                watch.AdvanceTo(WatchEventPosition.After(new Zxid(lastZxid)));
                watch.IsLive = false;
            }

            return live;
        }
    }

    /// <summary>Returns the paths of all watches of a kind, in order.</summary>
    internal IReadOnlyList<string> Paths(ClientWatchKind slot)
    {
        lock (_lock)
        {
            return [.. _callbacks.Keys.Union(_signals.Keys).Concat(_persistent.Keys)
                .Where(k => k.Slot == slot).Select(k => k.Path).Order(StringComparer.Ordinal)];
        }
    }

    /// <summary>Returns the watches of a table that cover an event.</summary>
    internal static IEnumerable<PersistentWatch> Covering(
        Dictionary<(ClientWatchKind Slot, string Path), List<PersistentWatch>> table, WatchEvent change)
    {
        var found = Enumerable.Empty<PersistentWatch>();
        if (table.TryGetValue((ClientWatchKind.Persistent, change.Path), out var own))
        {
            found = found.Concat(own);
        }

        if (change.Type != WatchEventType.NodeChildrenChanged)
        {
            for (var above = change.Path; above.Length > 0; above = Chroot.Parent(above))
            {
                if (table.TryGetValue((ClientWatchKind.Recursive, above), out var watches))
                {
                    found = found.Concat(watches);
                }
            }
        }

        return found;
    }

    private static bool DeliverTo(
        IEnumerable<PersistentWatch> watches, WatchEvent change, Func<Action<WatchEvent>, bool> enqueue)
    {
        var at = new WatchEventPosition(new Zxid(change.Zxid), change.Index);
        foreach (var watch in watches.Where(w => w.IsBefore(at)))
        {
            if (!watch.TryCallDirectly(change) && !enqueue(watch.Callback))
            {
                return false;
            }

            watch.AdvanceTo(at);
        }

        return true;
    }

    private IEnumerable<PersistentWatch> LiveWatches(WatchEvent change) =>
        Covering(_persistent, change).Where(w => w.IsLive);

    private static List<T> ListOf<T>(Dictionary<(ClientWatchKind Slot, string Path), List<T>> lists, ClientWatchKind slot, string path)
    {
        if (!lists.TryGetValue((slot, path), out var list))
        {
            lists[(slot, path)] = list = [];
        }

        return list;
    }

    private static ClientWatchKind[] OneShotSlots(WatchEventType type) => type switch
    {
        WatchEventType.NodeCreated or WatchEventType.NodeDataChanged => [ClientWatchKind.Data, ClientWatchKind.Exist],
        WatchEventType.NodeDeleted => [ClientWatchKind.Data, ClientWatchKind.Exist, ClientWatchKind.Child],
        WatchEventType.NodeChildrenChanged => [ClientWatchKind.Child],
        _ => [],
    };

    private void Signal(ClientWatchKind slot, string path, WatchEventType type)
    {
        if (_signals.Remove((slot, path), out var signals))
        {
            foreach (var signal in signals)
            {
                signal(type);
            }
        }
    }
}

/// <summary>
/// A persistent watch, and the position up to which its events were delivered. The lock of its <see cref="WatchRegistry"/> guards the mutable state.
/// </summary>
/// <param name="slot">Persistent or recursive.</param>
/// <param name="path">The node's path as the client sees it.</param>
/// <param name="callback">Receives the events.</param>
/// <param name="from">The start position; null to start with new events.</param>
internal sealed class PersistentWatch(ClientWatchKind slot, string path, Action<WatchEvent> callback, WatchEventPosition? from = null)
{
    private volatile bool _isOver;

    internal ClientWatchKind Slot => slot;

    internal string Path { get; } = Chroot.Node(path);

    internal Action<WatchEvent> Callback => callback;

    /// <summary>For a stream: the buffer that limits its past events.</summary>
    internal WatchStream? Stream { get; init; }

    /// <summary>Whether the callback belongs to a stream or cache, and so bypasses the program's callbacks.</summary>
    internal bool IsInternal { get; init; }

    /// <summary>For a cache: called whenever the watch becomes live.</summary>
    internal Action? CaughtUp { get; init; }

    /// <summary>Whether a server has answered a request for this watch.</summary>
    internal bool IsAnswered { get; private set; }

    /// <summary>Whether events are missing although the servers cannot know it.</summary>
    internal bool HasGap { get; set; }

    /// <summary>Called when the watch cannot continue.</summary>
    internal Action<Exception>? Failed { get; init; }

    /// <summary>All events up to this position were delivered; null before the servers have returned the start position.</summary>
    internal WatchEventPosition? Position { get; set; } = from;

    /// <summary>Whether the attached server delivers events as they occur; otherwise the client requests them.</summary>
    internal bool IsLive { get; set; }

    /// <summary>Whether the watch was removed.</summary>
    internal bool IsRemoved
    {
        get => _isOver;
        set => _isOver = value;
    }

    /// <summary>Delivers an event, unless the callback is code of the program.</summary>
    internal bool TryCallDirectly(WatchEvent change)
    {
        if (IsInternal)
        {
            callback(change);
        }

        return IsInternal;
    }

    /// <summary>Whether the watch has not received an event at this position yet.</summary>
    internal bool IsBefore(WatchEventPosition at) => !IsRemoved && Position is { } seen && seen < at;

    /// <summary>Notes that all events up to the position were delivered.</summary>
    internal void AdvanceTo(WatchEventPosition at)
    {
        IsAnswered = true;
        if (Position is null || Position < at)
        {
            Position = at;
        }
    }
}

/// <summary>The kinds of watches that a client distinguishes, in the order of setWatches.</summary>
internal enum ClientWatchKind
{
    /// <summary>A node that existed; one event.</summary>
    Data,

    /// <summary>A node that did not exist; one event.</summary>
    Exist,

    /// <summary>A node's children; one event.</summary>
    Child,

    /// <summary>A node and its children, until removed.</summary>
    Persistent,

    /// <summary>A node and everything below it, until removed.</summary>
    Recursive,
}

/// <summary>Buffers a limited number of events of a watch until they are read. Past events are requested only when the buffer has space.</summary>
internal sealed class WatchStream : IDisposable
{
    private readonly Channel<WatchEvent> _events;
    private readonly SemaphoreSlim _read = new(0);
    private readonly string _path;
    private readonly int _capacity;
    private volatile bool _ended;
    private Task _wait = Task.CompletedTask;

    internal WatchStream(string path, int capacity)
    {
        (_path, _capacity) = (path, capacity);
        _events = Channel.CreateBounded<WatchEvent>(new BoundedChannelOptions(capacity) { SingleReader = true });
    }

    /// <summary>The maximum number of past events that it accepts at a time.</summary>
    internal int MaxPastEvents => Math.Clamp(_capacity / 2, 1, WatchCatchUp.MaxEvents);

    /// <summary>Whether it accepts another past event.</summary>
    internal bool HasCapacity => HasCapacityFor(1);

    /// <summary>Buffers an event. If the buffer is full, the stream ends with an error.</summary>
    internal void Add(WatchEvent change)
    {
        if (!_events.Writer.TryWrite(change))
        {
            Complete(GrainKeeperException.WithMessage(
                ErrorCode.Throttled, $"{_capacity} watch events of {_path} wait to be read: read faster, or raise the capacity", _path));
        }
    }

    /// <summary>
    /// Waits until the buffer would be at most half full after <see cref="MaxPastEvents"/> more events. The other half is reserved for
    /// live events: any page of past events may be the last one, and the server then sends new events without waiting for a request.
    /// </summary>
    internal Task WaitForCapacityAsync() => _wait = _wait.IsCompleted ? WaitForReadsAsync() : _wait;

    /// <summary>Returns the next event; null at the end of the stream.</summary>
    internal async Task<WatchEvent?> NextAsync(bool keepsContext, CancellationToken token)
    {
        if (!await _events.Reader.WaitToReadAsync(token).ConfigureAwait(keepsContext)
            || !_events.Reader.TryRead(out var change))
        {
            return null;
        }

        if (_read.CurrentCount == 0)
        {
            _read.Release();
        }

        return change;
    }

    /// <summary>Ends the stream. Buffered events can still be read.</summary>
    internal void Complete(Exception reason)
    {
        _events.Writer.TryComplete(reason);
        Dispose();
    }

    /// <summary>Called when the reader has stopped.</summary>
    public void Dispose()
    {
        _ended = true;
        _read.Release();
    }

    private bool HasCapacityFor(int events) => _ended || _events.Reader.Count + events <= Math.Max(1, _capacity / 2);

    private async Task WaitForReadsAsync()
    {
        while (!HasCapacityFor(MaxPastEvents))
        {
            await _read.WaitAsync();
        }
    }
}
