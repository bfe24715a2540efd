namespace GrainKeeper.Simulation.Channels;

/// <summary>
/// One connection between two processes that behaves like TCP: bytes arrive in order, late or not at all, and each end detects the end of the connection separately. Bytes of one end may arrive after that end was closed.
/// </summary>
internal sealed class Wire
{
    private const long tryAgain = 20 * EventLoop.Millisecond;

    private readonly EventLoop _loop;
    private readonly SimRandom _random;
    private readonly Func<int, bool> _passes;
    private readonly Func<long> _delay;
    private readonly Direction[] _to = [new(), new()];
    private readonly int _capacity;

    /// <summary>Creates a connection.</summary>
    /// <param name="loop">Virtual time.</param>
    /// <param name="random">The random generator.</param>
    /// <param name="passes">Whether an end is currently reachable.</param>
    /// <param name="delay">Returns a random delay.</param>
    public Wire(EventLoop loop, SimRandom random, Func<int, bool> passes, Func<long> delay)
    {
        _loop = loop;
        _random = random;
        _passes = passes;
        _delay = delay;
        _capacity = random.Pick([500, 5_000, 65_536]);
    }

    /// <summary>Its ends: first the one that connected, then the one that accepted.</summary>
    public WireEnd[] Ends { get; } = new WireEnd[2];

    /// <summary>Whether an end may write more. Data that the network does not accept stays at that end.</summary>
    public bool HasRoom(int end) => _to[1 - end].Bytes < _capacity;

    /// <summary>Sends bytes from an end. They arrive in several parts.</summary>
    public void Write(int end, ReadOnlySpan<byte> bytes)
    {
        var direction = _to[1 - end];
        while (!direction.IsOver && !bytes.IsEmpty)
        {
            var piece = _random.Chance(0.8) ? bytes.Length : _random.Between(1, bytes.Length);
            direction.Bytes += piece;
            Add(1 - end, bytes[..piece].ToArray());
            bytes = bytes[piece..];
        }
    }

    /// <summary>Closes an end. The other end usually detects this, after the bytes in transit.</summary>
    public void Close(int end, bool silently)
    {
        _to[end].Clear();
        if (!silently && !_to[1 - end].IsOver)
        {
            Add(1 - end, null);
        }

        _to[1 - end].IsOver = true;
    }

    /// <summary>Breaks the connection after any byte: a part of the bytes in transit still arrives in each direction, at any time, then nothing more.</summary>
    public void Cut()
    {
        for (var end = 0; end < 2; end++)
        {
            if (!_to[end].IsOver)
            {
                _to[end].Truncate(_random.Between(0, _to[end].Bytes));
                Add(end, null);
                _to[end].IsOver = true;
            }
        }
    }

    /// <summary>Delays all bytes to an end, possibly in the middle of a frame.</summary>
    public void Stall(int end, long time) => _to[end].StandsUntil = _loop.Now + time;

    private void Add(int end, byte[]? bytes)
    {
        var direction = _to[end];
        direction.LastArrival = Math.Max(direction.LastArrival, _loop.Now + _delay());
        direction.UnderWay.Enqueue((direction.LastArrival, bytes));
        _loop.At(direction.LastArrival, () => Arrive(end));
    }

    private void Arrive(int end)
    {
        var direction = _to[end];
        while (!Ends[end].HasEnded && direction.UnderWay.TryPeek(out var next) && next.At <= _loop.Now)
        {
            if (!_passes(end) || direction.StandsUntil > _loop.Now)
            {
                if (!direction.Waits)
                {
                    direction.Waits = true;
                    _loop.After(tryAgain, () =>
                    {
                        direction.Waits = false;
                        Arrive(end);
                    });
                }

                return;
            }

            direction.UnderWay.Dequeue();
            direction.Bytes -= next.Bytes?.Length ?? 0;
            if (next.Bytes is null)
            {
                Ends[end].ReceiveEnd();
                return;
            }

            Ends[end].Receive(next.Bytes);
            Ends[1 - end].SendMore();
        }
    }

    private sealed class Direction
    {
        public Queue<(long At, byte[]? Bytes)> UnderWay { get; private set; } = new();

        public long Bytes { get; set; }

        public long LastArrival { get; set; }

        public long StandsUntil { get; set; }

        /// <summary>Whether no more bytes can be sent.</summary>
        public bool IsOver { get; set; }

        public bool Waits { get; set; }

        public void Clear() => Truncate(0);

        public void Truncate(long keep)
        {
            var kept = new Queue<(long At, byte[]? Bytes)>();
            foreach (var (at, bytes) in UnderWay)
            {
                if (bytes is not null && keep > 0)
                {
                    kept.Enqueue((at, bytes[..(int)Math.Min(keep, bytes.Length)]));
                    keep -= bytes.Length;
                }
            }

            UnderWay = kept;
            Bytes = kept.Sum(k => (long)k.Bytes!.Length);
        }
    }
}
