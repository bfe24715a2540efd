namespace GrainKeeper.Core.Election;

/// <summary>The times and the secret of an election. All times are in milliseconds.</summary>
public sealed record ElectionOptions
{
    /// <summary>The minimum length of the secret for electionAlg 2, in bytes.</summary>
    public const int MinSecretLength = 16;

    /// <summary>
    /// The time for which a server waits for a better vote after a quorum has backed its own. 0 to <see cref="ResendMin"/>; default 50. ZooKeeper
    /// waits 200. It affects only the probability of a second round, never safety, which ZAB provides.
    /// </summary>
    public int FinalizeWait { get; init; } = 50;

    /// <summary>The first interval after which an unanswered vote is sent again. It doubles each time. Default 200.</summary>
    public int ResendMin { get; init; } = 200;

    /// <summary>The maximum of that interval. <see cref="ResendMin"/> to 3,600,000; default 60,000.</summary>
    public int ResendMax { get; init; } = 60_000;

    /// <summary>electionAlg 0: the time for which a poll waits for answers before it counts the votes. Late answers extend it. Default 200.</summary>
    public int PollTimeout { get; init; } = 200;

    /// <summary>electionAlg 0: the pause between an undecided count and the next poll. It doubles while the vote stays the same. Default 100.</summary>
    public int PollInterval { get; init; } = 100;

    /// <summary>electionAlg 0: the maximum of that pause. <see cref="PollInterval"/> to 60,000; default 1,000.</summary>
    public int PollIntervalMax { get; init; } = 1_000;

    /// <summary>electionAlg 2: the ensemble's secret, at least <see cref="MinSecretLength"/> bytes. Never logged.</summary>
    public ReadOnlyMemory<byte> Secret { get; init; }

    /// <summary>The range of each option. In addition, <see cref="Validate"/> checks their order.</summary>
    internal static OptionRanges<ElectionOptions> Ranges { get; } = new(
        (nameof(ResendMin), o => o.ResendMin, 1, 60_000),
        (nameof(ResendMax), o => o.ResendMax, 1, 3_600_000),
        (nameof(FinalizeWait), o => o.FinalizeWait, 0, 60_000),
        (nameof(PollTimeout), o => o.PollTimeout, 1, 60_000),
        (nameof(PollInterval), o => o.PollInterval, 1, 60_000),
        (nameof(PollIntervalMax), o => o.PollIntervalMax, 1, 60_000));

    /// <summary>Checks the ranges.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A value is out of range. The message contains the option, the value and the range.</exception>
    public void Validate()
    {
        Ranges.Check(this);
        OptionRanges<ElectionOptions>.Check(nameof(ResendMax), ResendMax, ResendMin, 3_600_000);
        OptionRanges<ElectionOptions>.Check(nameof(FinalizeWait), FinalizeWait, 0, ResendMin);
        OptionRanges<ElectionOptions>.Check(nameof(PollIntervalMax), PollIntervalMax, PollInterval, 60_000);
    }

    /// <summary>Formats the options without the secret, which must not reach a log.</summary>
    public override string ToString() =>
        $"ElectionOptions {{ FinalizeWait = {FinalizeWait}, ResendMin = {ResendMin}, ResendMax = {ResendMax}, "
        + $"PollTimeout = {PollTimeout}, PollInterval = {PollInterval}, PollIntervalMax = {PollIntervalMax}, Secret = {Secret.Length} bytes }}";
}
