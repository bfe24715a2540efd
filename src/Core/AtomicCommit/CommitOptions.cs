namespace GrainKeeper.Core.AtomicCommit;

/// <summary>The time limits of atomic commit, in milliseconds.</summary>
public sealed record CommitOptions
{
    private const int Hour = 3_600_000;

    /// <summary>The time for which a coordinator waits for all votes before it aborts. Default 10,000.</summary>
    public int VoteTimeout { get; init; } = 10_000;

    /// <summary>
    /// The time for which a resource may wait for locks before it votes No. 1 to <see cref="VoteTimeout"/>; default
    /// 5,000.
    /// </summary>
    public int LockWait { get; init; } = 5_000;

    /// <summary>The time after <see cref="LockWait"/> for which a participant waits for its resource's answer before it votes No. Default 5,000.</summary>
    public int ResourcePatience { get; init; } = 5_000;

    /// <summary>The first interval after which an unanswered message is sent again. It doubles each time. Default 500.</summary>
    public int ResendInterval { get; init; } = 500;

    /// <summary>The maximum of that interval. At least <see cref="ResendInterval"/>; default 30,000.</summary>
    public int MaxResendInterval { get; init; } = 30_000;

    /// <summary>How often a 2PC coordinator resends Rollback. After that, participants must inquire. Default 5.</summary>
    public int RollbackResends { get; init; } = 5;

    /// <summary>
    /// The first interval after which a participant in doubt asks for the decision. It doubles each time, up to <see cref="MaxResendInterval"/>. With
    /// Paxos Commit the question may start a recovery. Default 2,000.
    /// </summary>
    public int InquiryInterval { get; init; } = 2_000;

    /// <summary>
    /// The time for which a finished transaction is remembered, so that late messages and repeated submissions find it. It must exceed the lifetime
    /// of any message. A caller may ask for an outcome for half of this time. Default 3,600,000.
    /// </summary>
    public int Retention { get; init; } = 3_600_000;

    /// <summary>
    /// 3PC only: the maximum time for a message, a forced write and the answer, between any two live servers. If this limit does not hold,
    /// participants of 3PC may decide differently. Default 2,000.
    /// </summary>
    public int RoundTrip { get; init; } = 2_000;

    /// <summary>Paxos Commit: the time for which an acceptor waits for the votes of other participants, so that it writes and answers only once. Default 10.</summary>
    public int BundleWait { get; init; } = 10;

    /// <summary>Paxos Commit: the time after which an acceptor with an unfinished transaction asks its leader to finish it. Default 60,000.</summary>
    public int AcceptorPatience { get; init; } = 60_000;

    /// <summary>3PC: the time for which a participant that has voted waits for PreCommit or Rollback.</summary>
    public int PreCommitWait => VoteTimeout + (2 * RoundTrip);

    /// <summary>3PC: the time for which a participant that has acknowledged PreCommit waits for DoCommit.</summary>
    public int DoCommitWait => 3 * RoundTrip;

    /// <summary>3PC: the time for which a participant waits for a substitute coordinator.</summary>
    public int SubstituteWait => 6 * RoundTrip;

    /// <summary>
    /// Paxos Commit: whether this server's acceptor may have lost records of a transaction, according to its
    /// <c>AcceptorHorizon</c>. The host sets it; null means that the log is complete.
    /// </summary>
    public Func<TransactionId, bool>? MayHaveLostVotes { get; init; }

    /// <summary>The range of each option. In addition, <see cref="Validate"/> checks their order.</summary>
    internal static OptionRanges<CommitOptions> Ranges { get; } = new(
        (nameof(VoteTimeout), o => o.VoteTimeout, 10, Hour),
        (nameof(LockWait), o => o.LockWait, 1, Hour),
        (nameof(ResourcePatience), o => o.ResourcePatience, 1, Hour),
        (nameof(ResendInterval), o => o.ResendInterval, 5, Hour),
        (nameof(MaxResendInterval), o => o.MaxResendInterval, 5, Hour),
        (nameof(RollbackResends), o => o.RollbackResends, 0, 1_000),
        (nameof(InquiryInterval), o => o.InquiryInterval, 5, Hour),
        (nameof(Retention), o => o.Retention, 101, 24 * Hour),
        (nameof(RoundTrip), o => o.RoundTrip, 5, 600_000),
        (nameof(BundleWait), o => o.BundleWait, 0, 10_000),
        (nameof(AcceptorPatience), o => o.AcceptorPatience, 100, Hour));

    /// <summary>Checks the range of every option.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A value is out of range. The message contains the option, the value and the range.</exception>
    public void Validate()
    {
        Ranges.Check(this);
        OptionRanges<CommitOptions>.Check(nameof(LockWait), LockWait, 1, VoteTimeout);
        OptionRanges<CommitOptions>.Check(nameof(MaxResendInterval), MaxResendInterval, ResendInterval, Hour);
    }

    /// <summary>
    /// The pause in ms before a message is sent again. It starts at <paramref name="first"/> and doubles with each
    /// repetition, up to <see cref="MaxResendInterval"/>.
    /// </summary>
    internal int Pause(int first, int repetitions) => (int)Math.Min((long)first << Math.Min(repetitions, 20), Math.Max(first, MaxResendInterval));
}
