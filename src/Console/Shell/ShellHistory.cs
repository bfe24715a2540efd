using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Shell;

/// <summary>The history of typed lines, in a file that only its owner can read. Lines that contain credentials or begin with a space are not saved.</summary>
internal sealed class ShellHistory
{
    /// <summary>Maximum number of lines.</summary>
    internal const int MaxLines = 1_000;

    /// <summary>Longer lines are not saved, because they contain data rather than commands.</summary>
    internal const int MaxLineLength = 2_000;

    private readonly string? _file;
    private readonly List<string> _lines = [];
    private int _inFile;

    private ShellHistory(string? file) => _file = file;

    /// <summary>The lines, oldest first.</summary>
    internal IReadOnlyList<string> Lines => _lines;

    /// <summary>Returns the file from GK_HISTORY, or else one in the user's state directory. Returns null, which disables the history, when that variable is empty.</summary>
    internal static string? DefaultFile()
    {
        if (Environment.GetEnvironmentVariable("GK_HISTORY") is { } named)
        {
            return named.Length == 0 ? null : named;
        }

        var state = Environment.GetEnvironmentVariable("XDG_STATE_HOME");
        if (string.IsNullOrEmpty(state))
        {
            var homeDirectory = Environment.GetFolderPath(Environment.SpecialFolder.UserProfile);
            state = homeDirectory.Length == 0 ? null : Path.Combine(homeDirectory, ".local", "state");
        }

        return state is null ? null : Path.Combine(state, "gk", "history");
    }

    /// <summary>Reads the file. If it cannot be read, the history starts empty.</summary>
    internal static ShellHistory Load(string? file)
    {
        var history = new ShellHistory(file);
        try
        {
            if (file is not null && File.Exists(file))
            {
                using var lines = new StringReader(LimitedFile.ReadText(file));
                while (lines.ReadLine() is { } line)
                {
                    history._inFile++;
                    history.Remember(line);
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new ShellHistory(null);
        }

        return history;
    }

    internal void Add(string line)
    {
        if (!IsFit(line) || (_lines.Count > 0 && _lines[^1] == line))
        {
            return;
        }

        Remember(line);
        try
        {
            Save(line);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // An unwritable history must not prevent commands from running.
            _ = e;
        }
    }

    internal static bool IsFit(string line) =>
        line.Length is > 0 and <= MaxLineLength
        && !char.IsWhiteSpace(line[0])
        && !line.Any(char.IsControl)
        && !line.Contains("--auth", StringComparison.OrdinalIgnoreCase)
        && !line.Contains("addauth", StringComparison.OrdinalIgnoreCase)
        && !line.Contains("digest:", StringComparison.OrdinalIgnoreCase)
        && !line.Contains("--ticket", StringComparison.OrdinalIgnoreCase)
        && !line.Contains("password", StringComparison.OrdinalIgnoreCase);

    private void Remember(string line)
    {
        _lines.Add(line);
        if (_lines.Count > MaxLines)
        {
            _lines.RemoveAt(0);
        }
    }

    private void Save(string line)
    {
        if (_file is null)
        {
            return;
        }

        Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(_file))!);
        var mustRewrite = _inFile >= 2 * MaxLines;
        var options = new FileStreamOptions { Mode = mustRewrite ? FileMode.Create : FileMode.Append, Access = FileAccess.Write, Share = FileShare.ReadWrite };
        using var writer = new StreamWriter(PrivateFiles.Open(_file, options)) { NewLine = "\n" };
        foreach (var kept in mustRewrite ? _lines : [line])
        {
            writer.WriteLine(kept);
        }

        _inFile = mustRewrite ? _lines.Count : _inFile + 1;
    }
}
