using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using GrainKeeper.Common;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// A result that arrives later in virtual time, so that a model can be written like the asynchronous host that it
/// stands for. Unlike a task, it always continues on the caller's stack, and an exception ends the whole run.
/// </summary>
[AsyncMethodBuilder(typeof(PendingBuilder<>))]
internal sealed class Pending<T> : INotifyCompletion
{
    private Action? _continuations;
    private T? _result;

    public bool IsCompleted { get; private set; }

    /// <summary>Sets the result, unless it has one.</summary>
    public void Complete(T result)
    {
        if (!IsCompleted)
        {
            (IsCompleted, _result) = (true, result);
            _continuations?.Invoke();
        }
    }

    public Pending<T> GetAwaiter() => this;

    public T GetResult() => _result!;

    public void OnCompleted(Action continuation) => _continuations += continuation;
}

/// <summary>Lets an async method return a <see cref="Pending{T}"/>. Only the compiler calls it.</summary>
internal sealed class PendingBuilder<T>
{
    private Action? _resume;

    public Pending<T> Task { get; } = new();

    public static PendingBuilder<T> Create() => new();

    public void Start<TMachine>(ref TMachine machine)
        where TMachine : IAsyncStateMachine
    {
        Invariant.That(_resume is null);
        machine.MoveNext();
    }

    public void SetStateMachine(IAsyncStateMachine machine) => _resume = machine.MoveNext;

    public void SetResult(T result) => Task.Complete(result);

    public void SetException(Exception exception)
    {
        _resume = null;
        ExceptionDispatchInfo.Throw(exception);
    }

    public void AwaitOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : INotifyCompletion
        where TMachine : IAsyncStateMachine => awaiter.OnCompleted(_resume ??= ((IAsyncStateMachine)machine).MoveNext);

    public void AwaitUnsafeOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : ICriticalNotifyCompletion
        where TMachine : IAsyncStateMachine => AwaitOnCompleted(ref awaiter, ref machine);
}
