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
        where TState : class, new() =>
        new Ordered<TState>(inner.Create<TState>(config), accessor.GrainContext, config.StateName);

    private sealed class Ordered<TState>(ITransactionalState<TState> state, IGrainContext grain, string name)
        : ITransactionalState<TState>
        where TState : class, new()
    {
        public Task<TResult> PerformRead<TResult>(Func<TState, TResult> readFunction) =>
            Order(state.PerformRead(readFunction), isUpdate: false);

        public Task<TResult> PerformUpdate<TResult>(Func<TState, TResult> updateFunction) =>
            Order(state.PerformUpdate(updateFunction), isUpdate: true);

        private Task<TResult> Order<TResult>(Task<TResult> access, bool isUpdate) =>
            TransactionContext.GetTransactionInfo() is { } info && (isUpdate || info.UseExclusiveLock)
            && EnlistmentFilter.FindRecord(info) is { } record
            && grain.GetComponent<StateDrivers>()?.GetValueOrDefault(name) is { } driver
                ? WaitAsync(access, driver, info.TransactionId, record)
                : access;

        private async Task<TResult> WaitAsync<TResult>(
            Task<TResult> access, EnlistedStateDriver driver, Guid id, string record)
        {
            // The function's own exception waits too, because it may depend on a version that aborts.
            var since = Environment.TickCount64;
            await Task.WhenAny(access);
            if (access.Exception?.InnerException is not OrleansTransactionException
                && await driver.WaitForPredecessorsAsync(id, record, since))
            {
                // This throws if an abort has broken the lock during the wait.
                await state.PerformRead(_ => 0);
            }

            return await access;
        }
    }
}
