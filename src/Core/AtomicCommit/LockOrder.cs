using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The coordinator's rule against deadlocks: a transaction that waits for a participant keeps no locks of participants
/// with later names. It first asks all at once, and only the last may wait. After a conflict, all but the first
/// withdraw their votes, and it asks one after another. That happens at most once, so no transaction starves.
/// </summary>
/// <remarks>
/// The acceptors of Paxos Commit keep a withdrawn vote. So the participant that has reported the conflict, which has
/// not voted, withholds its vote until all other votes are final.
/// <para>In the first step, a database tries for 20 ms, and a grain waits for a holder that is already decided. A
/// restarted participant keeps its vote, which may be final.</para>
/// <para>The coordinator asks in order from the start if it has at most three participants, and knows a conflict at a
/// grain of its own log or at a tree. In a pair it also does so if a tree other than the home tree could have to
/// withdraw, because the standby would take that vote for the final one. This costs a round trip for each further
/// participant, but no forced write.</para>
/// </remarks>
/// <param name="descriptor">The participants and the protocol.</param>
/// <param name="plan">How the transaction begins.</param>
internal sealed class LockOrder(TransactionDescriptor descriptor, LockPlan plan)
{
    private const int None = -1;

    private readonly int _last = descriptor.Participants.Count - 1;
    private int _current = plan == LockPlan.InOrder ? 0 : None;
    private int _withholding = None;
    private ulong _final;
    private bool _hasWithdrawn;

    /// <summary>The participant that is asked after it has waited for earlier ones, or null.</summary>
    public int? Delayed => _current > 0 && _current <= _last ? _current : null;

    /// <summary>Whether a record defers a vote, and is not the completion of that abort.</summary>
    public static bool IsDeferral(TransactionRecord record) =>
        record is TransactionRecord.Decided { IsDeferred: true, Descriptor: not null };

    /// <summary>Returns how a participant is asked; null before its turn.</summary>
    public LockTurn? TurnOf(int index) =>
        _current != None && index > _current ? null
        : index == _last && !_hasWithdrawn ? LockTurn.Last
        : _current == None ? LockTurn.Try
        : index == _withholding ? LockTurn.Withhold
        : LockTurn.InOrder;

    /// <summary>Whether a participant's Yes may be withdrawn, so that it does not count.</summary>
    /// <remarks>No role waits until the withheld vote is final, so no late Withdraw may reach its voter.</remarks>
    public bool MayWithdraw(int index) => _hasWithdrawn && index > 0 && index != _withholding && !IsFinal(index);

    /// <summary>Notes a conflict. Returns whether it is the first one, which changes all turns.</summary>
    public bool OnBusy(int index)
    {
        if (TurnOf(index) != LockTurn.Try)
        {
            return false;
        }

        (_current, _hasWithdrawn) = (0, true);
        _withholding = descriptor.Protocol == CommitProtocol.PaxosCommit ? index : None;
        return true;
    }

    /// <summary>Notes that a participant has its locks. Returns the one whose turn has changed, or null.</summary>
    public int? OnLocked(int index, bool isFinal)
    {
        _final |= isFinal ? 1UL << index : 0;
        if (index == _current)
        {
            // A read-only participant has left, and is not asked again.
            do
            {
                _current++;
            }
            while (_current <= _last && IsFinal(_current));
            if (_current <= _last)
            {
                return _current;
            }
        }

        if (_withholding == None || Enumerable.Range(0, _last + 1).Any(i => i != _withholding && !IsFinal(i)))
        {
            return null;
        }

        (var next, _withholding) = (_withholding, None);
        return next;
    }

    private bool IsFinal(int index) => ((_final >> index) & 1) != 0;
}

/// <summary>How a coordinator begins to ask for votes.</summary>
internal enum LockPlan
{
    /// <summary>All at once, and one after another after a conflict.</summary>
    Optimistic,

    /// <summary>One after another, so that no vote is withdrawn.</summary>
    InOrder,
}

/// <summary>How a participant gets its locks. The values are sent, and only rise within a transaction.</summary>
internal enum LockTurn
{
    /// <summary>The request names no turn. It waits, and reports neither its locks nor the cause of a No.</summary>
    Unordered = 0,

    /// <summary>It reports a conflict instead of waiting. Its vote may be withdrawn.</summary>
    Try = 1,

    /// <summary>It waits. Its vote may be withdrawn.</summary>
    Last = 2,

    /// <summary>It waits and reports its locks, but does not vote Yes yet.</summary>
    Withhold = 3,

    /// <summary>It waits and reports its locks. Its vote is final.</summary>
    InOrder = 4,
}

/// <summary>What a participant reports about its locks. The values are sent.</summary>
internal enum LockStatus
{
    /// <summary>Another transaction has them.</summary>
    Busy = 1,

    /// <summary>It has them, so the next participant may be asked.</summary>
    Locked = 2,

    /// <summary>Its Yes is durable, and will not be withdrawn.</summary>
    Final = 3,
}
