using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>Prepares contexts for endpoints with <c>JoinTransaction</c>.</summary>
public static class JoiningContextOptions
{
    /// <summary>
    /// Lets a context join the transaction of a request. Its own transactions then become savepoints. In other requests
    /// it behaves as without this call.
    /// </summary>
    public static DbContextOptionsBuilder UseGrainKeeperTransactions(this DbContextOptionsBuilder options)
    {
        ArgumentNullException.ThrowIfNull(options);
        var observer = InjectedContext.FailureObserver.Instance;
        return options.Options.FindExtension<CoreOptionsExtension>()?.Interceptors?.Contains(observer) == true
            ? options
            : options.AddInterceptors(observer)
                .ReplaceService<IDbContextTransactionManager, BranchTransactionManager>();
    }

    /// <inheritdoc cref="UseGrainKeeperTransactions(DbContextOptionsBuilder)"/>
    public static DbContextOptionsBuilder<TContext> UseGrainKeeperTransactions<TContext>(
        this DbContextOptionsBuilder<TContext> options)
        where TContext : DbContext =>
        (DbContextOptionsBuilder<TContext>)UseGrainKeeperTransactions((DbContextOptionsBuilder)options);
}
