using System.Globalization;
using GrainKeeper.Client;

namespace GrainKeeper.Console.Shell;

/// <summary>The shell's watches, and their events that are shown before the next prompt. Thread-safe.</summary>
internal sealed class WatchNotifications
{
    /// <summary>Maximum number of pending lines; further events are only counted.</summary>
    private const int MaxLines = 1_000;

    private readonly Lock _lock = new();
    private readonly Queue<string> _lines = new();
    private readonly Dictionary<string, IAsyncDisposable> _watches = new(StringComparer.Ordinal);
    private int _missed;

    /// <summary>The watched paths, sorted.</summary>
    internal IReadOnlyList<string> Paths
    {
        get
        {
            lock (_lock)
            {
                return [.. _watches.Keys.Order(StringComparer.Ordinal)];
            }
        }
    }

    internal static string Describe(WatchEvent happened) => $"{DateTime.UtcNow.ToString("HH:mm:ss.fff", CultureInfo.InvariantCulture)} {happened.Type} {happened.Path}";

    internal void Add(string line)
    {
        lock (_lock)
        {
            if (_lines.Count < MaxLines)
            {
                _lines.Enqueue(line);
            }
            else
            {
                _missed++;
            }
        }
    }

    /// <summary>Removes and returns the pending lines.</summary>
    internal IReadOnlyList<string> TakeAll()
    {
        lock (_lock)
        {
            List<string> taken = [.. _lines];
            if (_missed > 0)
            {
                taken.Add($"… and {_missed} more");
            }

            _lines.Clear();
            _missed = 0;
            return taken;
        }
    }

    /// <summary>Stores a watch until it is removed.</summary>
    /// <returns>The watch that it replaces, which the caller must dispose; null for none.</returns>
    internal IAsyncDisposable? AddWatch(string path, IAsyncDisposable watch)
    {
        lock (_lock)
        {
            _watches.Remove(path, out var before);
            _watches[path] = watch;
            return before;
        }
    }

    /// <summary>Removes a watch.</summary>
    /// <returns>The removed watch, which the caller must dispose; null when the path has no watch.</returns>
    internal IAsyncDisposable? RemoveWatch(string path)
    {
        lock (_lock)
        {
            _watches.Remove(path, out var watch);
            return watch;
        }
    }
}
