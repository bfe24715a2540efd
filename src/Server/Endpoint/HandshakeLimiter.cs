using System.IO.Pipelines;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// Limits the number and duration of pending handshakes: connections that have not yet sent a ConnectRequest or a four-letter word. All have the same
/// timeout, so a single timer for the oldest one is sufficient. A separate timer for each connection would take a tenth of the connection's memory.
/// </summary>
/// <remarks>
/// A server allows 5,000 such connections, and closes new ones beyond that. Each has 10 s or five ticks.
/// </remarks>
/// <param name="max">The maximum number of pending handshakes.</param>
/// <param name="timeout">The timeout of each one in ms.</param>
internal sealed class HandshakeLimiter(int max, int timeout) : IDisposable
{
    private readonly Lock _lock = new();
    private readonly Queue<PendingHandshake> _waiting = new();
    private Timer? _timer;
    private int _count;
    private bool _armed;

    /// <summary>Starts a handshake.</summary>
    /// <param name="input">The connection's input. Its pending read is cancelled at the timeout.</param>
    /// <returns>Null when the limit is reached.</returns>
    public PendingHandshake? TryBegin(PipeReader input)
    {
        lock (_lock)
        {
            if (_count >= max)
            {
                return null;
            }

            _count++;
            var pendingHandshake = new PendingHandshake(this, input, Environment.TickCount64 + timeout);
            _waiting.Enqueue(pendingHandshake);
            Arm(timeout);
            return pendingHandshake;
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _timer?.Dispose();

    /// <summary>Ends a handshake.</summary>
    internal void End(PendingHandshake pendingHandshake)
    {
        lock (_lock)
        {
            if (pendingHandshake.TryEnd())
            {
                _count--;
                Forget();
            }
        }
    }

    private void Forget()
    {
        while (_waiting.TryPeek(out var first) && first.HasEnded)
        {
            _waiting.Dequeue();
        }
    }

    private void Arm(long milliseconds)
    {
        if (!_armed)
        {
            _armed = true;
            _timer ??= new Timer(static handshakes => ((HandshakeLimiter)handshakes!).Expire(), this, Timeout.Infinite, Timeout.Infinite);
            _timer.Change(milliseconds, Timeout.Infinite);
        }
    }

    private void Expire()
    {
        List<PipeReader>? expired = null;
        lock (_lock)
        {
            _armed = false;
            Forget();
            while (_waiting.TryPeek(out var first))
            {
                var left = first.Deadline - Environment.TickCount64;
                if (left > 0)
                {
                    Arm(left);
                    break;
                }

                (expired ??= []).Add(_waiting.Dequeue().Expire());
                Forget();
            }
        }

        expired?.ForEach(Interrupt);
    }

    private static void Interrupt(PipeReader input)
    {
        try
        {
            input.CancelPendingRead();
        }
        catch (ObjectDisposedException)
        {
            // The client has just disconnected.
        }
    }
}

/// <summary>A connection that has not yet sent a ConnectRequest or a four-letter word.</summary>
internal sealed class PendingHandshake(HandshakeLimiter all, PipeReader input, long deadline) : IDisposable
{
    private PipeReader? _input = input;
    private volatile bool _expired;

    /// <summary>The deadline in monotonic ms.</summary>
    public long Deadline => deadline;

    /// <summary>Whether the deadline has passed. The connection is then closed.</summary>
    public bool HasExpired => _expired;

    /// <summary>Whether the handshake has ended.</summary>
    public bool HasEnded => _input is null;

    /// <summary>Ends the handshake, because the client has sent its request or has disconnected. Further calls have no effect.</summary>
    public void End() => all.End(this);

    /// <inheritdoc/>
    public void Dispose() => End();

    /// <summary>Ends the handshake. Only <see cref="HandshakeLimiter"/> may call this method and <see cref="Expire"/>.</summary>
    /// <returns>False if it had already ended.</returns>
    internal bool TryEnd() => Interlocked.Exchange(ref _input, null) is not null;

    /// <returns>The connection's input, whose pending read the caller must cancel.</returns>
    internal PipeReader Expire()
    {
        _expired = true;
        return _input!;
    }
}
