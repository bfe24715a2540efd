using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>One process of a program, with one session. It gives the library's code virtual time.</summary>
internal sealed class ProgramProcess : IProgramSession
{
    private readonly EventLoop _loop;
    private readonly SimRandom _random;
    private readonly LibrarySession _session;
    private readonly LibrarySession? _spare;
    private readonly int _generation;

    /// <summary>Starts a process.</summary>
    /// <param name="loop">Virtual time.</param>
    /// <param name="random">Random numbers.</param>
    /// <param name="session">Its session.</param>
    /// <param name="spare">Serves as its further sessions; null if this is one, which then never ends.</param>
    public ProgramProcess(EventLoop loop, SimRandom random, LibrarySession session, LibrarySession? spare)
    {
        (_loop, _random, _session, _spare, _generation) = (loop, random, session, spare, session.Generation);
        Client = spare is null ? session.Client : session.CreateClient(_generation);
        Time = new VirtualTimeProvider(loop);
        TransactionCleaner = new EnlistedTransactionCleaner(this);
        EnlistedTransactions = new EnlistedTransactionStore(Client, TransactionCleaner) { FillRandom = Fill };
    }

    public IGrainKeeperClient Client { get; }

    public EnlistedTransactionStore EnlistedTransactions { get; }

    public EnlistedTransactionCleaner TransactionCleaner { get; }

    public string Tree => "tree";

    public ILogger? Logger => null;

    public TimeProvider Time { get; }

    public bool IsSessionEnded => _spare is not null && _session.Generation != _generation;

    /// <summary>Completes when the process dies. Its timers and databases then never answer.</summary>
    public TaskCompletionSource Death { get; } = new();

    public Task<IProgramSession> ReopenAsync(CancellationToken cancellationToken) => Death.Task.IsCompleted
        ? new TaskCompletionSource<IProgramSession>().Task
        : Task.FromResult<IProgramSession>(new ProgramProcess(_loop, _random, _spare!, null));

    public EnlistedTransactionRecord Describe(EnlistedTransactionRecord record) => record;

    public void CancelAfter(CancellationTokenSource source, TimeSpan delay) => After(delay, () =>
    {
        try
        {
            source.Cancel();
        }
        catch (ObjectDisposedException)
        {
            // The operation has ended in time.
        }
    });

    public Task PauseAsync(TimeSpan delay, CancellationToken cancellationToken)
    {
        var passed = new TaskCompletionSource();
        After(delay, () => _ = cancellationToken.IsCancellationRequested
            ? passed.TrySetCanceled(cancellationToken)
            : passed.TrySetResult());
        return passed.Task;
    }

    public Task DelayAsync(TimeSpan delay) => PauseAsync(delay, CancellationToken.None);

    public void Run(Func<Task> work) => After(TimeSpan.Zero, () => work());

    /// <summary>Ends the process without a message.</summary>
    public void Die()
    {
        if (!IsSessionEnded)
        {
            _session.Abandon();
        }

        Death.SetResult();
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private void Fill(Span<byte> bytes)
    {
        foreach (ref var value in bytes)
        {
            value = (byte)_random.Below(256);
        }
    }

    private void After(TimeSpan delay, Action action) => _loop.After((long)delay.TotalMicroseconds, () =>
    {
        if (!Death.Task.IsCompleted)
        {
            action();
        }
    });
}

/// <summary>Timestamps in virtual time.</summary>
internal sealed class VirtualTimeProvider(EventLoop loop) : TimeProvider
{
    public override long TimestampFrequency => EventLoop.Second;

    public override long GetTimestamp() => loop.Now;
}
