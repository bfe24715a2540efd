using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Makes each exclusive access of an enlisted transaction wait for the earlier ones that have updated the state. A call
/// filter would miss a grain that enlists its own state.
/// </summary>
internal sealed class OrderedStateFactory(ITransactionalStateFactory inner, IGrainContextAccessor accessor)
    : ITransactionalStateFactory
{
    public ITransactionalState<TState> Create<TState>(TransactionalStateConfiguration config)
        where TState : class, new()
    {
        var grain = accessor.GrainContext;
        if (inner.GetType() != typeof(TransactionalStateFactory))
        {
            return new Wrapped<TState>(inner.Create<TState>(config), new(grain, config.StateName));
        }

        var state = ActivatorUtilities.CreateInstance<Derived<TState>>(grain.ActivationServices, config, accessor);
        state.Participate(grain.ObservableLifecycle);
        return state;
    }

    /// <summary>Programs may cast a state to Orleans' class, for example for its transaction's id.</summary>
    private sealed class Derived<TState>(
        TransactionalStateConfiguration config,
        IGrainContextAccessor accessor,
        ITransactionDataCopier<TState> copier,
        IGrainRuntime runtime,
        ILogger<TransactionalState<TState>> logger)
        : TransactionalState<TState>(config, accessor, copier, runtime, logger), ITransactionalState<TState>
        where TState : class, new()
    {
        private readonly Turns _turns = new(accessor.GrainContext, config.StateName);

        Task<TResult> ITransactionalState<TState>.PerformRead<TResult>(Func<TState, TResult> readFunction) =>
            _turns.Order(PerformRead(readFunction), isUpdate: false, () => PerformRead(_ => 0));

        Task<TResult> ITransactionalState<TState>.PerformUpdate<TResult>(Func<TState, TResult> updateFunction) =>
            _turns.Order(PerformUpdate(updateFunction), isUpdate: true, () => PerformRead(_ => 0));
    }

    /// <summary>A state of the program's own factory.</summary>
    private sealed class Wrapped<TState>(ITransactionalState<TState> state, Turns turns) : ITransactionalState<TState>
        where TState : class, new()
    {
        public Task<TResult> PerformRead<TResult>(Func<TState, TResult> readFunction) =>
            turns.Order(state.PerformRead(readFunction), isUpdate: false, () => state.PerformRead(_ => 0));

        public Task<TResult> PerformUpdate<TResult>(Func<TState, TResult> updateFunction) =>
            turns.Order(state.PerformUpdate(updateFunction), isUpdate: true, () => state.PerformRead(_ => 0));
    }

    private sealed class Turns(IGrainContext grain, string name)
    {
        public Task<TResult> Order<TResult>(Task<TResult> access, bool isUpdate, Func<Task> read) =>
            TransactionContext.GetTransactionInfo() is { } info && (isUpdate || info.UseExclusiveLock)
            && EnlistmentFilter.FindRecord(info) is { } record
            && grain.GetComponent<StateDrivers>()?.GetValueOrDefault(name) is { } driver
                ? WaitAsync(access, driver, info.TransactionId, record, read)
                : access;

        private static async Task<TResult> WaitAsync<TResult>(
            Task<TResult> access, EnlistedStateDriver driver, Guid id, string record, Func<Task> read)
        {
            // The function's own exception waits too, because it may depend on a version that aborts.
            var since = Environment.TickCount64;
            await Task.WhenAny(access);
            if (access.Exception?.InnerException is not OrleansTransactionException
                && await driver.WaitForPredecessorsAsync(id, record, since))
            {
                // This throws if an abort has broken the lock during the wait.
                await read();
            }

            return await access;
        }
    }
}
