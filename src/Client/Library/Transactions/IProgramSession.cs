using GrainKeeper.Client.Scheduling;
using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The session, clock and process that transactions over a program's own connections use. The simulator replaces them,
/// so that it runs the library's coordinator in virtual time.
/// </summary>
internal interface IProgramSession : IAsyncDisposable
{
    /// <summary>The session's operations.</summary>
    IGrainKeeperClient Client { get; }

    /// <summary>The records of transactions.</summary>
    EnlistedTransactionStore EnlistedTransactions { get; }

    /// <summary>Retries failed changes of the records.</summary>
    EnlistedTransactionCleaner TransactionCleaner { get; }

    /// <summary>Groups the writes of concurrent transactions; null if each write is sent at once.</summary>
    RecordWriteGroups? WriteGroups => null;

    /// <summary>The name of the session's tree.</summary>
    string Tree { get; }

    /// <summary>The logger, or null.</summary>
    ILogger? Logger { get; }

    /// <summary>The clock.</summary>
    TimeProvider Time { get; }

    /// <summary>Whether the session has expired or was closed.</summary>
    bool IsSessionEnded { get; }

    /// <summary>Opens another session with the same options and identities.</summary>
    Task<IProgramSession> ReopenAsync(CancellationToken cancellationToken);

    /// <summary>Adds the program's name, host and process to a record.</summary>
    EnlistedTransactionRecord Describe(EnlistedTransactionRecord record) => record with
    {
        Program = AppDomain.CurrentDomain.FriendlyName,
        Host = Environment.MachineName,
        Process = Environment.ProcessId,
    };

    /// <summary>Cancels a source after a time.</summary>
    void CancelAfter(CancellationTokenSource source, TimeSpan delay) => ProgramContext.CancelAfter(source, delay);

    /// <summary>Waits before a retry.</summary>
    Task PauseAsync(TimeSpan delay, CancellationToken cancellationToken) =>
        Task.Delay(delay, ProgramContext.Time, cancellationToken);

    /// <summary>Waits by <see cref="Time"/>.</summary>
    Task DelayAsync(TimeSpan delay) => Task.Delay(delay, Time);

    /// <summary>Starts work in the background.</summary>
    void Run(Func<Task> work);
}
