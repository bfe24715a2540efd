using GrainKeeper.Core.Zab;

namespace GrainKeeper.Lab.World;

/// <summary>
/// A server's disk. Effects are written in order with group commit: one flush writes the queued effects and confirms the highest token. A crash loses exactly what was not flushed.
/// </summary>
internal class VirtualDisk(EventLoop loop, SimRandom random)
{
    private readonly DiskImageWriter _writer = new();
    private readonly List<ZabEffect> _queue = [];
    private readonly List<Action> _whenIdle = [];
    private int _flushing;
    private int _incarnation;
    private Action<long>? _persisted;

    /// <summary>The durable data.</summary>
    public DiskImage Image => _writer.Image;

    /// <summary>Whether the queue is empty.</summary>
    public bool Idle => _queue.Count == 0;

    /// <summary>
    /// Connects the disk to a new core, which is notified of the tokens of durable writes. Discards an incomplete snapshot that an earlier core has received.
    /// </summary>
    public void Open(Action<long> persisted)
    {
        _writer.Forget();
        _persisted = persisted;
    }

    /// <summary>Queues a disk effect.</summary>
    public void Submit(ZabEffect effect)
    {
        _queue.Add(effect);
        StartFlush();
    }

    /// <summary>Runs the action once all queued effects are durable.</summary>
    public void WhenIdle(Action action)
    {
        _whenIdle.Add(action);
        NotifyIdle();
    }

    /// <summary>Crashes the process or the machine.</summary>
    public void Crash()
    {
        _incarnation++;
        LeaveBehind(_queue);
        _queue.Clear();
        _writer.Forget();
        _whenIdle.Clear();
        _flushing = 0;
        _persisted = null;
        Changed();
    }

    /// <summary>Reads transactions for a learner; null if the log starts later.</summary>
    public IReadOnlyList<Txn>? Read(ZabEffect.ReadLog read) => Image.Read(read.After, read.UpTo, read.MaxBytes);

    /// <summary>The current duration of a small write or read.</summary>
    public virtual long Latency() => random.Between(500, 2_000);

    /// <summary>The number of queued effects that the next flush writes.</summary>
    protected virtual int Take(int queued) => queued;

    /// <summary>Whether a flush succeeds.</summary>
    protected virtual bool Succeeds() => true;

    /// <summary>Called in a crash with the unflushed effects. A subclass can make some of them durable; by default all are lost.</summary>
    protected virtual void LeaveBehind(IReadOnlyList<ZabEffect> queue)
    {
    }

    /// <summary>Called when the durable data may have changed.</summary>
    protected virtual void Changed()
    {
    }

    /// <summary>Executes an effect.</summary>
    /// <returns>The token to confirm, or null.</returns>
    protected long? Write(ZabEffect effect) => _writer.Write(effect);

    private void StartFlush()
    {
        if (_flushing > 0 || _queue.Count == 0)
        {
            return;
        }

        _flushing = Take(_queue.Count);
        var incarnation = _incarnation;
        loop.After(Latency(), () =>
        {
            if (incarnation == _incarnation && Succeeds())
            {
                Flush();
            }
        });
    }

    private void Flush()
    {
        long? token = null;
        for (var i = 0; i < _flushing; i++)
        {
            token = Write(_queue[i]) ?? token;
        }

        _queue.RemoveRange(0, _flushing);
        _flushing = 0;
        Changed();
        if (token is { } durable)
        {
            _persisted?.Invoke(durable);
        }

        StartFlush();
        NotifyIdle();
    }

    private void NotifyIdle()
    {
        if (Idle && _whenIdle.Count > 0)
        {
            Action[] waiting = [.. _whenIdle];
            _whenIdle.Clear();
            Array.ForEach(waiting, w => w());
        }
    }
}
