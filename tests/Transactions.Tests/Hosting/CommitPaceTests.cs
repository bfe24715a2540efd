using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the choices of a host that affect only the speed of transactions.</summary>
public sealed class CommitPaceTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Awaited_commit_is_marked_for_its_log_and_only_an_unawaited_end_may_wait(bool isAwaited)
    {
        await using var harness = new TransactionHostHarness();
        var payloads = new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
        {
            [new("account.a")] = "-1"u8.ToArray(),
            [new("account.b")] = "1"u8.ToArray(),
        };
        string[] awaited = isAwaited ? ["account.a"] : [];
        var request = new TransactionRequest(CommitProtocol.TwoPhase, payloads) { Awaited = awaited };
        var records = new ConcurrentQueue<KeyedTransactionRecord>();
        harness.LogOf("a").FaultOf = harness.LogOf("b").FaultOf = entry =>
        {
            records.Enqueue(entry);
            return LogFault.None;
        };

        Assert.Equal(TransactionStatus.Committed, (await harness.RunAsync(await harness.AllotAsync(), request)).Status);
        await Eventually.Is(() => !harness.LogOf("home").Appended.IsEmpty, "the end record");

        var marked = records.Where(entry => entry.IsAwaited).ToList();
        Assert.Equal(awaited, marked.Select(entry => entry.Role.Participant.Name));
        Assert.All(marked, entry => Assert.IsType<TransactionRecord.Decided>(entry.Record));
        Assert.Equal(!isAwaited, Assert.Single(harness.LogOf("home").Appended).MayWait);
    }
}
