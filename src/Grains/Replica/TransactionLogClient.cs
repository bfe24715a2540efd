using System.Collections.Concurrent;
using System.Threading.Channels;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Lets atomic commit use a tree as the log of transaction roles, and as a participant that locks paths.
/// Passes requests to the tree's replica on this server, which carries out only requests that belong to its current leadership: the
/// incarnation of a host is the epoch of a leader. Requests may come from any thread; those of one caller are carried out in order. Each request is answered, at the latest when the leadership ends.
/// </summary>
/// <param name="tree">The tree's name.</param>
/// <param name="post">Passes a request to the replica; false when the tree does not run here.</param>
/// <param name="add">Adds a host on the replica's scheduler; false when the tree does not run here.</param>
/// <param name="logger">Logs failures of hosts.</param>
internal sealed class TransactionLogClient(string tree, Func<TransactionLogRequest, bool> post, Func<ILeadershipListener, bool> add, ILogger logger) : ITransactionRecordLog, IParticipantResource
{
    private const int MaxInFlight = 16_384;
    private const int LimitInterval = 15_000;

    /// <summary>
    /// Limits the concurrent requests to finish a transaction. A new leader may have to finish many transactions,
    /// and without a limit these requests would leave no capacity for the records of new transactions.
    /// </summary>
    private const int MaxFinishing = 4_096;
    private readonly Channel<bool> _finishing = Channel.CreateBounded<bool>(MaxFinishing);
    private readonly ConcurrentDictionary<long, IQuestion> _asked = new();
    private readonly List<ILeadershipListener> _hosts = [];
    private Epoch? _leading;
    private long _ticket;
    private int _inFlight;
    private (string? Key, long Until) _limit;
    private long _nextWarning;

    /// <summary>The key of a limit that has recently refused a record, or null. On the tree's scheduler.</summary>
    public string? RecentLimit => Environment.TickCount64 < _limit.Until ? _limit.Key : null;

    /// <summary>Adds a host. It is notified of the current leadership, if there is one, and of all later ones. From any thread.</summary>
    /// <returns>False when the tree no longer runs here.</returns>
    public bool AddHost(ILeadershipListener host) => add(host);

    /// <inheritdoc/>
    public Task<bool> WriteAsync(long incarnation, KeyedTransactionRecord entry) =>
        AskAsync(new TransactionLogRequest.Write(EpochOf(incarnation), NextTicket(), entry), IsDone);

    /// <inheritdoc/>
    public void Append(long incarnation, KeyedTransactionRecord entry) => _ = WriteAsync(incarnation, entry);

    /// <inheritdoc/>
    public async Task<IReadOnlyList<TransactionRecord>?> ReadAsync(long incarnation, TransactionRoleKey key)
    {
        var request = new TransactionLogRequest.Read(EpochOf(incarnation), NextTicket(), key, Barrier: true);
        var read = await AskAsync(request, static result => result);
        return read.Answer == TransactionLogResult.Done ? read.Found?.Records() ?? [] : null;
    }

    /// <inheritdoc/>
    public void Forget(long incarnation, TransactionRoleKey key) => _ = ForgetAsync(incarnation, key);

    /// <inheritdoc/>
    public Task<bool> ForgetAsync(long incarnation, TransactionRoleKey key) =>
        AskAsync(new TransactionLogRequest.Forget(EpochOf(incarnation), NextTicket(), key), IsDone);

    /// <inheritdoc/>
    public Task<TransactionInput.ResourcePrepared> PrepareAsync(
        TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait) => AskAsync(
        new TransactionLogRequest.Prepare(EpochOf(incarnation), NextTicket(), id, operations, lockWait),
        result => new TransactionInput.ResourcePrepared(
            result.Vote ?? TransactionVote.No($"tree {tree}: {result.Reason}"), result.Redo, default));

    /// <inheritdoc/>
    public void ReleaseBarriers(long incarnation, TransactionId id) =>
        post(new TransactionLogRequest.ReleaseBarriers(EpochOf(incarnation), id));

    /// <inheritdoc/>
    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo) => FinishAsync(id, incarnation, commit: true);

    /// <inheritdoc/>
    public Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo) => FinishAsync(id, incarnation, commit: false);

    /// <summary>See <see cref="TransactionLogEvent.LeadershipStarted"/>. On the tree's scheduler.</summary>
    public long? ClockBefore { get; private set; }

    /// <summary>The lineage at the start of the leadership. On the tree's scheduler.</summary>
    public Lineage Lineage { get; private set; }

    /// <summary>The pair at the start of the leadership. On the tree's scheduler.</summary>
    public StandbyRecord? Pair { get; private set; }

    /// <summary>Handles an event of the replica. On the tree's scheduler.</summary>
    public void HandleEvent(TransactionLogEvent transactionLogEvent)
    {
        switch (transactionLogEvent)
        {
            case TransactionLogEvent.RequestCompleted requestCompleted:
                NoteLimit(requestCompleted.Limit, requestCompleted.Reason);
                Answer(requestCompleted.Ticket, new TransactionLogResponse(requestCompleted.Result, requestCompleted.Reason));
                break;
            case TransactionLogEvent.RecordsRead read:
                Answer(read.Ticket, new TransactionLogResponse(TransactionLogResult.Done, string.Empty, read.Found));
                break;
            case TransactionLogEvent.Prepared prepared:
                Answer(prepared.Ticket, new TransactionLogResponse(TransactionLogResult.Done, string.Empty) { Vote = prepared.Vote, Redo = prepared.Redo });
                break;
            case TransactionLogEvent.LeadershipStarted leadershipStarted:
                (_leading, ClockBefore) = (leadershipStarted.Epoch, leadershipStarted.PreviousLeaderClock);
                (Lineage, Pair) = (leadershipStarted.Lineage, leadershipStarted.Pair);
                foreach (var host in _hosts)
                {
                    NotifyListener(host, leadershipStarted.Epoch, leadershipStarted.Table);
                }

                break;
            case TransactionLogEvent.LeadershipEnded leadershipEnded:
                End(leadershipEnded.Epoch);
                break;
            case TransactionLogEvent.CoordinatorAwaited awaited:
                _hosts.ForEach(host => host.OnCoordinatorAwaited(awaited.Key));
                if (awaited.OverdueLock is { } path)
                {
                    logger.LogWarning(
                        "The lock {Lock} in tree {Tree} waits for transaction {Id} of its last holder: check its "
                            + "participants with 'gk tx list'. If tree {Home} was deleted, resolve those in doubt",
                        path,
                        tree,
                        awaited.Key.Id,
                        awaited.Key.Id.Home);
                }

                break;
            case TransactionLogEvent.WorkerAwaited awaited:
                logger.LogWarning(
                    "The lock {Lock} in tree {Tree} waits for a recovery worker to finish transaction {Id}: run a "
                        + "program with AddGrainKeeperTransactions, and check the databases that 'gk tx list' names",
                    awaited.Lock,
                    tree,
                    awaited.Record);
                break;
            default:
                logger.LogError("Unknown event {Event} of atomic commit", transactionLogEvent.GetType().Name);
                break;
        }
    }

    /// <summary>Called when the tree has an established leader, on this server or another one. On the tree's scheduler.</summary>
    public void OnLeaderAvailable()
    {
        foreach (var host in _hosts)
        {
            host.OnLeaderAvailable();
        }
    }

    /// <summary>Adds a host to those that are notified. On the tree's scheduler.</summary>
    public void Add(ILeadershipListener host, TransactionRecordTable roles)
    {
        _hosts.Add(host);
        if (_leading is { } epoch)
        {
            NotifyListener(host, epoch, roles);
        }
    }

    /// <summary>Answers a request that no replica has accepted.</summary>
    public void Reject(TransactionLogRequest request) =>
        Answer(request.Ticket, new TransactionLogResponse(TransactionLogResult.Refused, "the tree's replica on this server has ended: ask the tree's next leader"));

    /// <summary>Called when the replica has ended, or will be loaded again: it will not answer the requests in progress.</summary>
    public void Close()
    {
        if (_leading is { } epoch)
        {
            End(epoch);
        }

        foreach (var ticket in _asked.Keys)
        {
            Answer(ticket, new TransactionLogResponse(TransactionLogResult.Unknown, "the tree's replica on this server has ended: ask the tree's next leader"));
        }
    }

    private static Epoch EpochOf(long incarnation) => new(checked((int)incarnation));

    private static bool IsDone(TransactionLogResponse result) => result.Answer == TransactionLogResult.Done;

    private long NextTicket() => Interlocked.Increment(ref _ticket);

    private async Task FinishAsync(TransactionId id, long incarnation, bool commit)
    {
        await _finishing.Writer.WriteAsync(true);
        var request = new TransactionLogRequest.Finish(EpochOf(incarnation), NextTicket(), id, commit);
        var result = await AskAsync(request, static result => result);
        _finishing.Reader.TryRead(out _);
        if (result.Answer != TransactionLogResult.Done)
        {
            throw new InvalidOperationException($"tree {tree}: {result.Reason}");
        }
    }

    private void NoteLimit(string? key, string reason)
    {
        if (key is null)
        {
            return;
        }

        _limit = (key, Environment.TickCount64 + LimitInterval);
        if (Environment.TickCount64 >= _nextWarning)
        {
            _nextWarning = _limit.Until;
            logger.LogWarning("Tree {Tree} refuses records of transactions: {Reason}", tree, reason);
        }
    }

    private void End(Epoch epoch)
    {
        _leading = null;
        foreach (var host in _hosts)
        {
            try
            {
                host.OnLeadershipEnded(epoch);
            }
            catch (Exception error) when (error is not OutOfMemoryException)
            {
                logger.LogError(error, "A host of atomic commit failed at the end of epoch {Epoch}", epoch);
            }
        }
    }

    private void NotifyListener(ILeadershipListener host, Epoch epoch, TransactionRecordTable roles)
    {
        try
        {
            host.OnLeadershipStarted(epoch, roles);
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            logger.LogError(error, "A host of atomic commit failed at the beginning of epoch {Epoch}", epoch);
        }
    }

    /// <param name="request">The request, with a new ticket.</param>
    /// <param name="convert">Creates the result. It runs on the tree's scheduler, so it must be short.</param>
    private Task<T> AskAsync<T>(TransactionLogRequest request, Func<TransactionLogResponse, T> convert)
    {
        if (Interlocked.Increment(ref _inFlight) > MaxInFlight)
        {
            Interlocked.Decrement(ref _inFlight);
            var reason = $"{MaxInFlight} requests of atomic commit are in progress: try again later";
            return Task.FromResult(convert(new(TransactionLogResult.Refused, reason)));
        }

        var question = new Question<T>(convert);
        _asked[request.Ticket] = question;
        if (!post(request))
        {
            Answer(request.Ticket, new(TransactionLogResult.Refused, "the tree does not run on this server"));
        }

        return question.Task;
    }

    private void Answer(long ticket, TransactionLogResponse result)
    {
        if (_asked.TryRemove(ticket, out var question))
        {
            Interlocked.Decrement(ref _inFlight);
            question.Answer(result);
        }
    }

    private interface IQuestion
    {
        void Answer(TransactionLogResponse result);
    }

    private sealed class Question<T>(Func<TransactionLogResponse, T> convert)
        : TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously), IQuestion
    {
        public void Answer(TransactionLogResponse result) => SetResult(convert(result));
    }
}

/// <summary>Hosts the transaction roles that use a tree as log, on the server that leads the tree. Called on the tree's scheduler, between steps: it must return at once and not throw.</summary>
internal interface ILeadershipListener
{
    /// <summary>This server is the established leader of the tree. Roles continue from these records, and send their requests under this epoch.</summary>
    /// <param name="epoch">The epoch: a number for <c>TransactionIdSequence</c>, greater than that of every leadership before.</param>
    /// <param name="roles">A copy of all records of the tree, which the tree's only host may change.</param>
    void OnLeadershipStarted(Epoch epoch, TransactionRecordTable roles);

    /// <summary>The leadership is over. Its roles end without sending a message.</summary>
    /// <param name="epoch">The epoch.</param>
    void OnLeadershipEnded(Epoch epoch);

    /// <summary>The tree has an established leader, which is this server or the one that it follows: participants that did not answer before may answer now.</summary>
    void OnLeaderAvailable();

    /// <summary>See <see cref="TransactionLogEvent.CoordinatorAwaited"/>.</summary>
    void OnCoordinatorAwaited(TransactionRoleKey tree);
}

/// <summary>The result of a request to a tree's transaction log.</summary>
/// <param name="Answer">Whether the request was carried out.</param>
/// <param name="Reason">Why it was not carried out, and what to do; empty if it was.</param>
/// <param name="Found">The records that a successful read has found; null if the log has none.</param>
internal sealed record TransactionLogResponse(TransactionLogResult Answer, string Reason, TransactionRecordSet? Found = null)
{
    /// <summary>The vote of a successful preparation.</summary>
    public TransactionVote? Vote { get; init; }

    /// <summary>The redo data for the prepared record, if the vote is Yes.</summary>
    public ReadOnlyMemory<byte> Redo { get; init; }
}
