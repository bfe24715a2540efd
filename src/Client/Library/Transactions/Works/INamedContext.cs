using System.Data;

namespace GrainKeeper.Client.Transactions;

/// <summary>A context of EF Core that one work names. It may not have been initialized yet.</summary>
internal interface INamedContext
{
    /// <summary>The type of the context.</summary>
    Type Type { get; }

    /// <summary>Whether it belongs to an endpoint, whose code also runs without a transaction.</summary>
    bool IsOfEndpoint { get; }

    /// <summary>The work, after it has joined.</summary>
    AmbientWork Work { get; }

    /// <summary>Whether its driver has no prepared transactions. Initializes it.</summary>
    bool IsAlwaysLast => false;

    /// <summary>Returns why the options of the context prevent it from joining, or null. Initializes it.</summary>
    string? FindObstacle();

    /// <summary>Makes the context join the work whenever it opens its connection, on whichever thread.</summary>
    /// <param name="work">The running work.</param>
    /// <param name="isolation">See <see cref="BranchOptions.IsolationLevel"/>.</param>
    /// <exception cref="InvalidOperationException">The context is in a state in which it cannot join.</exception>
    void Join(AmbientWork work, IsolationLevel isolation);

    /// <summary>
    /// Follows <see cref="Join"/>. A context of SQLite takes the lock of its file before the work continues. Otherwise
    /// its connection could commit alone, and works would take that lock and their grains in different orders.
    /// </summary>
    Task OpenEarlyAsync(CancellationToken token) => Task.CompletedTask;

    /// <summary>Rolls back its own transaction and closes it, as the end of a request would. Never throws.</summary>
    /// <param name="work">The work, which has ended.</param>
    Task LeaveAsync(Task work);

    /// <summary>Detaches the entities of a work that has not committed.</summary>
    void Clear();
}
