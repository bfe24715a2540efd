namespace GrainKeeper.Grains.EventLoops;

/// <summary>
/// The input queue of an event loop. Any thread adds inputs, and the loop takes all of them at once, in order. Inputs from
/// outside are admitted within the budget of their kind (<see cref="TryAdd"/>). Inputs that the server itself produces (a
/// completed write to disk, a lost peer) are always admitted, because the events that cause them already limit their number.
/// </summary>
/// <typeparam name="T">The type of the inputs.</typeparam>
internal sealed class InputQueue<T>(AsyncSignal signal)
{
    private readonly Lock _gate = new();
    private List<T> _filling = [];
    private List<T> _spare = [];
    private bool _closed;

    /// <summary>Adds an input that the server itself has produced.</summary>
    /// <returns>False when the queue is closed.</returns>
    public bool Add(T input)
    {
        lock (_gate)
        {
            if (_closed)
            {
                return false;
            }

            _filling.Add(input);
        }

        signal.Set();
        return true;
    }

    /// <summary>Adds an input from outside, unless its budget is exhausted.</summary>
    public bool TryAdd(T input, InputBudget budget, long cost)
    {
        lock (_gate)
        {
            if (_closed || !budget.TryTake(cost))
            {
                return false;
            }

            _filling.Add(input);
        }

        DeferredWork.Set(signal);
        return true;
    }

    /// <summary>Takes all queued inputs. The loop owns the list until it returns it with the next call.</summary>
    public List<T> TakeAll(List<T>? previous)
    {
        lock (_gate)
        {
            if (previous is not null)
            {
                previous.Clear();
                _spare = previous.Capacity > 65_536 ? [] : previous;
            }

            var taken = _filling;
            _filling = _spare;
            _spare = null!;
            return taken;
        }
    }

    /// <summary>Moves either all queued inputs to a list, or none. Only while no round is in progress.</summary>
    /// <param name="taken">Receives the inputs; must be empty.</param>
    /// <param name="mayBeTaken">Whether all of the inputs may be taken.</param>
    public bool TryTakeAll(List<T> taken, Func<IReadOnlyList<T>, bool> mayBeTaken)
    {
        lock (_gate)
        {
            if (!mayBeTaken(_filling))
            {
                return false;
            }

            taken.AddRange(_filling);
            _filling.Clear();
            return true;
        }
    }

    /// <summary>Takes all queued inputs. Only while no round is in progress. The caller keeps the list.</summary>
    public List<T> Drain()
    {
        lock (_gate)
        {
            var taken = _filling;
            _filling = [];
            return taken;
        }
    }

    /// <summary>Closes the queue: it accepts no more inputs.</summary>
    /// <returns>The inputs that were queued, which the loop will not handle.</returns>
    public List<T> Close()
    {
        lock (_gate)
        {
            _closed = true;
            var left = _filling;
            _filling = [];
            return left;
        }
    }
}

/// <summary>Limits how much input of one kind may be queued for an event loop. Thread-safe.</summary>
/// <param name="limit">
/// The limit, in a unit that the caller chooses. While at most half of the budget is in use, an input of any size is
/// admitted, because senders pause only above that level.
/// </param>
internal sealed class InputBudget(long limit)
{
    private long _used;

    /// <summary>The part of the budget that is in use.</summary>
    public long Used => Interlocked.Read(ref _used);

    /// <summary>Whether an input of the smallest size would be admitted.</summary>
    public bool HasRoom => Used < limit;

    /// <summary>Whether more than half of the budget is in use.</summary>
    public bool IsHalfUsed => Used > limit / 2;

    /// <summary>Reserves a part of the budget.</summary>
    public bool TryTake(long cost)
    {
        if (Interlocked.Add(ref _used, cost) - cost is var before && before > limit / 2 && before + cost > limit)
        {
            Interlocked.Add(ref _used, -cost);
            return false;
        }

        return true;
    }

    /// <summary>Returns a part of the budget.</summary>
    public void Return(long cost) => Interlocked.Add(ref _used, -cost);
}
