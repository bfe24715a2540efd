using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;

namespace GrainKeeper.Client.Transactions;

/// <summary>The steps that the program's interceptors of a context implement.</summary>
internal sealed class ContextInterceptors(DbContext context)
{
    private static readonly ConcurrentDictionary<(Type Interceptor, string Step), bool> _known = [];
    private readonly List<IInterceptor> _all =
    [
        .. context.GetService<IEnumerable<IInterceptor>>()
            .Concat(ContextTarget.InterceptorsOf(context.GetService<IDbContextOptions>()))
            .Where(each => each is not (GuardInterceptor or QueryTags or JoiningInterceptor)),
    ];

    /// <summary>One whose work a savepoint would skip, such as writing an outbox before a commit; or null.</summary>
    public Type? OfCommits =>
        Find<IDbTransactionInterceptor>("TransactionStart")
        ?? Find<IDbTransactionInterceptor>("TransactionCommitting");

    /// <summary>Whether one runs after a commit.</summary>
    public bool FollowCommits => Find<IDbTransactionInterceptor>("TransactionCommitted") is not null;

    /// <summary>One that runs before or after an opening; or null.</summary>
    public Type? OfOpenings => Find<IDbConnectionInterceptor>("ConnectionOpen");

    /// <summary>One that may choose the database of an opening; or null.</summary>
    public Type? BeforeOpenings => Find<IDbConnectionInterceptor>("ConnectionOpening");

    /// <summary>Whether one may change the session after an opening.</summary>
    public bool SetUp => Find<IDbConnectionInterceptor>("ConnectionOpened") is not null;

    /// <summary>Whether one may change a command, or run its own before it.</summary>
    public bool ChangeCommands => _all.Exists(each => each is IDbCommandInterceptor);

    private Type? Find<T>(string step) => _all.Find(each => each is T && _known.GetOrAdd(
        (each.GetType(), step),
        static key => key.Interceptor.GetInterfaceMap(typeof(T)).TargetMethods.Any(method =>
            method.DeclaringType!.Assembly != typeof(T).Assembly
            && method.Name.Contains(key.Step, StringComparison.Ordinal))))?.GetType();
}
