using System.Text;
using System.Text.RegularExpressions;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Evaluates shell scripts that consist of unconditional assignments. It runs no command.</summary>
internal sealed partial class ShellAssignments(IReadOnlyDictionary<string, string> environment)
{
    /// <summary>In a value, stands for a variable that is not set.</summary>
    public const string Unset = "\uE000";

    /// <summary>In a value, stands for text that only a shell can compute.</summary>
    public const string Unknown = "\uE001";

    private const int MaxValue = 128 * 1024;
    private const int MaxTotal = 16 * 1024 * 1024;

    private readonly HashSet<string> _exported = [.. environment.Keys];
    private string _text = string.Empty;
    private int _position;
    private int _total;
    private bool _exportsAll;

    /// <summary>The variables that the scripts have changed, each with the place of its last change.</summary>
    public Dictionary<string, Setting> Assigned { get; } = new(StringComparer.Ordinal);

    public string this[string name] =>
        Assigned.GetValueOrDefault(name)?.Value ?? environment.GetValueOrDefault(name, Unset);

    private char Next => _position < _text.Length ? _text[_position] : '\n';

    public bool IsExported(string name) => _exported.Contains(name);

    /// <summary>Applies a script up to the first statement that needs a shell.</summary>
    /// <returns>The file and line of that statement; null if the whole script was applied.</returns>
    /// <exception cref="FormatException">The values exceed a limit.</exception>
    public string? Apply(string file, string text)
    {
        (_text, _position) = (text, 0);
        for (var line = 1; _position < text.Length; _position++)
        {
            var (start, where) = (_position, $"{file}:{line}");
            if (!TryApplyStatement(where))
            {
                return where;
            }

            line += text.AsSpan(start.._position).Count('\n') + (Next == '\n' ? 1 : 0);
        }

        return null;
    }

    /// <summary>Returns the value of the word at a position; null if it needs a shell.</summary>
    public string? Expand(string text, int position)
    {
        (_text, _position) = (text, position);
        return ReadWord(string.Empty);
    }

    private bool TryApplyStatement(string where)
    {
        Take(Blanks());
        var (command, exports) = (Take(Command()).Value, new List<Setting>());
        for (Take(Blanks()); Next is not ('\n' or ';'); Take(Blanks()))
        {
            var target = Take(Target());
            var name = target.Groups["name"].Value;
            if (ReadWord(target.Groups["append"].Success ? this[name] : string.Empty) is not { } word)
            {
                return false;
            }

            switch (command, target.Success)
            {
                case ("", true):
                    Assigned[name] = new(name, word, where);
                    _exported.UnionWith(_exportsAll ? [name] : []);
                    break;
                case ("export", true):
                    exports.Add(new(name, word, where));
                    _exported.Add(name);
                    break;
                case ("export", false) when Name().IsMatch(word):
                    _exported.Add(word);
                    break;
                case ("unset", false) when Name().IsMatch(word):
                    Assigned[word] = new(word, Unset, where);
                    _exported.Remove(word);
                    break;
                case ("set", false) when ShellOption().IsMatch(word):
                    _exportsAll = word[0] is '-' or '+' && word.AsSpan().Contains('a') ? word[0] == '-' : _exportsAll;
                    break;
                case ("" or "export" or "unset" or "set", _):
                    return false;
            }
        }

        // A shell expands all arguments of export before it assigns the first one.
        exports.ForEach(variable => Assigned[variable.Key] = variable);
        return true;
    }

    /// <returns>The word without its quotes, and with the values of variables; null if it needs a shell.</returns>
    private string? ReadWord(string start)
    {
        var word = new StringBuilder(start);
        for (var isQuoted = false; ;)
        {
            if (word.Length > MaxValue || _total + word.Length > MaxTotal)
            {
                throw new FormatException($"a value exceeds {MaxValue} characters, or all values exceed {MaxTotal}");
            }

            if (!isQuoted && Next is ' ' or '\t' or '\n' or ';')
            {
                _total += word.Length;
                return word.ToString();
            }

            if (Next == '"')
            {
                (isQuoted, _position) = (!isQuoted, _position + 1);
            }
            else if (Take(isQuoted ? QuotedText() : UnquotedText()) is { Success: true } literal)
            {
                word.Append(literal.Groups["text"].ValueSpan);
            }
            else if (Take(Variable()) is { Success: true } variable)
            {
                var (value, other) = (this[variable.Groups["name"].Value], variable.Groups["default"]);
                word.Append(other.Success && !value.AsSpan().ContainsAnyExcept(Unset[0]) ? other.Value : value);
                _total += other.Success ? value.Length : 0;
            }
            else if (TrySkipSubstitution())
            {
                word.Append(Unknown[0]);
            }
            else
            {
                return null;
            }
        }
    }

    // Only one whose end is certain, which assigns no variable, and which contains no Java property.
    private bool TrySkipSubstitution()
    {
        var (start, ends) = (_position, new Stack<char>());
        do
        {
            var end = ends.Count > 0 ? ends.Peek() : default;
            if (ends.Count > 0 && Next == end)
            {
                ends.Pop();
                _position++;
            }
            else if (Take(Opening()).Value is [_, var bracket, ..])
            {
                ends.Push(bracket == '(' ? ')' : '}');
            }
            else if ((end, Next) is (')', '(') or (')' or '}', '"'))
            {
                ends.Push(Next == '(' ? ')' : '"');
                _position++;
            }
            else if (!Take(FlatSubstitution()).Success && (ends.Count == 0
                || !Take(end == ')' ? CommandPart() : end == '"' ? TextPart() : BracePart()).Success))
            {
                return false;
            }
        }
        while (ends.Count > 0);

        return !Property().IsMatch(_text.AsSpan(start.._position));
    }

    private Match Take(Regex pattern)
    {
        var match = pattern.Match(_text, _position);
        _position += match.Length;
        return match;
    }

    [GeneratedRegex(@"\G(?>[ \t]+|\\\n)*(?:#.*)?")]
    private static partial Regex Blanks();

    // The commands after set cannot change a variable.
    [GeneratedRegex(@"\G(?:export|unset|set|echo|ulimit|umask|mkdir)(?![^ \t\n;])")]
    private static partial Regex Command();

    [GeneratedRegex(@"\G(?<name>[A-Za-z_][A-Za-z0-9_]*)(?<append>\+)?=")]
    private static partial Regex Target();

    [GeneratedRegex(@"^[A-Za-z_][A-Za-z0-9_]*\z")]
    private static partial Regex Name();

    [GeneratedRegex(@"^(?:[-+][aeuxo]+|pipefail|errexit|nounset)\z")]
    private static partial Regex ShellOption();

    [GeneratedRegex("""\G(?:\\\n|\\(?<text>["$`\\])|(?<text>[^"$`\\]+|\\))""")]
    private static partial Regex QuotedText();

    [GeneratedRegex("""\G(?:\\\n|\\(?<text>.)|'(?<text>[^']*)'|(?<text>[^ \t\n;"'$`\\&|<>()]+))""")]
    private static partial Regex UnquotedText();

    [GeneratedRegex("""\G\$(?:(?<name>[A-Za-z_]\w*)|\{(?<name>[A-Za-z_]\w*)(?:-|:-(?<default>[^{}"'$`\\]*))?\})""")]
    private static partial Regex Variable();

    [GeneratedRegex(@"\G\$(?:\((?!\([^\n;]{0,200}?(?:\w *[-+*/%]?=|\+\+|--)[^\n;()]{0,200}\)\))|\{(?>\w+)(?!:?[=?]))")]
    private static partial Regex Opening();

    [GeneratedRegex(@"\G(?:`(?>[^`\\]+|\\.)*`|\$[0-9$])")]
    private static partial Regex FlatSubstitution();

    // A comment, a here-document or a pattern of case may contain a single parenthesis.
    [GeneratedRegex("""\G(?!(?<=[\s;&|(])(?:#|case\s)|<<|\$['({])(?:'[^']*'|\\[\s\S]|[^'`\\])""")]
    private static partial Regex CommandPart();

    [GeneratedRegex(@"\G(?!\$[({])(?:\\[\s\S]|[^`\\])")]
    private static partial Regex TextPart();

    [GeneratedRegex(@"\G(?!\$[({])(?:\\[\s\S]|[^'`\\])")]
    private static partial Regex BracePart();

    [GeneratedRegex(@"-D(?:\w+\.|[^\w\s])")]
    private static partial Regex Property();
}
