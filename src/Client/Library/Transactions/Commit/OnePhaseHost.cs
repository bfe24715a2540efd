using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>Hosts the <see cref="OnePhaseCommit"/> of a work. It sends no request to the servers.</summary>
/// <param name="commit">The transaction, which has no record. Its own core only rolls back.</param>
/// <param name="resource">Its only participant.</param>
internal sealed class OnePhaseHost(ProgramCommitHost commit, IOnePhaseResource resource)
{
    private const int MinPause = 10, MaxPause = 1_000;
    private readonly OnePhaseCommit _core = new();
    private Task<TransactionOutcome>? _committing;
    private object? _starting;
    private TransactionNo? _failure;

    /// <summary>Null while the outcome is unknown.</summary>
    public bool? HasCommitted => _core.State switch
    {
        OnePhaseState.Committed => true,
        OnePhaseState.Aborted => false,
        _ => null,
    };

    /// <summary>The exception of the check or of the commit, or null.</summary>
    public Exception? Cause { get; private set; }

    /// <summary>The outcome. It follows the rollback, unless it is a commit.</summary>
    public Task<TransactionOutcome> Committing =>
        LazyInitializer.EnsureInitialized(ref _committing, ref _starting, RunAsync);

    private string Limit => $"{commit.Timeout.TotalSeconds:0.###} s (TransactionSettings.Timeout)";

    private async Task<TransactionOutcome> RunAsync()
    {
        AmbientWork.Leave();
        commit.Record.Trace?.Enter("Commit");
        using (var limit = new CancellationTokenSource())
        {
            ProgramContext.CancelAfter(limit, commit.Timeout);
            while (_core.State is OnePhaseState.Checking or OnePhaseState.Committing)
            {
                _core.Step(await SendAsync(limit.Token).OnPool());
            }
        }

        var doubt = _core.State == OnePhaseState.Asking ? await AskAsync().OnPool() : null;
        TransactionOutcome outcome = HasCommitted switch
        {
            true => new TransactionOutcome.Committed(commit.Id),
            false => new TransactionOutcome.Aborted(commit.Id, [_failure!], $"{resource.Name}: {_failure!.Reason}"),
            null => new TransactionOutcome.InDoubt(
                commit.Id,
                $"{resource.Name}: {_failure?.Reason ?? "the synchronous standby has not confirmed the commit"}{doubt}"
                    + ": do not repeat the work before its data show that it has aborted"),
        };
        commit.Record.Trace?.End(commit.Id, commit.Count, outcome.GetType().Name);
        await (HasCommitted == true ? default : commit.DisposeAsync()).OnPool();
        return outcome;
    }

    private async Task<OnePhaseInput> SendAsync(CancellationToken token)
    {
        try
        {
            return _core.State == OnePhaseState.Checking
                ? new OnePhaseInput.Checked(await resource.CheckAsync(token).OnPool())
                : new OnePhaseInput.Committed(await resource.CommitAloneAsync(token).OnPool());
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            (_failure, Cause) = e is OperationCanceledException
                ? (new TransactionNo(resource.Name, $"the commit was not answered within {Limit}"), null)
                : commit.Participants.Explain(resource, e);
            return resource.IsRefusal(e) ? new OnePhaseInput.Refused() : new OnePhaseInput.Failed();
        }
    }

    /// <summary>Asks until the core has an outcome. Returns the explanation for a doubt.</summary>
    private async Task<string> AskAsync()
    {
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, commit.Timeout);
        var problem = "it has not answered";
        for (var pause = MinPause; _core.State is OnePhaseState.Asking or OnePhaseState.Confirming;)
        {
            var asked = _core.State;
            if (limit.IsCancellationRequested)
            {
                _core.Step(new OnePhaseInput.TimedOut());
                return $", and the database has reported no outcome within {Limit} ({problem})";
            }

            _core.Step(await AskOnceAsync(confirms: asked == OnePhaseState.Confirming).OnPool());
            if (_core.State == asked)
            {
                await ProgramContext.DelayAsync(pause, limit.Token).EndedOnPool();
                pause = Math.Min(2 * pause, MaxPause);
            }
        }

        return ", and the database has since crashed, restarted or failed over, so its report proves nothing";

        async Task<OnePhaseInput> AskOnceAsync(bool confirms)
        {
            try
            {
                var report = await resource.AskAsync(confirms, limit.Token).OnPool();
                problem = confirms || report.Status == LocalStatus.Committed
                    ? "the synchronous standby has not confirmed the commit"
                    : "the transaction is still running";
                return report;
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                problem = e is OperationCanceledException ? problem : e.Message;
                return new OnePhaseInput.Failed();
            }
        }
    }
}
