using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;
using static Microsoft.CodeAnalysis.CSharp.SyntaxKind;

namespace GrainKeeper.Mutations;

/// <summary>In the order of application: a boundary needs the comparison as it was written.</summary>
internal enum Change
{
    Boundary,
    True,
    False,
}

/// <summary>One change of a condition, or of one of its operands. Side effects of the condition remain.</summary>
internal sealed record Mutation(ExpressionSyntax Condition, Change Change)
{
    public static IEnumerable<Mutation> AllIn(SyntaxTree file) =>
        from condition in file.GetRoot().DescendantNodes().OfType<ExpressionSyntax>()
        where IsCondition(condition)
        from change in Enum.GetValues<Change>()
        where change != Change.Boundary || IsOrdering(condition)
        where change != Change.True || !ControlsLoop(condition) // Any test would find an endless loop.
        select new Mutation(condition, change);

    /// <summary>The new code asks the switch only if the mutation would change the value.</summary>
    public ExpressionSyntax Apply(ExpressionSyntax code, int number, SemanticModel model)
    {
        var on = $"global::GrainKeeper.Common.MutationSwitch.Is({number})";
        return SyntaxFactory.ParseExpression(Change switch
        {
            Change.True => $"(({code}) || {on})",
            Change.False => $"(({code}) && !{on})",
            _ => MoveBoundary((BinaryExpressionSyntax)code),
        }).WithTriviaFrom(code);

        string MoveBoundary(BinaryExpressionSyntax comparison)
        {
            // In a variable, a constant would lose its implicit conversions.
            var isConstant = model.GetConstantValue(((BinaryExpressionSyntax)Condition).Right).HasValue;
            var (a, b) = ($"left{number}", isConstant ? $"({comparison.Right})" : $"right{number}");
            var sign = comparison.OperatorToken.Text;
            return $"(({comparison.Left}) is var {a} && ({comparison.Right}) is var right{number}"
                + $" && ({a} {sign} {b}) != (({a} <= {b}) && ({a} >= {b}) && {on}))";
        }
    }

    public override string ToString()
    {
        var place = Condition.GetLocation().GetLineSpan();
        var code = string.Join(' ', Condition.ToString().Split('\n', StringSplitOptions.TrimEntries));
        return $"{place.Path}:{place.StartLinePosition.Line + 1} {Change}: {code}";
    }

    private static bool IsCondition(ExpressionSyntax code) =>
        code is not (LiteralExpressionSyntax or ParenthesizedExpressionSyntax)
        && (IsLogical(code) || IsOrdering(code) || ControlsLoop(code)
            || code.Kind() is EqualsExpression or NotEqualsExpression or IsExpression or IsPatternExpression
            || IsLogical(code.Parent!)
            || code.Parent is IfStatementSyntax or WhenClauseSyntax or CatchFilterClauseSyntax
            || (code.Parent as ConditionalExpressionSyntax)?.Condition == code);

    private static bool IsLogical(SyntaxNode code) => code.Kind() is LogicalAndExpression or LogicalOrExpression;

    private static bool IsOrdering(SyntaxNode code) => code.Kind()
        is LessThanExpression or LessThanOrEqualExpression or GreaterThanExpression or GreaterThanOrEqualExpression;

    private static bool ControlsLoop(SyntaxNode code) =>
        code.Parent is WhileStatementSyntax or DoStatementSyntax
        || (code.Parent as ForStatementSyntax)?.Condition == code;
}
