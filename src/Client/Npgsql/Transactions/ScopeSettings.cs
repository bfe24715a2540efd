using System.Collections.Concurrent;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>What scopes derive from a connection string. It is cached, because parsing is slow.</summary>
/// <param name="EnlistsItself">The setting <c>Enlist</c>.</param>
/// <param name="OfObservers">The connection string of the separate connections, without the password.</param>
internal sealed record ScopeSettings(bool EnlistsItself, string OfObservers)
{
    // A connection string may contain a new password each time.
    private const int MaxCached = 256;
    private static readonly ConcurrentDictionary<(string Text, string Target), ScopeSettings> _cached = [];

    /// <summary>Returns the settings of a program's connection.</summary>
    public static ScopeSettings Of(NpgsqlConnection connection)
    {
        var (text, target) = (connection.ConnectionString, PrimaryTarget.Of(connection));
        if (_cached.TryGetValue((text, target), out var known))
        {
            return known;
        }

        var settings = new NpgsqlConnectionStringBuilder(text) { Password = null };
        var enlistsItself = settings.Enlist;
        (settings.Enlist, settings.NoResetOnClose) = (false, true);
        if (settings.Host?.Contains(',', StringComparison.Ordinal) == true)
        {
            settings.TargetSessionAttributes = target;
        }

        // Equal settings would select the program's pool, which may be full.
        settings.MaxPoolSize += settings.MaxPoolSize < int.MaxValue ? 1 : -1;
        if (_cached.Count >= MaxCached)
        {
            _cached.Clear();
        }

        return _cached[(text, target)] = new ScopeSettings(enlistsItself, settings.ConnectionString);
    }
}
