using System.Reflection;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.EntityFrameworkCore.Storage.Internal;

namespace GrainKeeper.Client.Transactions;

/// <summary>Serves the methods of <c>DbContext.Database</c>, so that <c>GetDbConnection()</c> joins.</summary>
internal sealed record JoiningFacade : RelationalDatabaseFacadeDependencies
{
    private readonly JoiningContext _joining;
    private bool _buildsCommand;

    public JoiningFacade(RelationalDatabaseFacadeDependencies original, JoiningContext joining)
        : base(original) => _joining = joining;

    public override IExecutionStrategyFactory ExecutionStrategyFactory => _joining.Named is null
        ? base.ExecutionStrategyFactory
        : new JoiningStrategy.Factory(base.ExecutionStrategyFactory, _joining);

    // ExecuteSql reads this and then the connection, on which it creates its command before it opens it. In the other
    // order it would join like GetDbConnection(), and the program's own call would return a connection that is refused.
    public override IRawSqlCommandBuilder RawSqlCommandBuilder
    {
        get
        {
            _buildsCommand = true;
            return base.RawSqlCommandBuilder;
        }
    }

    public override IRelationalConnection RelationalConnection =>
        Interlocked.Exchange(ref _buildsCommand, false) || _joining.Named is null
            ? base.RelationalConnection
            : field ??= Observer.Of(_joining);

    /// <summary>Passes all calls on, except the one that takes the connection.</summary>
    internal class Observer : DispatchProxy
    {
        private JoiningContext _joining = null!;

        public static IRelationalConnection Of(JoiningContext joining)
        {
            var proxy = Create<IRelationalConnection, Observer>();
            ((Observer)(object)proxy)._joining = joining;
            return proxy;
        }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == "get_DbConnection"
                ? _joining.Take()
                : targetMethod.Invoke(_joining.Relational, BindingFlags.DoNotWrapExceptions, null, args, null);
    }
}
