using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>Stands for a retrying strategy. In a work it makes one attempt, because the caller repeats.</summary>
internal sealed class JoiningStrategy(IExecutionStrategy own, JoiningContext joining) : IExecutionStrategy
{
    public bool RetriesOnFailure => own.RetriesOnFailure;

    private IExecutionStrategy Chosen =>
        joining.Named is null ? own : new SingleAttempt(joining.Context, own.RetriesOnFailure);

    public TResult Execute<TState, TResult>(
        TState state,
        Func<DbContext, TState, TResult> operation,
        Func<DbContext, TState, ExecutionResult<TResult>>? verifySucceeded) =>
        Chosen.Execute(state, operation, verifySucceeded);

    public Task<TResult> ExecuteAsync<TState, TResult>(
        TState state,
        Func<DbContext, TState, CancellationToken, Task<TResult>> operation,
        Func<DbContext, TState, CancellationToken, Task<ExecutionResult<TResult>>>? verifySucceeded,
        CancellationToken cancellationToken = default) =>
        Chosen.ExecuteAsync(state, operation, verifySucceeded, cancellationToken);

    internal sealed class Factory(IExecutionStrategyFactory own, JoiningContext joining) : IExecutionStrategyFactory
    {
        public IExecutionStrategy Create() =>
            own.Create() is var created && created.RetriesOnFailure ? new JoiningStrategy(created, joining) : created;
    }
}

/// <summary>Suspends a context's own strategy, which would refuse a transaction if it retries.</summary>
/// <param name="context">The context.</param>
/// <param name="buffers">Whether its own strategy retries, so that EF Core reads all rows of a query at once.</param>
internal sealed class SingleAttempt(DbContext context, bool buffers) : ExecutionStrategy(context, 0, TimeSpan.Zero)
{
    public override bool RetriesOnFailure => buffers;

    public static SingleAttempt Of(DbContext context) =>
        new(context, context.Database.CreateExecutionStrategy().RetriesOnFailure);

    protected override void OnFirstExecution()
    {
    }

    protected override bool ShouldRetryOn(Exception exception) => false;
}
