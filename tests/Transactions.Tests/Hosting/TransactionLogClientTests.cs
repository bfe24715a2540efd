using System.Threading.Channels;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class TransactionLogClientTests
{
    [Fact]
    public async Task New_leader_finishes_many_remembered_transactions_without_refusing_other_requests()
    {
        // xunit's context would start a thread for each of the thousands of continuations.
        SynchronizationContext.SetSynchronizationContext(null);
        var posted = Channel.CreateUnbounded<TransactionLogRequest>();
        var log = new TransactionLogClient("tree", posted.Writer.TryWrite, _ => true, NullLogger.Instance);
        var id = TransactionId.Parse("tree:1:1");
        var applied = Enumerable.Range(0, 4_200).Select(_ => log.ApplyAsync(id, 1, default)).ToArray();

        var written = log.WriteAsync(1, new KeyedTransactionRecord(id, TransactionRole.Coordinator, new TransactionRecord.End()));

        Assert.Equal((4_097, false), (posted.Reader.Count, written.IsCompleted));
        for (var i = 0; i <= applied.Length; i++)
        {
            log.HandleEvent(new TransactionLogEvent.RequestCompleted((await posted.Reader.ReadAsync()).Ticket, TransactionLogResult.Done, string.Empty));
        }

        await Task.WhenAll(applied);
        Assert.True(await written);
    }
}
