using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Writes the records of one incarnation, and reports for each exactly once whether it is durable. All writes with a
/// timeout have the same one, so they share a timer. Used only in the host's executor.
/// </summary>
/// <param name="host">The host.</param>
/// <param name="log">The log.</param>
/// <param name="incarnation">The number of the incarnation.</param>
internal sealed class RecordWrites(TransactionHost host, ITransactionRecordLog log, long incarnation)
{
    private readonly Queue<(Write Write, long Until)> _timed = new();
    private bool _isWatching;

    /// <inheritdoc cref="IRoleEnvironment.Write"/>
    public void Start(KeyedTransactionRecord entry, int timeout, Action<bool> done)
    {
        Task<bool> writing;
        try
        {
            writing = log.WriteAsync(incarnation, entry);
        }
        catch (Exception e)
        {
            writing = Task.FromException<bool>(e);
        }

        var write = new Write(entry, done, host.Context.Logger);
        host.ContinueWith(writing, write.End);
        if (timeout != IRoleEnvironment.NoTimeout)
        {
            while (_timed.TryPeek(out var oldest) && oldest.Write.HasEnded)
            {
                _timed.Dequeue();
            }

            _timed.Enqueue((write, Environment.TickCount64 + timeout));
            if (!_isWatching)
            {
                _isWatching = true;
                host.Observe(WatchAsync());
            }
        }
    }

    private async Task WatchAsync()
    {
        const ConfigureAwaitOptions AfterStep = ConfigureAwaitOptions.ForceYielding
            | ConfigureAwaitOptions.ContinueOnCapturedContext | ConfigureAwaitOptions.SuppressThrowing;
        await Task.CompletedTask.ConfigureAwait(AfterStep);
        while (_timed.TryPeek(out var oldest) && !host.Stopping.IsCancellationRequested)
        {
            if (!oldest.Write.HasEnded && oldest.Until - Environment.TickCount64 is > 0 and var left)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(left), host.Stopping).ConfigureAwait(AfterStep);
            }
            else
            {
                _timed.Dequeue().Write.Fail("it has not answered within transactions.logPatience");
            }
        }

        _isWatching = false;
    }

    private sealed class Write(KeyedTransactionRecord entry, Action<bool> done, ILogger logger)
    {
        // Null after the end, because the queue must not keep the operations of a record.
        private (KeyedTransactionRecord Entry, Action<bool> Done)? _pending = (entry, done);

        public bool HasEnded => _pending is null;

        public void End(Task<bool> writing)
        {
            if (writing.IsCompletedSuccessfully)
            {
                Report(writing.Result);
            }
            else
            {
                Fail(writing.Exception?.InnerException?.Message ?? "the write was cancelled");
            }
        }

        /// <summary>Reports that the state of the log is unknown.</summary>
        public void Fail(string problem)
        {
            if (_pending is var (failed, _))
            {
                logger.LogWarning(
                    "Transaction {Id}: the log does not confirm that '{Record}' is durable: {Problem}",
                    failed.Id,
                    failed.Record.Describe(),
                    problem);
                Report(isDurable: false);
            }
        }

        private void Report(bool isDurable)
        {
            var callback = _pending?.Done;
            _pending = null;
            callback?.Invoke(isDurable);
        }
    }
}
