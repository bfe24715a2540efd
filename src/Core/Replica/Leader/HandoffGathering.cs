using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Lets new contenders for a busy lock share a round with its next release. It affects only the time at which
/// proposals are sent, never their order.
/// </summary>
/// <remarks>
/// A client that has released a lock often contends again at once. Its node reaches the leader just before the next
/// holder's release, for which all contenders wait. If the node began a round, each handoff would take two rounds. The
/// node itself is not urgent, because earlier contenders precede it. If no release follows, the nodes are used in
/// another way, or the lock is held for long. Then contenders wait ever more rarely.
/// </remarks>
internal sealed class HandoffGathering
{
    /// <summary>The maximum time in ms for which contenders wait.</summary>
    public const int MaxWait = 2;

    /// <summary>The maximum number of waits that are skipped after one without a release.</summary>
    public const int MaxSkipped = 1_024;

    private long? _released;
    private long? _awaited;
    private long _due;
    private int _contenders;
    private int _penalty;
    private int _skips;

    /// <summary>Returns the monotonic ms until which the next round waits; 0 if it does not.</summary>
    /// <param name="gathered">The number of proposals that wait for that round.</param>
    public long DueOf(int gathered) => _awaited is not null && gathered == _contenders ? _due : 0;

    /// <summary>Records what the last proposal does to a lock.</summary>
    /// <param name="step">Its effect.</param>
    /// <param name="gathered">The number of proposals that wait for the next round, including this one.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Add(LockStep step, int gathered, long now)
    {
        if (step.IsRelease)
        {
            _released = step.Lock;
            if (_awaited == step.Lock)
            {
                (_awaited, _penalty) = (null, 0);
            }
        }
        else if (_awaited == step.Lock)
        {
            _contenders++;
        }
        else if (gathered == 1 && _released == step.Lock)
        {
            _released = null;
            if (_skips > 0)
            {
                _skips--;
                return;
            }

            (_awaited, _contenders, _due) = (step.Lock, 1, now + MaxWait);
        }
    }

    /// <summary>Ends the wait, because a round begins.</summary>
    /// <param name="now">Monotonic ms.</param>
    public void BeginRound(long now)
    {
        if (_awaited is not null && now >= _due)
        {
            _skips = _penalty;
            _penalty = Math.Min((2 * _penalty) + 1, MaxSkipped);
        }

        _awaited = null;
    }
}
