using System.Linq.Expressions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Operators = Microsoft.EntityFrameworkCore.EntityFrameworkQueryableExtensions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Reports two kinds of <c>Include</c> in tracking queries to <see cref="NavigationHistory"/>: filtered and nested
/// ones. It uses <see cref="QueryTags"/>.
/// </summary>
internal sealed class IncludeObserver : IQueryExpressionInterceptor
{
    internal static IncludeObserver Instance { get; } = new();

    public Expression QueryCompilationStarting(Expression queryExpression, QueryExpressionEventData eventData)
    {
        var behavior = eventData.Context?.ChangeTracker.QueryTrackingBehavior;
        var marker = new Marker { Tracks = behavior is null or QueryTrackingBehavior.TrackAll };
        var marked = marker.Visit(queryExpression);
        return marker.Tracks ? marked : queryExpression;
    }

    private sealed class Marker : ExpressionVisitor
    {
        // Those of ThenInclude wait for their Include, because only that accepts a tagged source.
        private readonly List<string> _tags = [];

        public bool Tracks { get; set; }

        protected override Expression VisitMethodCall(MethodCallExpression node)
        {
            var method = node.Method.DeclaringType == typeof(Operators) ? node.Method.Name : string.Empty;
            if (method is nameof(Operators.Include) or nameof(Operators.ThenInclude))
            {
                Note(node.Arguments[1], isNested: method == nameof(Operators.ThenInclude));
            }

            if (method == nameof(Operators.Include) && _tags.Count > 0)
            {
                var tag = Expression.Constant(string.Join('\n', _tags));
                _tags.Clear();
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

        /// <summary>Returns the navigations of a path, in its order.</summary>
        private static string[] NamesOf(Expression? path) => path switch
        {
            MemberExpression member => [.. NamesOf(member.Expression), member.Member.Name],
            UnaryExpression unary => NamesOf(unary.Operand),
            LambdaExpression lambda => NamesOf(lambda.Body),
            ConstantExpression { Value: string text } => text.Split('.'),
            MethodCallExpression { Arguments: [var source, ..] } call => call.Method.DeclaringType == typeof(EF)
                ? [.. NamesOf(source), .. NamesOf(call.Arguments[^1])]
                : NamesOf(source),
            _ => [],
        };

        private void Note(Expression path, bool isNested)
        {
            var names = NamesOf(path);
            _tags.AddRange(names.Skip(isNested ? 0 : 1).Select(name => QueryTags.Includes + name));
            if (path is UnaryExpression { Operand: LambdaExpression { Body: MethodCallExpression call } }
                && call.Method.DeclaringType != typeof(EF))
            {
                _tags.AddRange(names.TakeLast(1).Select(name => QueryTags.Filters + name));
            }
        }
    }
}
