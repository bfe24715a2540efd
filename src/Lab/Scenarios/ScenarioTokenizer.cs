using System.Globalization;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>Splits a line into words.</summary>
internal sealed class ScenarioTokenizer(int line, string text)
{
    private int _position;

    internal int Line => line;

    internal string Text => text;

    internal bool AtEnd => Rest.Length == 0;

    /// <summary>The rest of the line.</summary>
    internal string Rest => text[_position..].Trim();

    /// <summary>Reads the next word.</summary>
    /// <param name="what">The expected content, for the error.</param>
    internal string Word(string what)
    {
        if (!TryWord(out var word))
        {
            throw CreateError($"'{text}' ends where {what} is expected");
        }

        return word;
    }

    internal bool TryWord(out string word)
    {
        while (_position < text.Length && char.IsWhiteSpace(text[_position]))
        {
            _position++;
        }

        var start = _position;
        while (_position < text.Length && !char.IsWhiteSpace(text[_position]))
        {
            _position++;
        }

        word = text[start.._position];
        return word.Length > 0;
    }

    /// <summary>Reads the rest of the line, which must not be empty.</summary>
    internal string Remainder(string what)
    {
        var rest = Rest;
        _position = text.Length;
        return rest.Length > 0 ? rest : throw CreateError($"'{text}' ends where {what} is expected");
    }

    /// <summary>Skips the next word if it is the expected one.</summary>
    internal bool Skip(string expected)
    {
        var before = _position;
        if (TryWord(out var word) && word == expected)
        {
            return true;
        }

        _position = before;
        return false;
    }

    internal void Expect(string expected)
    {
        if (!Skip(expected))
        {
            throw CreateError($"'{text}': '{expected}' is expected before '{Rest}'");
        }
    }

    internal int Number(string what, int low, int high)
    {
        var word = Word(what);
        return int.TryParse(word, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number >= low && number <= high
            ? number
            : throw CreateError($"'{word}' is not a valid {what}: use {low} to {high}");
    }

    /// <summary>Reads a time such as 500ms or 2s, and returns it in microseconds.</summary>
    internal long Time(string what)
    {
        var word = Word(what);
        var (digits, unit) = word.EndsWith("ms", StringComparison.Ordinal) ? (word[..^2], EventLoop.Millisecond) : (word.TrimEnd('s'), EventLoop.Second);
        return word.EndsWith('s') && int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number * unit <= Scenario.MaxSeconds * EventLoop.Second
            ? number * unit
            : throw CreateError($"'{word}' is not a valid {what}: write for example 500ms or 2s, at most {Scenario.MaxSeconds}s");
    }

    internal void End()
    {
        if (!AtEnd)
        {
            throw CreateError($"'{Rest}' is unexpected at the end of '{text}': remove it");
        }
    }

    internal ScenarioException CreateError(string problem) => new(line, problem);
}
