using System.Text.RegularExpressions;

namespace GrainKeeper.Client.Transactions;

/// <summary>Classifies SQL by its keywords. It cannot see what functions do.</summary>
internal static partial class StatementText
{
    private const RegexOptions Options =
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.Singleline;

    /// <summary>Whether a command rolls back its whole transaction.</summary>
    public static bool RollsBack(string sql) => Rollback().IsMatch(sql) && Rollback().IsMatch(KeywordsOf(sql));

    /// <summary>Whether a command changes data or a schema.</summary>
    public static bool Writes(string sql) => Write().IsMatch(KeywordsOf(sql));

    private static string KeywordsOf(string sql) => Quoted().Replace(sql, " ");

    [GeneratedRegex("""\bE'(?>\\.|[^'])*'?|'[^']*'?|"[^"]*"?|(\$\w*\$).*?(\1|\z)|--[^\n]*|/\*.*?(\*/|\z)""", Options)]
    private static partial Regex Quoted();

    [GeneratedRegex(
        @"\b(?<=(^|[;\n/])\s*)(ROLLBACK|ABORT)(\s+(WORK|TRANSACTION))?\s*(;|\z|--|/\*|AND\s+(NO\s+)?CHAIN|BEGIN|START)",
        Options)]
    private static partial Regex Rollback();

    [GeneratedRegex(
        @"\b(INTO|DELETE\s+FROM|(?<=(^|[;()\n])\s*)(?<!FOR\s+)UPDATE|(?<=(^|;)\s*)"
            + @"(CALL|DO|CREATE|ALTER|DROP|TRUNCATE|GRANT|REVOKE|REFRESH|COMMENT|COPY))\b",
        Options)]
    private static partial Regex Write();
}
