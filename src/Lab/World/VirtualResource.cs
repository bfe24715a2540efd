using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Lab.World;

/// <summary>A participant's resource with one exclusive lock. It continues to run if the participant's process crashes.</summary>
internal class VirtualResource(EventLoop loop, SimRandom random)
{
    private const long RetryInterval = 5 * EventLoop.Millisecond;

    private readonly Dictionary<TransactionId, Action> _waiting = [];
    private int _incarnation;

    /// <summary>The transaction that holds the lock.</summary>
    public TransactionId? Holder { get; private set; }

    /// <summary>Executes a transaction, or waits for the lock.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="plan">The vote if it gets the lock. No and ReadOnly votes need no lock.</param>
    /// <param name="lockWait">The maximum wait for the lock, in milliseconds.</param>
    /// <param name="answer">Receives the vote.</param>
    public void Prepare(TransactionId id, TransactionVote plan, int lockWait, Action<TransactionVote> answer)
    {
        var deadline = loop.Now + (lockWait * EventLoop.Millisecond);
        var (incarnation, waits, stopped) = (_incarnation, false, false);
        _waiting[id] = () => stopped = true;
        if (TimeToPrepare() is { } time)
        {
            loop.After(time, Try);
        }

        void Try()
        {
            if (stopped || incarnation != _incarnation)
            {
                return;
            }

            if (plan.Kind == VoteKind.No)
            {
                Answer(plan);
            }
            else if (Holder is null || Holder == id)
            {
                Holder = plan.Kind == VoteKind.Yes ? id : Holder;
                Executed(id);
                Answer(plan);
            }
            else if (loop.Now >= deadline)
            {
                Answer(TransactionVote.Conflict($"locked by {NameOf(Holder.Value)}"));
            }
            else
            {
                if (!waits)
                {
                    Waits(id);
                    waits = true;
                }

                loop.After(RetryInterval, Try);
            }
        }

        void Answer(TransactionVote vote)
        {
            _waiting.Remove(id);
            answer(vote);
        }
    }

    /// <summary>Applies or undoes a transaction, and releases the lock.</summary>
    public void Finish(TransactionId id, bool apply, Action answer)
    {
        Stop(id);
        var incarnation = _incarnation;
        loop.After(TimeToFinish(), () =>
        {
            if (incarnation == _incarnation)
            {
                var freed = Holder == id;
                Holder = freed ? null : Holder;
                Finished(id, apply, freed);
                answer();
            }
        });
    }

    /// <summary>Releases the locks of a transaction that was never prepared.</summary>
    public void Release(TransactionId id)
    {
        Stop(id);
        Holder = Holder == id ? null : Holder;
    }

    /// <summary>Drops the answers to all earlier calls. Only the given transaction, which is known to be prepared, keeps the lock; null releases it.</summary>
    public void Restart(TransactionId? prepared)
    {
        _incarnation++;
        _waiting.Clear();
        Holder = prepared;
    }

    /// <summary>The duration of executing a transaction; null if the resource never answers.</summary>
    protected virtual long? TimeToPrepare() => random.Between(500, 2_000);

    /// <summary>The duration of applying or undoing.</summary>
    protected virtual long TimeToFinish() => random.Between(500, 2_000);

    /// <summary>Returns a transaction's name.</summary>
    protected virtual string NameOf(TransactionId id) => id.ToString();

    /// <summary>Called when a transaction was executed, under its lock if it needs one.</summary>
    protected virtual void Executed(TransactionId id)
    {
    }

    /// <summary>Called when a transaction starts to wait for the lock.</summary>
    protected virtual void Waits(TransactionId id)
    {
    }

    /// <summary>Called when a transaction was applied or undone.</summary>
    protected virtual void Finished(TransactionId id, bool apply, bool freed)
    {
    }

    private void Stop(TransactionId id)
    {
        if (_waiting.Remove(id, out var stop))
        {
            stop();
        }
    }
}
