using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Finds SQL that changes a setting of its session: a statement <c>SET</c>, or a call of <c>set_config</c>. It skips
/// comments and quoted text as the database does. It cannot see what functions and procedures do.
/// </summary>
internal ref struct SettingSearch
{
    // Limits the nesting of SQL in literals, and so the time.
    private const int MaxDepth = 4;
    private readonly bool _isMySql;

    // The quotes within which a backslash escapes the next character.
    private readonly string _escaping;
    private readonly int _depth;
    private ReadOnlySpan<char> _rest;
    private bool _isMalformed;

    private SettingSearch(ReadOnlySpan<char> sql, bool isMySql, string escaping, int depth)
    {
        _rest = sql;
        (_isMySql, _escaping, _depth) = (isMySql, escaping, depth);
    }

    public static bool Finds(string sql, SqlDialect dialect)
    {
        if (!sql.Contains("set", StringComparison.OrdinalIgnoreCase))
        {
            return false;
        }

        // A session may have NO_BACKSLASH_ESCAPES, ANSI_QUOTES or standard_conforming_strings = off.
        var isMySql = dialect == SqlDialect.MySql;
        return new SettingSearch(sql, isMySql, isMySql ? "'\"" : string.Empty, 0).Run()
            || (sql.Contains('\\', StringComparison.Ordinal)
                && (FindsInMode("'") || (isMySql && FindsInMode(string.Empty))));

        bool FindsInMode(string escaping)
        {
            var search = new SettingSearch(sql, isMySql, escaping, 0);
            return search.Run() && !search._isMalformed;
        }
    }

    private static bool Is(ReadOnlySpan<char> token, params ReadOnlySpan<string> words)
    {
        foreach (var word in words)
        {
            if (token.Equals(word, StringComparison.OrdinalIgnoreCase))
            {
                return true;
            }
        }

        return false;
    }

    private static bool IsLetter(char c) => char.IsAsciiLetterOrDigit(c) || c is '_' or > '\x7f';

    /// <param name="isFirst">Whether the text begins with a statement, instead of continuing one.</param>
    private bool Run(bool isFirst = true)
    {
        var (isFound, runsText, continues) = (false, false, false);
        for (var token = Next(out var text); !token.IsEmpty; token = Next(out text))
        {
            // These statements run their literals.
            runsText = token is not ";" && (runsText || (isFirst && Is(token, "DO", "EXECUTE", "PREPARE")));
            isFound |= (isFirst && Is(token, "SET") && Lasts())
                || (Is(token, "set_config") && Peek() is "(")
                || (runsText && !text.IsEmpty && FindsIn(text, token[^1], !continues));

            // A later literal is appended to the earlier ones, or is their argument.
            continues = runsText && (text.IsEmpty ? continues : !text.TrimEnd().EndsWith(';'));

            // The words precede a statement in a block, or in SET STATEMENT.
            isFirst = token is ";" || Is(token, "BEGIN", "ATOMIC", "THEN", "ELSE", "LOOP", "FOR");
        }

        return isFound;
    }

    private readonly bool FindsIn(ReadOnlySpan<char> text, char quote, bool isFirst)
    {
        var sql = quote == '$'
            ? text
            : text.ToString().Replace($"{quote}{quote}", $"{quote}", StringComparison.Ordinal);
        return _depth == MaxDepth || new SettingSearch(sql, _isMySql, _escaping, _depth + 1).Run(isFirst);
    }

    /// <summary>Follows a <c>SET</c>. Returns whether that outlasts its statement and the commit.</summary>
    private readonly bool Lasts()
    {
        var ahead = this;
        var name = ahead.Next(out _);
        if (!_isMySql || !Is(name, "autocommit"))
        {
            return !Is(name, _isMySql ? "STATEMENT" : "CONSTRAINTS");
        }

        // The provider for MySQL sets this before a save. A further assignment may follow.
        return ahead.Next(out _) is not "=" || ahead.Next(out _).IsEmpty || ahead.Next(out _) is not ("" or ";");
    }

    private readonly ReadOnlySpan<char> Peek()
    {
        var ahead = this;
        return ahead.Next(out _);
    }

    /// <summary>Returns the next word, quoted text or other character; nothing at the end.</summary>
    /// <param name="text">The content of quoted text.</param>
    private ReadOnlySpan<char> Next(out ReadOnlySpan<char> text)
    {
        text = default;
        for (_rest = _rest.TrimStart(); MeasureComment() is > 0 and var comment;)
        {
            _rest = _rest[comment..].TrimStart();
        }

        var length = _rest switch
        {
            [] => 0,
            ['\'' or '"', ..] => MeasureQuoted(0, _escaping.Contains(_rest[0], StringComparison.Ordinal), out text),
            ['`', ..] when _isMySql => MeasureQuoted(0, escapes: false, out text),
            ['E' or 'e', '\'', ..] when !_isMySql => MeasureQuoted(1, escapes: true, out text),
            ['$', ..] when !_isMySql => MeasureDollarQuoted(out text),
            _ => MeasureWord(),
        };
        var token = _rest[..length];
        _rest = _rest[length..];
        _isMalformed |= token is "\\";
        return token;
    }

    private readonly int MeasureWord()
    {
        var length = 0;
        while (length < _rest.Length && (IsLetter(_rest[length]) || _rest[length] == '$'))
        {
            length++;
        }

        return Math.Max(length, 1);
    }

    private int MeasureQuoted(int start, bool escapes, out ReadOnlySpan<char> text)
    {
        var quote = _rest[start];
        for (var i = start + 1; i < _rest.Length; i++)
        {
            if (_rest[i] == quote && !_rest[(i + 1)..].StartsWith(quote))
            {
                text = _rest[(start + 1)..i];
                return i + 1;
            }

            i += _rest[i] == quote || (escapes && _rest[i] == '\\') ? 1 : 0;
        }

        text = default;
        _isMalformed = true;
        return _rest.Length;
    }

    private readonly int MeasureDollarQuoted(out ReadOnlySpan<char> text)
    {
        text = default;
        var end = 1;
        while (end < _rest.Length && IsLetter(_rest[end]))
        {
            end++;
        }

        // Otherwise it is a parameter, such as $1.
        if (!_rest[end..].StartsWith('$') || char.IsAsciiDigit(_rest[1]))
        {
            return end;
        }

        var tag = _rest[..(end + 1)];
        var length = _rest[tag.Length..].IndexOf(tag);
        text = length < 0 ? default : _rest.Slice(tag.Length, length);
        return length < 0 ? _rest.Length : length + (2 * tag.Length);
    }

    /// <summary>Returns the length of the comment that comes next, or 0.</summary>
    private readonly int MeasureComment() => _rest switch
    {
        ['-', '-', ..] when !_isMySql => Through(_rest.IndexOfAny('\n', '\r')),
        ['#', ..] or ['-', '-', <= ' ', ..] when _isMySql => Through(_rest.IndexOf('\n')),

        // MySQL and MariaDB run the content of these, which may follow a version.
        ['/', '*', '!', ..] or ['/', '*', 'M', '!', ..] when _isMySql => MeasureVersion(_rest.IndexOf('!') + 1),
        ['/', '*', ..] => MeasureBlock(),
        ['*', '/', not '*', ..] or ['*', '/'] when _isMySql => 2,
        _ => 0,
    };

    private readonly int Through(int last) => last < 0 ? _rest.Length : last + 1;

    private readonly int MeasureVersion(int start) =>
        _rest[start..].IndexOfAnyExceptInRange('0', '9') is >= 0 and var digits ? start + digits : _rest.Length;

    // Only PostgreSQL nests them.
    private readonly int MeasureBlock()
    {
        var (length, open) = (2, 1);
        while (open > 0 && length < _rest.Length)
        {
            var change = _rest[length..] switch
            {
                ['*', '/', ..] => -1,
                ['/', '*', ..] when !_isMySql => 1,
                _ => 0,
            };
            (length, open) = (length + (change == 0 ? 1 : 2), open + change);
        }

        return length;
    }
}
