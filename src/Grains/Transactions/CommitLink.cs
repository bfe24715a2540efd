using GrainKeeper.Common.Wire;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Sends messages to one grain of one server. The messages that are queued during a call form the next batch. A batch
/// that cannot be delivered is dropped, and the roles repeat the messages that they still need. Thread-safe.
/// </summary>
/// <remarks>
/// An answer costs as much as a small batch. So for a short time after the receiver has accepted one, small batches are
/// one-way calls. The receiver restores their order (<see cref="CommitBatchOrder"/>).
/// </remarks>
/// <param name="server">The receiver's server.</param>
/// <param name="grain">The receiver.</param>
/// <param name="name">Its description, for logs.</param>
/// <param name="wrap">Creates a signed batch from a number of messages and their payload.</param>
/// <param name="context">The other dependencies.</param>
internal sealed class CommitLink(
    ServerId server, ICommitGrain grain, string name, Func<int, byte[], CommitBatch> wrap, CommitLinkContext context)
{
    /// <summary>The time in ms after an answer for which no other is needed. It limits what is in transit.</summary>
    internal const int PostTime = 100;

    /// <summary>A link with more messages per batch is busy, and gains more by waiting for answers.</summary>
    internal const int MaxPostCount = 8;

    private const int MaxPostBytes = 16 * 1024;
    private const int BatchBytes = 2 * 1024 * 1024;
    private const int ProbeInterval = 500;
    private readonly Lock _gate = new();
    private readonly Queue<Batch> _waiting = new();
    private Batch _filling = new();
    private long _queued;
    private bool _running;
    private volatile bool _isFull;
    private long _nextProbe;
    private long _postsUntil;
    private long _lastPost;

    /// <summary>The receiver's last report. A full one gets few messages, so an empty batch asks again.</summary>
    public bool IsFull
    {
        get
        {
            if (_isFull && Environment.TickCount64 >= Volatile.Read(ref _nextProbe))
            {
                Volatile.Write(ref _nextProbe, Environment.TickCount64 + ProbeInterval);
                _ = Task.Run(() => DeliverAsync(wrap(0, []), mayPost: false));
            }

            return _isFull;
        }
    }

    /// <summary>Queues a message, or drops it when too much waits.</summary>
    public void Send(TransactionDelivery delivery)
    {
        lock (_gate)
        {
            if (_queued + _filling.Bytes.Length >= context.Options.MaxQueuedBytes)
            {
                return;
            }

            _filling.Add(delivery);
            context.Memory.Set(_queued + _filling.Bytes.Length);
            if (_filling.Bytes.Length >= BatchBytes || _filling.Count >= CommitBatch.MaxCount)
            {
                Seal();
            }

            if (_running)
            {
                return;
            }

            _running = true;
        }

        _ = Task.Run(RunAsync);
    }

    private void Seal()
    {
        if (_filling.Count > 0)
        {
            _waiting.Enqueue(_filling);
            _queued += _filling.Bytes.Length;
            _filling = new();
        }
    }

    private async Task RunAsync()
    {
        while (TakeNext() is { } next)
        {
            var batch = wrap(next.Count, next.Bytes.Written.ToArray()) with
            {
                Awaited = next.Awaited?.ToArray(),
                After = _lastPost,
            };
            await DeliverAsync(batch, mayPost: next.Count <= MaxPostCount && next.Bytes.Length <= MaxPostBytes);
        }
    }

    private Batch? TakeNext()
    {
        lock (_gate)
        {
            context.Memory.Set(_queued + _filling.Bytes.Length);
            if (_waiting.Count == 0)
            {
                Seal();
            }

            _running = _waiting.TryDequeue(out var batch);
            _queued -= batch?.Bytes.Length ?? 0;
            return batch;
        }
    }

    private async Task DeliverAsync(CommitBatch batch, bool mayPost)
    {
        var token = server == context.Self ? CancellationToken.None : context.Liveness.DownToken(server);
        if (token.IsCancellationRequested)
        {
            return;
        }

        Task<PeerBatchOutcome>? answer = null;
        try
        {
            if (mayPost && context.Time() < _postsUntil && grain is ITransactionGrain host)
            {
                host.PostCommitBatch(batch).Ignore();
                _lastPost = batch.Number;
                return;
            }

            (_postsUntil, _lastPost) = (0, 0);
            answer = grain.DeliverCommitBatch(batch);
            answer.Ignore();
            var outcome = await answer.WaitAsync(TimeSpan.FromMilliseconds(context.Options.CallTimeout), token);
            _isFull = outcome == PeerBatchOutcome.NearlyFull;
            _postsUntil = outcome == PeerBatchOutcome.AcceptsPosts ? context.Time() + PostTime : 0;
            if (outcome == PeerBatchOutcome.Refused)
            {
                context.Logger.LogError(
                    "{Grain} refuses messages of transactions: do all servers run the same version with the same "
                        + "secret?",
                    name);
            }
        }
        catch (Exception e)
        {
            context.Logger.LogDebug(
                "{Count} messages of transactions to {Grain} may be lost: {Problem}", batch.Count, name, e.Message);
        }

        context.Liveness.ReportCall(server, answer ?? Task.CompletedTask);
    }

    private sealed class Batch
    {
        public ByteBuffer Bytes { get; } = new(512);

        public int Count { get; private set; }

        /// <inheritdoc cref="CommitBatch.Awaited"/>
        public List<int>? Awaited { get; private set; }

        public void Add(TransactionDelivery delivery)
        {
            CommitBatchCodec.Append(Bytes, delivery);
            if (delivery.IsAwaited)
            {
                (Awaited ??= []).Add(Count);
            }

            Count++;
        }
    }
}

/// <summary>The dependencies of a <see cref="CommitLink"/>.</summary>
/// <param name="Self">This server.</param>
/// <param name="Options">Limits.</param>
/// <param name="Liveness">Which servers are up.</param>
/// <param name="Memory">Counts the queued messages.</param>
/// <param name="Logger">For batches that are refused or lost.</param>
internal sealed record CommitLinkContext(
    ServerId Self, TransactionOptions Options, IPeerLiveness Liveness, TransactionMemory.Account Memory, ILogger Logger)
{
    /// <summary>Returns the monotonic time in milliseconds.</summary>
    public Func<long> Time { get; init; } = static () => Environment.TickCount64;
}
