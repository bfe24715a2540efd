using System.Linq.Expressions;
using System.Text.RegularExpressions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Query;

namespace GrainKeeper.Client.Recipes;

/// <summary>Classifies the program's own SQL by its keywords. In doubt, a query counts as a write.</summary>
internal static class RawSql
{
    private const string Internals = "Microsoft.EntityFrameworkCore.Query.Internal.";
    private const string InRelational = ", Microsoft.EntityFrameworkCore.Relational";
    private const string FromSql = "FromSqlQueryRootExpression";
    private const string SqlQuery = "SqlQueryRootExpression";
    private const string Gap = @"(\s|--[^\n]*\n|/\*.*?\*/)*";
    private const string Start = "(^|;)" + Gap;

    private static readonly Regex _select = Pattern(@"^(\s|\(|--[^\n]*\n|/\*.*?\*/)*(SELECT|WITH|VALUES|TABLE)\b");

    // Literals, quoted names, comments and row locks.
    private static readonly Regex _inert = Pattern(
        """'[^']*'|"[^"]*"|`[^`]*`|--[^\r\n]*|/\*.*?\*/|\bFOR\s+(NO\s+KEY\s+)?UPDATE\b""");

    // With these, the end of a literal or comment depends on the database.
    private static readonly Regex _ambiguous = Pattern("""\\['"]|\$\w*\$|#[^\n]*['"`]|/\*M?!""");

    private static readonly Regex _write = Pattern(
        @";\s*\S|\b(INSERT|UPDATE|DELETE|MERGE|INTO|EXEC|EXECUTE|CREATE|ALTER|DROP|TRUNCATE\s+TABLE|COMMIT)\b");

    private static readonly Regex _control = Pattern(
        Start + @"((COMMIT|ROLLBACK|ABORT|XA|(START|PREPARE)\s+TRANSACTION)\b|BEGIN\s*(;|$|TRAN|WORK))");

    private static readonly Regex _implicitCommit = Pattern(
        Start + @"(CALL|EXECUTE|CREATE|ALTER|DROP|TRUNCATE|RENAME|LOCK|GRANT|REVOKE|ANALYZE|OPTIMIZE|REPAIR|FLUSH"
            + @"|SET\b[^;]*\bAUTOCOMMIT\s*=\s*(1|ON|TRUE))\b");

    private static readonly Regex _procedure = Pattern(@"\b(CALL|EXEC|EXECUTE|COMMIT)\b|" + Start + @"END\b");

    // The constant names keep the classes in a trimmed program.
    private static readonly Lazy<IInterceptor> _marker = new(() => CreateMarker(
        Type.GetType(Internals + FromSql + InRelational) ?? FindMoved(FromSql),
        Type.GetType(Internals + SqlQuery + InRelational) ?? FindMoved(SqlQuery)));

    /// <summary>Tags raw queries that could write. EF Core reports most of their commands as LINQ queries.</summary>
    internal static IInterceptor QueryMarker => _marker.Value;

    /// <exception cref="NotSupportedException">The marker would miss one of these classes of raw queries.</exception>
    internal static IInterceptor CreateMarker(params Type?[] roots) => roots.All(IsRaw)
        ? new Marker()
        : throw new NotSupportedException(
            "with this version of EF Core, the guard cannot notice writes in FromSql and SqlQuery: "
            + "use EF Core 10, or upgrade GrainKeeper");

    internal static bool EndsTransaction(string sql, SqlDialect dialect) =>
        _control.IsMatch(sql) || (dialect == SqlDialect.MySql && _implicitCommit.IsMatch(sql));

    /// <summary>Whether it runs a procedure or block, which could commit before the last check.</summary>
    internal static bool CallsProcedure(string sql) => _procedure.IsMatch(sql);

    /// <summary>Whether it is a single query. As in LINQ, its functions count as reads.</summary>
    internal static bool OnlyReads(string sql) =>
        _select.IsMatch(sql) && !_write.IsMatch(_ambiguous.IsMatch(sql) ? sql : _inert.Replace(sql, " "));

    private static Type? FindMoved(string name) =>
        Array.Find(typeof(RelationalQueryableExtensions).Assembly.GetTypes(), type => type.Name == name);

    private static bool IsRaw(Type? type) => type is not null
        && type.IsSubclassOf(typeof(QueryRootExpression)) && type.Name.Contains("SqlQuery", StringComparison.Ordinal);

    private static Regex Pattern(string text) => new(
        text,
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.Singleline
            | RegexOptions.ExplicitCapture | RegexOptions.NonBacktracking);

    private sealed class Marker : ExpressionVisitor, IQueryExpressionInterceptor
    {
        public Expression QueryCompilationStarting(Expression queryExpression, QueryExpressionEventData eventData) =>
            Visit(queryExpression);

        // The classes for FromSql and SqlQuery are not part of EF Core's public API.
        protected override Expression VisitExtension(Expression node) =>
            node is QueryRootExpression root && IsRaw(root.GetType())
            && !(root.GetType().GetProperty("Sql")?.GetValue(root) is string sql && OnlyReads(sql))
                ? Expression.Call(
                    typeof(EntityFrameworkQueryableExtensions),
                    nameof(EntityFrameworkQueryableExtensions.TagWith),
                    [root.ElementType],
                    root,
                    Expression.Constant(QueryTags.MayWrite))
                : base.VisitExtension(node);
    }
}
