using System.Collections.Concurrent;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Grains.Standby;

/// <summary>Passes commands and requests about the pair of ensembles to one replica, and returns its responses. Thread-safe.</summary>
/// <param name="post">Queues an input for the replica; returns false if the replica has stopped.</param>
internal sealed class StandbyCalls(Func<ReplicaInput, bool> post)
{
    /// <summary>How long a request waits for the replica's response. The other ensemble retries a request after this time.</summary>
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<long, TaskCompletionSource<ReadOnlyMemory<byte>>> _questions = [];
    private readonly ConcurrentDictionary<long, TaskCompletionSource<string?>> _commands = [];
    private long _last;

    /// <summary>Passes a request from the other ensemble to the replica, and returns the response.</summary>
    /// <exception cref="TimeoutException">The replica does not answer.</exception>
    public async Task<ReadOnlyMemory<byte>> AskAsync(ReadOnlyMemory<byte> question)
    {
        var ticket = Interlocked.Increment(ref _last);
        var answered = new TaskCompletionSource<ReadOnlyMemory<byte>>(TaskCreationOptions.RunContinuationsAsynchronously);
        _questions[ticket] = answered;
        try
        {
            return post(new ReplicaInput.RemoteAsked(ticket, question)) ? await answered.Task.WaitAsync(AnswerTimeout) : throw new TimeoutException("the tree is not running");
        }
        finally
        {
            _questions.TryRemove(ticket, out _);
        }
    }

    /// <summary>Carries out a command.</summary>
    /// <param name="command">The command.</param>
    /// <param name="timeout">The maximum duration.</param>
    /// <returns>Why the command was not executed; null if it succeeded.</returns>
    public async Task<string?> CommandAsync(StandbyCommand command, TimeSpan timeout)
    {
        var ticket = Interlocked.Increment(ref _last);
        var completed = new TaskCompletionSource<string?>(TaskCreationOptions.RunContinuationsAsynchronously);
        _commands[ticket] = completed;
        try
        {
            return post(new ReplicaInput.StandbyCommanded(ticket, command)) ? await completed.Task.WaitAsync(timeout) : "the tree is not running";
        }
        catch (TimeoutException)
        {
            return $"no result within {timeout.TotalSeconds:0} s: it may have been carried out";
        }
        finally
        {
            _commands.TryRemove(ticket, out _);
        }
    }

    /// <summary>Completes a pending request with the replica's response.</summary>
    public void OnAnswered(ReplicaEffect.AnswerRemote answer)
    {
        if (_questions.TryGetValue(answer.Ticket, out var answered))
        {
            answered.TrySetResult(answer.Answer);
        }
    }

    /// <summary>Completes a pending command with the replica's result.</summary>
    public void OnCompleted(ReplicaEffect.StandbyCommandCompleted completed)
    {
        if (_commands.TryGetValue(completed.Ticket, out var command))
        {
            command.TrySetResult(completed.Problem);
        }
    }
}
