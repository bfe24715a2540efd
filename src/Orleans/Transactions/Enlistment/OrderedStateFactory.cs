using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Makes each access of an enlisted transaction wait for the earlier transactions that conflict with it. A call filter
/// would miss a grain that enlists its own state.
/// </summary>
internal sealed class OrderedStateFactory(ITransactionalStateFactory inner, IGrainContextAccessor accessor)
    : ITransactionalStateFactory
{
    public ITransactionalState<TState> Create<TState>(TransactionalStateConfiguration config)
        where TState : class, new()
    {
        var grain = accessor.GrainContext;
        if (grain.GetComponent<StateReads>() is not { } reads)
        {
            grain.SetComponent(reads = []);
        }

        var state = Create<TState>(config, grain);
        reads.TryAdd(config.StateName, () => state.PerformRead(_ => true));
        return state;
    }

    private ITransactionalState<TState> Create<TState>(TransactionalStateConfiguration config, IGrainContext grain)
        where TState : class, new()
    {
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
        private readonly StateTurns<TState> _turns = new(accessor.GrainContext, config.StateName);

        Task<TResult> ITransactionalState<TState>.PerformRead<TResult>(Func<TState, TResult> readFunction) =>
            _turns.Order(PerformRead, readFunction, isUpdate: false);

        Task<TResult> ITransactionalState<TState>.PerformUpdate<TResult>(Func<TState, TResult> updateFunction) =>
            _turns.Order(PerformUpdate, updateFunction, isUpdate: true);
    }

    /// <summary>A state of the program's own factory.</summary>
    private sealed class Wrapped<TState>(ITransactionalState<TState> state, StateTurns<TState> turns)
        : ITransactionalState<TState>
        where TState : class, new()
    {
        public Task<TResult> PerformRead<TResult>(Func<TState, TResult> readFunction) =>
            turns.Order(state.PerformRead, readFunction, isUpdate: false);

        public Task<TResult> PerformUpdate<TResult>(Func<TState, TResult> updateFunction) =>
            turns.Order(state.PerformUpdate, updateFunction, isUpdate: true);
    }
}

/// <summary>For each transactional state of an activation, by name, a read that returns nothing.</summary>
internal sealed class StateReads : Dictionary<string, Func<Task>>;
