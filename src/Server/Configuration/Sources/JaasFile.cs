using System.Globalization;
using System.Text;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads a JAAS file, which configures the login modules of Java programs: <c>Section { module.Class required key="value" …; };</c>.</summary>
internal static class JaasFile
{
    private const int MaxBytes = 1024 * 1024;
    private static readonly string[] Flags = ["required", "requisite", "sufficient", "optional"];

    /// <summary>Returns the modules of each section by its name.</summary>
    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    /// <exception cref="FormatException">The file is not text.</exception>
    /// <exception cref="JaasException">The file has a syntax error.</exception>
    public static IReadOnlyDictionary<string, IReadOnlyList<JaasModule>> Read(string path) => Parse(TextFileReader.Read(path, MaxBytes));

    public static IReadOnlyDictionary<string, IReadOnlyList<JaasModule>> Parse(string text)
    {
        var tokens = new JaasTokenizer(text);
        var sections = new Dictionary<string, IReadOnlyList<JaasModule>>(StringComparer.Ordinal);
        while (!tokens.AtEnd)
        {
            var line = tokens.Line;
            var name = tokens.Word("the name of a section");
            tokens.Mark('{', "after the name of a section");
            var modules = new List<JaasModule>();
            while (!tokens.TryMark('}'))
            {
                modules.Add(ReadModule(tokens));
            }

            tokens.Mark(';', "after a section");
            if (!sections.TryAdd(name, modules))
            {
                throw new JaasException(line, "this section is defined twice");
            }
        }

        return sections;
    }

    private static JaasModule ReadModule(JaasTokenizer tokens)
    {
        var first = tokens.Line;
        var name = tokens.Word("the class of a login module");
        var line = tokens.Line;
        if (!Flags.Contains(tokens.Word("required"), StringComparer.OrdinalIgnoreCase))
        {
            throw new JaasException(line, $"the class of a login module must be followed by {string.Join(", ", Flags[..^1])} or {Flags[^1]}");
        }

        var options = new List<(string, string, int)>();
        while (!tokens.TryMark(';'))
        {
            line = tokens.Line;
            var key = tokens.Word("an option, or a semicolon after the last one,");
            tokens.Mark('=', "after the name of an option");
            options.Add((key, tokens.Word("the value of an option"), line));
        }

        return new JaasModule(name, first, options);
    }
}

/// <summary>A JAAS file has a syntax error. The message contains no text of the file, because it could be a password.</summary>
internal sealed class JaasException(int line, string message) : Exception(message)
{
    /// <summary>The line of the error.</summary>
    public int Line => line;
}

/// <summary>A login module in a section of a <see cref="JaasFile"/>.</summary>
/// <param name="Name">The name of its class.</param>
/// <param name="Line">Its first line.</param>
/// <param name="Options">Keys and values in their order, each with its line. They can contain passwords.</param>
internal sealed record JaasModule(string Name, int Line, IReadOnlyList<(string Key, string Value, int Line)> Options)
{
    /// <summary>Returns the last value of a key, or null.</summary>
    public string? this[string key] => Options.LastOrDefault(o => o.Key == key).Value;

    /// <summary>Returns the class name and the line, but no options, because they can contain passwords.</summary>
    public override string ToString() => $"{Name} in line {Line}";
}

/// <summary>Splits a JAAS file into words and punctuation marks, with Java's comments and escapes.</summary>
internal sealed class JaasTokenizer
{
    private const string Marks = "{};=,";
    private readonly string _text;
    private int _at;
    private int _line = 1;

    public JaasTokenizer(string text)
    {
        _text = text;
        Skip();
    }

    public bool AtEnd => _at == _text.Length;

    /// <summary>The line of the next token.</summary>
    public int Line => _line;

    /// <summary>Consumes a punctuation mark if it is the next token.</summary>
    public bool TryMark(char mark)
    {
        if (AtEnd || _text[_at] != mark)
        {
            return false;
        }

        _at++;
        Skip();
        return true;
    }

    /// <summary>Consumes a required punctuation mark.</summary>
    public void Mark(char mark, string where)
    {
        if (!TryMark(mark))
        {
            throw Missing($"'{mark}' {where}");
        }
    }

    /// <summary>Consumes a word or a quoted text.</summary>
    public string Word(string what)
    {
        if (AtEnd || Marks.Contains(_text[_at], StringComparison.Ordinal))
        {
            throw Missing(what);
        }

        var line = _line;
        var word = _text[_at] is '"' or '\'' ? Quoted(_text[_at++]) : Plain();
        if (word.Contains(TextFileReader.Damaged, StringComparison.Ordinal))
        {
            throw new JaasException(line, "the line has characters that are not UTF-8");
        }

        Skip();
        return word;
    }

    private JaasException Missing(string what) => new(_line, AtEnd ? $"the file ends where {what} is expected" : $"{what} is missing here, or before this line");

    private string Plain()
    {
        var start = _at;
        while (!AtEnd && !char.IsWhiteSpace(_text[_at]) && !Marks.Contains(_text[_at], StringComparison.Ordinal) && _text[_at] is not ('"' or '\'') && !BeginsComment())
        {
            _at++;
        }

        return _text[start.._at];
    }

    private string Quoted(char end)
    {
        var value = new StringBuilder();
        while (!AtEnd && _text[_at] != '\n')
        {
            var c = _text[_at++];
            if (c == end)
            {
                return value.ToString();
            }

            value.Append(c == '\\' && !AtEnd && _text[_at] != '\n' ? Escaped() : c);
        }

        throw new JaasException(_line, "a quotation mark is not closed in this line");
    }

    private char Escaped()
    {
        var c = _text[_at++];
        if (c is < '0' or > '7')
        {
            return c switch { 'a' => '\a', 'b' => '\b', 'f' => '\f', 'n' => '\n', 'r' => '\r', 't' => '\t', 'v' => '\v', _ => c };
        }

        var max = c <= '3' ? 3 : 2;
        var code = c - '0';
        for (var digits = 1; digits < max && !AtEnd && _text[_at] is >= '0' and <= '7'; digits++)
        {
            code = (code * 8) + _text[_at++] - '0';
        }

        return (char)code;
    }

    private bool BeginsComment() => _text[_at] == '/' && _at + 1 < _text.Length && _text[_at + 1] is '/' or '*';

    private void Skip()
    {
        while (!AtEnd)
        {
            if (BeginsComment())
            {
                SkipComment();
            }
            else if (char.IsWhiteSpace(_text[_at]) || char.GetUnicodeCategory(_text[_at]) == UnicodeCategory.Format)
            {
                _line += _text[_at++] == '\n' ? 1 : 0;
            }
            else
            {
                return;
            }
        }
    }

    private void SkipComment()
    {
        var isLine = _text[_at + 1] == '/';
        var end = _text.IndexOf(isLine ? "\n" : "*/", _at + 2, StringComparison.Ordinal);
        if (end < 0 && !isLine)
        {
            throw new JaasException(_line, "a comment that starts here is not closed");
        }

        end = end < 0 ? _text.Length : isLine ? end : end + 2;
        _line += _text.AsSpan(_at, end - _at).Count('\n');
        _at = end;
    }
}
