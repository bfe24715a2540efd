using System.Collections.Concurrent;
using System.Text;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Participants;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>An account that survives crashes of servers. An operation is an amount to add; the balance must not be negative. One lock protects the whole account.</summary>
internal sealed class FakeResource(int balance) : IParticipantResource
{
    private readonly Lock _gate = new();
    private readonly HashSet<TransactionId> _over = [];
    private TransactionId? _holder;
    private long _incarnation;
    private TaskCompletionSource _freed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public int Balance { get; private set; } = balance;

    /// <summary>The transaction that holds the lock.</summary>
    public TransactionId? Holder
    {
        get
        {
            lock (_gate)
            {
                return _holder;
            }
        }
    }

    public ConcurrentQueue<string> Calls { get; } = [];

    /// <summary>Returns a task that delays a Yes vote. Its argument is the incarnation of the calling host.</summary>
    public Func<long, Task>? Answers { get; set; }

    /// <summary>The number of calls that fail before one succeeds.</summary>
    public int Failures { get; set; }

    /// <summary>Delays the call before the resource reads anything.</summary>
    public Func<Task>? Waits { get; set; }

    public async Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait)
    {
        await (Waits?.Invoke() ?? Task.CompletedTask);
        var until = Environment.TickCount64 + lockWait;
        while (true)
        {
            Task freed;
            var held = false;
            lock (_gate)
            {
                Calls.Enqueue($"prepare {id}");
                if (_over.Contains(id))
                {
                    return Answer(TransactionVote.No("it is over"), default);
                }

                if (_holder is null || _holder == id)
                {
                    var amount = int.Parse(Encoding.ASCII.GetString(operations.Span), System.Globalization.CultureInfo.InvariantCulture);
                    if (Balance + amount < 0)
                    {
                        return Answer(TransactionVote.No($"balance {Balance} is too low for {amount}"), default);
                    }

                    (_holder, _incarnation) = (id, Math.Max(_incarnation, incarnation));
                    freed = Answers?.Invoke(incarnation) ?? Task.CompletedTask;
                    held = true;
                }
                else
                {
                    freed = _freed.Task;
                }

                if (!held && Environment.TickCount64 >= until)
                {
                    return Answer(TransactionVote.No($"{id} waits for {_holder}, which holds the lock"), default);
                }

            }

            if (held)
            {
                await freed;
                return Answer(TransactionVote.Yes, operations);
            }

            await Task.WhenAny(freed, Task.Delay(20));
        }
    }

    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo)
    {
        lock (_gate)
        {
            Fail();
            Calls.Enqueue($"apply {id}");
            if (_over.Add(id))
            {
                Assert.Equal(id, _holder);
                Balance += int.Parse(Encoding.ASCII.GetString(redo.Span), System.Globalization.CultureInfo.InvariantCulture);
            }

            Free(id);
            return Task.CompletedTask;
        }
    }

    public Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo)
    {
        lock (_gate)
        {
            Fail();
            if (_holder == id && incarnation < _incarnation)
            {
                Calls.Enqueue($"late undo {id}");
                return Task.CompletedTask;
            }

            Calls.Enqueue($"undo {id}");
            _over.Add(id);
            Free(id);
            return Task.CompletedTask;
        }
    }

    public Task WithdrawAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo, ReadOnlyMemory<byte> undo)
    {
        lock (_gate)
        {
            Fail();
            Calls.Enqueue($"withdraw {id}");
            Free(id);
            return Task.CompletedTask;
        }
    }

    private static TransactionInput.ResourcePrepared Answer(TransactionVote vote, ReadOnlyMemory<byte> redo) => new(vote, redo, redo);

    private void Fail()
    {
        if (Failures > 0)
        {
            Failures--;
            throw new IOException("the resource is away");
        }
    }

    private void Free(TransactionId id)
    {
        if (_holder == id)
        {
            _holder = null;
            _freed.TrySetResult();
            _freed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }
}
