using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Common;

/// <summary>
/// Checks that stay active in Release builds. If one fails, the state of this server can no longer be trusted, and the host must end the process.
/// </summary>
internal static class Invariant
{
    /// <summary>Throws if <paramref name="condition"/> is false.</summary>
    /// <exception cref="InvariantViolationException">The condition is false.</exception>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void That(
        [DoesNotReturnIf(false)] bool condition,
        [CallerArgumentExpression(nameof(condition))] string? what = null)
    {
        if (!condition)
        {
            Fail(what ?? "invariant violated");
        }
    }

    /// <summary>Throws if <paramref name="condition"/> is false. The message is formatted only in that case.</summary>
    /// <exception cref="InvariantViolationException">The condition is false.</exception>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void That(
        [DoesNotReturnIf(false)] bool condition,
        [InterpolatedStringHandlerArgument(nameof(condition))] ref InvariantMessage message)
    {
        if (!condition)
        {
            Fail(message.ToString());
        }
    }

    [DoesNotReturn]
    private static void Fail(string message) => throw new InvariantViolationException(message);
}

/// <summary>Formats the message of <see cref="Invariant"/> only when the check has failed, so that a passing check costs one branch.</summary>
/// <remarks>
/// Each check puts a variable of this type on the stack of the calling method. So the type has only one field, and formatting is never inlined. Otherwise
/// even a passing check would clear and copy the formatter's state, and the calling method would be several times as large.
/// </remarks>
[InterpolatedStringHandler]
internal ref struct InvariantMessage
{
    private string? _text;

    /// <summary>Called by the compiler.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public InvariantMessage(int literalLength, int formattedCount, bool condition, out bool shouldAppend) => shouldAppend = !condition;

    /// <summary>Called by the compiler.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void AppendLiteral(string value) => _text += value;

    /// <summary>Called by the compiler.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void AppendFormatted<T>(T value) => AppendFormatted(value, format: null);

    /// <summary>Called by the compiler.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void AppendFormatted<T>(T value, string? format)
    {
        var formatter = new DefaultInterpolatedStringHandler(literalLength: 0, formattedCount: 1);
        formatter.AppendFormatted(value, format);
        _text += formatter.ToStringAndClear();
    }

    /// <summary>The message; empty if the check has passed.</summary>
    public override readonly string ToString() => _text ?? string.Empty;
}
