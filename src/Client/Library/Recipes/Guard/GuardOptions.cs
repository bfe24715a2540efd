using System.Data;

namespace GrainKeeper.Client.Recipes;

/// <summary>The settings of a <see cref="GuardedWork"/> call.</summary>
public sealed record GuardOptions
{
    /// <summary>
    /// The schema of the lock table; in MySQL its database. Null for that of <c>UseLockGuard</c>, or else the
    /// connection's default.
    /// </summary>
    public string? Schema { get; init; }

    /// <summary>The isolation level of the work's transaction. The default is that of the provider.</summary>
    public IsolationLevel IsolationLevel { get; init; } = IsolationLevel.Unspecified;

    /// <summary>How often the work may run, 1 to 100. The pauses double from about 0.1 s to 3 s.</summary>
    public int MaxAttempts { get; init; } = 6;

    /// <summary>How long an attempt waits for all its locks; may be zero or infinite. Default 1 minute.</summary>
    public TimeSpan LockTimeout { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>For PostgreSQL: see <see cref="DatabaseGuard.SetIdleTransactionTimeout"/>.</summary>
    public TimeSpan? IdleTransactionTimeout { get; init; }

    /// <summary>
    /// For a context of EF Core: reloads its tracked entities and their loaded navigations under the locks, so that
    /// they have their present values in the work. They stay tracked, and a rollback restores them. Before the work
    /// runs, the call refuses what it cannot reload, such as a deleted row, an owned collection, or more than 1,000
    /// entities. Without this option, the call refuses a context that tracks entities.
    /// </summary>
    public bool ReloadEntities { get; init; }
}
