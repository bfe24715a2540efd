using System.Reflection;
using System.Threading.Channels;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class CommitLinkTests
{
    private const int Never = 600_000;
    private static readonly TransactionRole Sender = TransactionRole.Of(new ParticipantId("tree.a"));
    private readonly Channel<Call> _calls = Channel.CreateUnbounded<Call>();
    private readonly Channel<bool> _answered = Channel.CreateUnbounded<bool>();
    private long _time = 1;
    private long _batches;

    [Fact]
    public async Task Small_batches_need_no_answer_for_a_while_and_name_the_one_way_call_before_them()
    {
        var link = await ConnectAsync(PeerBatchOutcome.AcceptsPosts);
        Assert.Equal((true, 2, 0), await SendAsync());
        Assert.Equal((true, 3, 2), await SendAsync());
        _time += CommitLink.PostTime;
        Assert.Equal((false, 4, 3), await SendAsync());

        async Task<(bool IsPost, long Number, long After)> SendAsync()
        {
            link.Send(Ack(1));
            var call = await NextAsync();
            return (call.IsPost, call.Batch.Number, call.Batch.After);
        }
    }

    [Theory]
    [InlineData(PeerBatchOutcome.Accepted)]
    [InlineData(PeerBatchOutcome.NotReady)]
    internal async Task Earlier_or_busy_server_gets_no_one_way_call(PeerBatchOutcome outcome)
    {
        var link = await ConnectAsync(outcome);
        link.Send(Ack(1));
        Assert.False((await NextAsync()).IsPost);
    }

    [Fact]
    public async Task Messages_behind_a_call_form_one_batch_that_keeps_their_hints_and_is_answered_if_it_is_large()
    {
        var link = Create();
        link.Send(Ack(1));
        var first = await NextAsync();
        TransactionDelivery[] later =
            [.. Enumerable.Range(1, CommitLink.MaxPostCount + 1).Select(i => Ack(i) with { IsAwaited = i % 3 == 0 })];
        Array.ForEach(later, link.Send);
        first.Answer.SetResult(PeerBatchOutcome.AcceptsPosts);

        var second = await NextAsync();
        Assert.False(second.IsPost);
        Assert.Equal(later, CommitBatchCodec.Read(second.Batch));
    }

    private static TransactionDelivery Ack(long number) => new(
        CommitProtocol.TwoPhase,
        new(new("root", 1, number), Sender, TransactionRole.Coordinator, new TransactionMessage.Ack()));

    private Task<Call> NextAsync() => _calls.Reader.ReadAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(30));

    /// <summary>Returns a link whose first batch has got an answer.</summary>
    private async Task<CommitLink> ConnectAsync(PeerBatchOutcome outcome)
    {
        var link = Create();
        link.Send(Ack(1));
        (await NextAsync()).Answer.SetResult(outcome);
        await _answered.Reader.ReadAsync();
        return link;
    }

    private CommitLink Create()
    {
        var grain = Stub.Of<ITransactionGrain>((method, arguments) =>
        {
            var call = new Call(method == nameof(ITransactionGrain.PostCommitBatch), (CommitBatch)arguments[0]!, new());
            _calls.Writer.TryWrite(call);
            return call.IsPost ? Task.CompletedTask : call.Answer.Task;
        });
        var liveness = Stub.Of<IPeerLiveness>((method, _) =>
            method == nameof(IPeerLiveness.ReportCall) ? _answered.Writer.TryWrite(true) : CancellationToken.None);
        var memory = new TransactionMemory(1 << 30).Open();
        var options = new TransactionOptions { CallTimeout = Never };
        return new CommitLink(
            new ServerId(2),
            grain,
            "a host",
            (count, payload) => new(1, 1, count, payload, []) { Number = ++_batches },
            new(new(1), options, liveness, memory, NullLogger.Instance) { Time = () => _time });
    }

    private sealed record Call(bool IsPost, CommitBatch Batch, TaskCompletionSource<PeerBatchOutcome> Answer);

    /// <summary>Implements an interface by a function of a method's name and arguments.</summary>
    public class Stub : DispatchProxy
    {
        private Func<string, object?[], object?> _invoke = null!;

        internal static T Of<T>(Func<string, object?[], object?> invoke)
        {
            var stub = Create<T, Stub>();
            ((Stub)(object)stub!)._invoke = invoke;
            return stub;
        }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            _invoke(targetMethod!.Name, args!);
    }
}
