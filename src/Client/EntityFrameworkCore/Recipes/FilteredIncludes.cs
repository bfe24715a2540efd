using System.Data.Common;
using System.Linq.Expressions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Operators = Microsoft.EntityFrameworkCore.EntityFrameworkQueryableExtensions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Notices tracking queries that filter or sort a collection in <c>Include</c>. EF Core marks such a collection as
/// loaded, so a reload would add all other rows to it. A query is compiled once for all contexts, so it gets a tag.
/// </summary>
internal sealed class FilteredIncludes : DbCommandInterceptor, IQueryExpressionInterceptor
{
    private const string Tag = "GrainKeeper: filters ";

    internal static FilteredIncludes Instance { get; } = new();

    public Expression QueryCompilationStarting(Expression queryExpression, QueryExpressionEventData eventData)
    {
        var behavior = eventData.Context?.ChangeTracker.QueryTrackingBehavior;
        var marker = new Marker { Tracks = behavior is null or QueryTrackingBehavior.TrackAll };
        var marked = marker.Visit(queryExpression);
        return marker.Tracks ? marked : queryExpression;
    }

    public override InterceptionResult<DbDataReader> ReaderExecuting(
        DbCommand command, CommandEventData eventData, InterceptionResult<DbDataReader> result)
    {
        if (eventData.Context is { } context && command.CommandText.Contains(Tag, StringComparison.Ordinal))
        {
            GuardedContext.For(context).Filtered.UnionWith(
                command.CommandText.Split(Tag).Skip(1).Select(rest => rest.Split(['\r', '\n'], 2)[0]));
        }

        return result;
    }

    public override ValueTask<InterceptionResult<DbDataReader>> ReaderExecutingAsync(
        DbCommand command,
        CommandEventData eventData,
        InterceptionResult<DbDataReader> result,
        CancellationToken cancellationToken = default) => new(ReaderExecuting(command, eventData, result));

    private sealed class Marker : ExpressionVisitor
    {
        // Those of ThenInclude wait for their Include, because only that accepts a tagged source.
        private readonly List<string> _names = [];

        public bool Tracks { get; set; }

        protected override Expression VisitMethodCall(MethodCallExpression node)
        {
            var method = node.Method.DeclaringType == typeof(Operators) ? node.Method.Name : "";
            if (method is nameof(Operators.Include) or nameof(Operators.ThenInclude)
                && node.Arguments[1] is UnaryExpression { Operand: LambdaExpression path }
                && Filtered(path) is { } name)
            {
                _names.Add(name);
            }

            if (method == nameof(Operators.Include) && _names.Count > 0)
            {
                var tag = Expression.Constant(string.Join('\n', _names.Select(each => Tag + each)));
                _names.Clear();
                var source = Expression.Call(
                    typeof(Operators),
                    nameof(Operators.TagWith),
                    [node.Method.GetGenericArguments()[0]],
                    Visit(node.Arguments[0]),
                    tag);
                return node.Update(null, [source, node.Arguments[1]]);
            }

            // The outermost of these operators decides.
            var visited = base.VisitMethodCall(node);
            Tracks = method == nameof(Operators.AsTracking)
                || (Tracks && !method.StartsWith(nameof(Operators.AsNoTracking), StringComparison.Ordinal));
            return visited;
        }

        private static string? Filtered(LambdaExpression path)
        {
            var source = path.Body;
            while (source is MethodCallExpression { Arguments: [var inner, ..] } call
                && call.Method.DeclaringType != typeof(EF))
            {
                source = inner;
            }

            return source == path.Body ? null : NameOf(source);
        }

        private static string? NameOf(Expression navigation) => navigation switch
        {
            MemberExpression member => member.Member.Name,
            UnaryExpression conversion => NameOf(conversion.Operand),
            MethodCallExpression { Arguments: [_, ConstantExpression { Value: string name }] } => name,
            _ => null,
        };
    }
}
