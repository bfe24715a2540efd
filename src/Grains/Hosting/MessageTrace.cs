using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Grains.Hosting;

/// <summary>
/// Records the messages that this server receives from other servers, while a user watches them. Under load it keeps only
/// the first messages of each quarter of a second of the wall clock. All servers then record about the same periods, so
/// the recorded protocol rounds are complete. While no user watches, a message costs one read of a flag. Thread-safe.
/// </summary>
internal sealed class MessageTrace(TimeProvider time)
{
    private const int MaxEvents = 2_000;
    private const long Window = 250_000;
    private const int MaxInWindow = 16;
    private const int MaxRoutineInWindow = 4;

    /// <summary>Recording stops after this time without a read. Watching clients read every second.</summary>
    private static readonly TimeSpan _maxPause = TimeSpan.FromSeconds(10);

    private readonly Lock _gate = new();
    private readonly Queue<ProtocolEvent> _events = new();
    private volatile bool _isWanted;
    private long _wantedAt;
    private long _last;
    private long _missed;
    private long _window;
    private int _inWindow;
    private int _routineInWindow;

    /// <summary>Whether messages are recorded.</summary>
    public bool IsEnabled => _isWanted;

    /// <summary>Records a message to a replica.</summary>
    public void Received(string tree, ServerId self, ServerId from, ZabMessage message, bool isFromLeader, bool isWithObserver)
    {
        var isRoutine = ZabMessageFormatter.IsRoutine(message);
        if (Take(isRoutine) is { } at)
        {
            Add(new ProtocolEvent(at, tree, self.Value, from.Value, false, isRoutine, ZabMessageFormatter.Format(message, isFromLeader, isWithObserver, withPaths: false)));
        }
    }

    /// <summary>Records a message to an election.</summary>
    public void Received(string tree, ServerId self, ServerId from, ElectionMessage message)
    {
        if (_isWanted && Take(false) is { } at)
        {
            Add(new ProtocolEvent(at, tree, self.Value, from.Value, true, false, ElectionMessageFormatter.Format(message)));
        }
    }

    /// <summary>Returns the recorded messages that follow a given sequence number, and keeps recording enabled.</summary>
    public TracedMessages Read(long after)
    {
        lock (_gate)
        {
            _wantedAt = time.GetTimestamp();
            if (!_isWanted)
            {
                _events.Clear();
                _missed = 0;
                _isWanted = true;
            }

            // A number above the last one comes from an earlier start of this server.
            var known = after < 0 ? _last : after > _last ? 0 : after;
            return new TracedMessages([.. _events.Skip((int)Math.Max(0, _events.Count - (_last - known)))], _last, _missed);
        }
    }

    /// <returns>The time in microseconds; null if the message is not recorded.</returns>
    private long? Take(bool isRoutine)
    {
        var now = (time.GetUtcNow().UtcTicks - DateTimeOffset.UnixEpoch.UtcTicks) / TimeSpan.TicksPerMicrosecond;
        lock (_gate)
        {
            if (time.GetElapsedTime(_wantedAt) > _maxPause)
            {
                _isWanted = false;
                return null;
            }

            if (now / Window != _window)
            {
                (_window, _inWindow, _routineInWindow) = (now / Window, 0, 0);
            }

            if (isRoutine ? _routineInWindow++ < MaxRoutineInWindow : _inWindow++ < MaxInWindow)
            {
                return now;
            }

            _missed++;
            return null;
        }
    }

    private void Add(ProtocolEvent item)
    {
        lock (_gate)
        {
            _events.Enqueue(item);
            _last++;
            if (_events.Count > MaxEvents)
            {
                _events.Dequeue();
            }
        }
    }
}
