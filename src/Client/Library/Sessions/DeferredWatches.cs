using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Delays the watches that holders set on their own nodes, because a short holding needs none. They are still set
/// before the program's next request, so no answer shows a deletion that the holder has not noticed. Runs on the
/// session's scheduler.
/// </summary>
internal sealed class DeferredWatches(SessionScheduler scheduler)
{
    private static readonly TimeSpan MaxDelay = TimeSpan.FromMilliseconds(20);

    // A clock of the program may stand still.
    private readonly TimeProvider _time = scheduler.Adopt(TimeProvider.System);
    private readonly LinkedList<Action> _waiting = [];
    private ITimer? _timer;
    private volatile bool _mayHaveAny;

    /// <summary>Adds the action that sets a watch.</summary>
    internal LinkedListNode<Action> Add(Action watch)
    {
        _mayHaveAny = true;
        _timer ??= _time.CreateTimer(_ => OnTimer(), null, MaxDelay, Timeout.InfiniteTimeSpan);
        return _waiting.AddLast(watch);
    }

    /// <summary>Drops a watch, unless it is set already.</summary>
    internal void Remove(LinkedListNode<Action> watch)
    {
        if (watch.List is not null)
        {
            _waiting.Remove(watch);
        }
    }

    /// <summary>Queues the requests of all watches. Thread-safe.</summary>
    internal void Flush()
    {
        if (_mayHaveAny)
        {
            scheduler.Run(SetAll);
        }
    }

    private void OnTimer()
    {
        _timer!.Dispose();
        _timer = null;
        SetAll();
    }

    private void SetAll()
    {
        while (_waiting.First is { } watch)
        {
            _waiting.RemoveFirst();
            watch.Value();
        }

        _mayHaveAny = false;
    }
}
