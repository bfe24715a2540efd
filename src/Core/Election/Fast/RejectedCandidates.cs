using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election.Fast;

/// <summary>
/// The candidates whose votes this server does not adopt, because it or a quorum cannot reach them. Without this list a
/// server that reaches both sides of a partition would back the best candidate in every round, although it cannot win.
/// </summary>
/// <remarks>
/// A rejection may be wrong, so the list is cleared if it does not lead to a decision either. The times double with
/// each such failure, because the cause may be a round trip that is longer than they are.
/// <para>A learner also rejects an elected leader that does not answer. A rejection ends when an epoch is established,
/// when the candidate reconnects, or if it has not helped after twice the time that led to it.</para>
/// </remarks>
internal sealed class RejectedCandidates(ElectionOptions options)
{
    /// <summary>The resend intervals after which a vote that a quorum has not adopted is rejected.</summary>
    private const int Intervals = 3;
    private const int MaxDoublings = 5;
    private const int MaxStarts = 3;

    private readonly HashSet<ServerId> _rejected = [];
    private int _failures;
    private int _starts;

    public bool IsEmpty => _rejected.Count == 0;

    /// <summary>The time in ms after which an undecided round leads to <see cref="GiveUp"/>.</summary>
    public long TimeToGiveUp => 2 * Patience;

    private long Patience => ((long)Intervals * options.ResendMin) << Math.Min(_failures, MaxDoublings);

    /// <summary>
    /// The time in ms within which a looking quorum should adopt this server's vote. After <see cref="GiveUp"/>, the
    /// others get the time to give up too. Otherwise two servers could reject a candidate in turns forever.
    /// </summary>
    /// <param name="isOutvoted">Whether another server should reject its candidate first.</param>
    public long TimeToReject(bool isOutvoted) =>
        _failures > 0 && IsEmpty ? TimeToGiveUp + Patience : isOutvoted ? 3 * Patience / 2 : Patience;

    public bool Contains(ServerId candidate) => _rejected.Contains(candidate);

    public void Add(ServerId candidate) => _rejected.Add(candidate);

    public void Remove(ServerId candidate) => _rejected.Remove(candidate);

    /// <summary>
    /// Records that an elected leader has failed. If that repeats, the cause may be a rejected server that works and
    /// has more history, because a leader steps down when such a server joins.
    /// </summary>
    public void OnStart()
    {
        if (!IsEmpty && ++_starts > MaxStarts)
        {
            GiveUp();
        }
    }

    /// <summary>Clears the list after an epoch was established.</summary>
    public void Reset()
    {
        _rejected.Clear();
        (_failures, _starts) = (0, 0);
    }

    /// <summary>Clears the list after it has failed to end the election.</summary>
    public void GiveUp()
    {
        _rejected.Clear();
        (_failures, _starts) = (_failures + 1, 0);
    }
}
