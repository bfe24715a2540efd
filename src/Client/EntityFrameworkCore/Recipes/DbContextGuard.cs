using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Migrations;

namespace GrainKeeper.Client.Recipes;

/// <summary>The <see cref="DatabaseGuard"/> for EF Core.</summary>
public static class DbContextGuard
{
    /// <summary>Adds the interceptors that a guard needs. They restrict only contexts that you guard.</summary>
    public static DbContextOptionsBuilder UseLockGuard(this DbContextOptionsBuilder options)
    {
        if (ContextTarget.InterceptorsOf(options.Options).Contains(GuardInterceptor.Instance))
        {
            return options;
        }

        QueryTags.AddTo(options);
        return options.AddInterceptors(GuardInterceptor.Instance, RawSql.QueryMarker, IncludeObserver.Instance);
    }

    /// <inheritdoc cref="UseLockGuard(DbContextOptionsBuilder)"/>
    public static DbContextOptionsBuilder<TContext> UseLockGuard<TContext>(
        this DbContextOptionsBuilder<TContext> options)
        where TContext : DbContext => (DbContextOptionsBuilder<TContext>)UseLockGuard((DbContextOptionsBuilder)options);

    /// <summary>Adds the interceptors, and names the schema of the lock table; in MySQL its database.</summary>
    public static DbContextOptionsBuilder UseLockGuard(this DbContextOptionsBuilder options, string? schema) =>
        options.UseLockGuard().AddInterceptors(new ContextTarget.SchemaOption(LockTable.CheckSchema(schema)));

    /// <inheritdoc cref="UseLockGuard(DbContextOptionsBuilder, string)"/>
    public static DbContextOptionsBuilder<TContext> UseLockGuard<TContext>(
        this DbContextOptionsBuilder<TContext> options, string? schema)
        where TContext : DbContext =>
        (DbContextOptionsBuilder<TContext>)UseLockGuard((DbContextOptionsBuilder)options, schema);

    /// <summary>Creates the table <c>grainkeeper_locks</c> in a migration.</summary>
    public static void CreateLockTable(this MigrationBuilder migration) => migration.CreateLockTable(schema: null);

    /// <summary>Creates the table in an existing schema. Null is the default schema.</summary>
    public static void CreateLockTable(this MigrationBuilder migration, string? schema) =>
        migration.Sql(LockTable.Of(migration.ActiveProvider, schema).Create + ";");

    /// <inheritdoc cref="DatabaseGuard.CreateLockTableAsync(System.Data.Common.DbConnection, CancellationToken)"/>
    public static Task CreateLockTableAsync(this DbContext context, CancellationToken cancellationToken = default)
    {
        var target = new ContextTarget(context);
        return target.WhileOpenAsync(
            () => target.Connection.CreateLockTableAsync(target.Table.Schema, cancellationToken), cancellationToken);
    }

    /// <summary>Waits for the lock, and guards a context with it: see <see cref="GuardAsync"/>.</summary>
    public static Task<Holding> AcquireAsync(
        this DistributedLock mutex, DbContext context, CancellationToken cancellationToken = default) =>
        mutex.AcquireAsync(cancellationToken).ThenAsync(held => context.GuardAsync(held, cancellationToken));

    /// <summary>Waits for the lock for a limited time, and guards a context. Returns null if it is busy.</summary>
    public static Task<Holding?> TryAcquireAsync(
        this DistributedLock mutex,
        DbContext context,
        TimeSpan timeout,
        CancellationToken cancellationToken = default) => mutex.TryAcquireAsync(timeout, cancellationToken)
        .ThenAsync(held => context.GuardAsync(held!, cancellationToken));

    /// <summary>
    /// Claims the context's database, and makes each write through the context commit only under this holding and its
    /// other ones. After the end of any of them, the context can only read, until you release that one and call this
    /// method again.
    /// </summary>
    /// <exception cref="LockLostException">The holding was lost, or ends because the claim has failed.</exception>
    /// <exception cref="InvalidOperationException">
    /// The options lack <c>UseLockGuard</c>; the context has entities or a transaction; or the table or a permission
    /// is missing.
    /// </exception>
    public static async Task GuardAsync(
        this DbContext context, Holding held, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(held);
        var (target, guard) = (new ContextTarget(context), GuardedContext.For(context));
        if (!guard.Holdings.Contains(held) || guard.Unclaimed == held
            || guard.Holdings.Exists(other => other != held && other.IsReleased))
        {
            target.RequireIdle(context.ChangeTracker.Entries().Any()
                ? "its entities are older than the lock. Call ChangeTracker.Clear() first, or use a new context"
                : null);

            // Precedes the claim, so that the context refuses writes after a failure too.
            guard.Add(guard.Unclaimed = held);
        }

        await new ClaimWriter([held], target, cancellationToken).RunAsync().ConfigureAwait(false);
        guard.Unclaimed = guard.Unclaimed == held ? null : guard.Unclaimed;
    }
}
