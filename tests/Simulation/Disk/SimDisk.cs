using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Disk;

/// <summary>
/// A disk with faults. A crash keeps a prefix of the unconfirmed effects, and a part of the next one: the start of an append, or some of a truncation's deletions. A disk that fails (full, or
/// broken) stops its server at the next flush, with the same result.
/// </summary>
internal sealed class SimDisk(EventLoop loop, SimRandom random, SimulationProfile profile) : VirtualDisk(loop, random)
{
    private const long longestFlush = 3 * EventLoop.Second;

    private readonly SimRandom _random = random;
    private Action? _changed;
    private Action? _failed;

    /// <summary>The factor by which it is slower than usual.</summary>
    public int Slowness { get; set; } = 1;

    /// <summary>Whether flushes fail, because the disk is full or broken.</summary>
    public bool Fails { get; set; }

    /// <summary>Whether flushes never return. Only a crash ends a flush that has begun to hang.</summary>
    public bool Hangs { get; set; }

    /// <summary>The number of partly written appends and truncations.</summary>
    public int Torn { get; private set; }

    /// <summary>Registers the callbacks of a started process for changes of the data and for failed flushes.</summary>
    public void Attach(Action changed, Action failed) => (_changed, _failed) = (changed, failed);

    /// <summary>Damages the disk of a process that is down.</summary>
    public void Damage()
    {
        Image.Lose();
        Changed();
    }

    /// <summary>Replaces the disk of a process that is down by an empty one.</summary>
    public void Replace()
    {
        Image.Replace();
        Changed();
    }

    /// <inheritdoc/>
    public override long Latency() => _random.Chance(profile.SlowFlush)
        ? _random.Between(profile.MinFlush, 1_500 * EventLoop.Millisecond)
        : Math.Min(Slowness * _random.Between(profile.MinFlush, profile.MaxFlush), longestFlush);

    /// <inheritdoc/>
    protected override int Take(int queued) => _random.Chance(0.8) ? queued : _random.Between(1, queued);

    /// <inheritdoc/>
    protected override bool Succeeds()
    {
        if (Fails)
        {
            _failed?.Invoke();
        }

        return !Fails && !Hangs;
    }

    /// <inheritdoc/>
    protected override void Changed() => _changed?.Invoke();

    /// <inheritdoc/>
    protected override void LeaveBehind(IReadOnlyList<ZabEffect> queue)
    {
        var survive = _random.Below(3) switch
        {
            0 => 0,
            1 => queue.Count,
            _ => _random.Between(0, queue.Count),
        };
        for (var i = 0; i < survive; i++)
        {
            Write(queue[i]);
        }

        if (survive < queue.Count)
        {
            Tear(queue[survive]);
        }
    }

    private void Tear(ZabEffect effect)
    {
        if (effect is ZabEffect.Append append)
        {
            var kept = _random.Between(0, append.Txns.Count);
            Torn += kept < append.Txns.Count ? 1 : 0;
            for (var i = 0; i < kept; i++)
            {
                Image.Append(append.Txns[i]);
            }
        }
        else if (effect is ZabEffect.TruncateLog truncate)
        {
            Torn++;
            Image.TruncatePartly(truncate.KeepUpTo, _random.Between(0, 20));
        }
    }
}
