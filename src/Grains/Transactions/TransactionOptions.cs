using GrainKeeper.Common.Transactions;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Transactions;

/// <summary>The limits of atomic commit on a server. Times are in milliseconds, sizes in bytes.</summary>
public sealed record TransactionOptions
{
    /// <summary>The timeouts of the protocols. The default of <see cref="CommitOptions.Retention"/> is 600,000 here.</summary>
    public CommitOptions Commit { get; init; } = new() { Retention = 600_000 };

    /// <summary>
    /// The maximum number of roles on a tree's leader or a server's acceptor, including finished ones that are still
    /// remembered; further transactions are rejected. Default 10,000,000. The server's memory may allow fewer.
    /// </summary>
    public int MaxParties { get; init; } = 10_000_000;

    /// <summary>The maximum time to make a record durable. After that the state of the log is unknown, and it is read again. Default 10,000.</summary>
    public int LogPatience { get; init; } = 10_000;

    /// <summary>The timeout of calls to another server or to a participant's grain; for a vote the lock wait is added. Default 2,000.</summary>
    public int CallTimeout { get; init; } = 2_000;

    /// <summary>The maximum size of messages queued for one server. Further messages are dropped, and the sender repeats those that it still needs. Default 64 MiB.</summary>
    public long MaxQueuedBytes { get; init; } = 64L * 1024 * 1024;

    /// <summary>The maximum number of lines in all timelines; those of the oldest transactions are deleted first. Default 500,000.</summary>
    public int MaxTimelineLines { get; init; } = 500_000;

    /// <summary>
    /// The allowed range of each option. <see cref="CallTimeout"/> must be below <see cref="TransactionSubmission.MaxWait"/>,
    /// so that a server's caller waits longer than the server waits for other servers.
    /// </summary>
    internal static OptionRanges<TransactionOptions> Ranges { get; } = new(
        (nameof(MaxParties), o => o.MaxParties, 16, 10_000_000),
        (nameof(LogPatience), o => o.LogPatience, 100, 600_000),
        (nameof(CallTimeout), o => o.CallTimeout, 50, TransactionSubmission.MaxWait - 1),
        (nameof(MaxQueuedBytes), o => o.MaxQueuedBytes, 64L << 10, 4L << 30),
        (nameof(MaxTimelineLines), o => o.MaxTimelineLines, 0, 100_000_000));

    /// <summary>Validates all values.</summary>
    /// <exception cref="ArgumentOutOfRangeException">A value is invalid; the message names it and its range.</exception>
    public void Validate()
    {
        Commit.Validate();
        Ranges.Check(this);
        if (Commit.Retention <= CallTimeout * 2L)
        {
            throw new ArgumentOutOfRangeException(
                nameof(Commit), Commit.Retention, $"Retention must be more than twice CallTimeout ({CallTimeout}): longer than any message is in transit");
        }
    }
}
