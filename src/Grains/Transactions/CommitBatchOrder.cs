using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Restores the order of the batches of each sender, because Orleans reorders calls that arrive together. The protocols
/// allow any order. But a request that overtakes the commit of a lock's holder finds a conflict, and an early Withdraw
/// is ignored until it is repeated. Used only on the scheduler of the receiving grain.
/// </summary>
/// <param name="receive">Handles a batch.</param>
/// <param name="maxWait">The time in ms after which the previous batch counts as lost.</param>
internal sealed class CommitBatchOrder(Func<CommitBatch, PeerBatchOutcome> receive, int maxWait = 50)
{
    private readonly Dictionary<int, (long Incarnation, long Number)> _received = [];
    private readonly Dictionary<(int Sender, long Number), TaskCompletionSource> _awaited = [];

    /// <summary>Handles a batch after its predecessor. The caller must have verified its proof.</summary>
    public async Task<PeerBatchOutcome> ReceiveAsync(CommitBatch batch)
    {
        if (batch.After > LastOf(batch)
            && new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously) is var turn
            && _awaited.TryAdd((batch.Sender, batch.After), turn))
        {
            await turn.Task.WaitAsync(TimeSpan.FromMilliseconds(maxWait)).ConfigureAwait(
                ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
            _awaited.Remove((batch.Sender, batch.After));
        }

        _received[batch.Sender] = (batch.SenderIncarnation, Math.Max(LastOf(batch), batch.Number));
        _awaited.GetValueOrDefault((batch.Sender, batch.Number))?.TrySetResult();
        return receive(batch);
    }

    private long LastOf(CommitBatch batch) =>
        _received.GetValueOrDefault(batch.Sender) is var last && last.Incarnation == batch.SenderIncarnation
            ? last.Number
            : 0;
}
