using System.Diagnostics;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Configuration;

/// <summary>Provides the snapshots of a <see cref="SubtreeCache"/> as keys, and reports when they are stale.</summary>
internal sealed partial class GrainKeeperConfigurationProvider(
    GrainKeeperConfigurationSource source, Func<GrainKeeperClientOptions, GrainKeeperClient> start)
    : ConfigurationProvider, IDisposable
{
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan StartPoll = TimeSpan.FromMilliseconds(20);

    private readonly string _path = Chroot.Node(source.Path);
    private readonly Lock _reporting = new();
    private readonly NodeKeys _keys = new(Chroot.Node(source.Path));
    private GrainKeeperClient? _client;
    private SubtreeCache? _cache;
    private volatile SubtreeSnapshot? _loaded;
    private string? _reported;

    /// <summary>Why the keys may differ from the tree; null if they follow it.</summary>
    internal string? Problem => _cache is { Current: var snapshot } ? Describe(snapshot) : null;

    /// <summary>Returns the providers of this kind in a configuration.</summary>
    internal static IEnumerable<GrainKeeperConfigurationProvider> In(IConfiguration? configuration) =>
        ((configuration as IConfigurationRoot)?.Providers ?? []).SelectMany(provider => provider switch
        {
            GrainKeeperConfigurationProvider own => [own],
            ChainedConfigurationProvider chained => In(chained.Configuration),
            _ => [],
        });

    public override void Load()
    {
        if (_cache is not null)
        {
            _cache.Check();
            return;
        }

        var client = _client = start(source.Client with { RenewSession = true, OverlapsAttempts = true });
        try
        {
            _cache = new SubtreeCache(client, _path, SubtreeCacheOptions.Largest with
            {
                MaxNodes = source.MaxNodes, Delay = source.ReloadDelay, ChecksAcls = true, OnlyTop = source.IsJson,
            });
            Take(source.Optional ? WaitBriefly(client, _cache) : Wait(client, _cache));
        }
        catch
        {
            // The program fails to start, and would not dispose of this provider.
            Dispose();
            throw;
        }

        _ = Task.Run(() => FollowAsync(client, _cache));
    }

    public override bool TryGet(string key, out string? value) => _keys.TryGet(key, out value);

    public override void Set(string key, string? value) => _keys.Set(key, value);

    public override IEnumerable<string> GetChildKeys(IEnumerable<string> earlierKeys, string? parentPath) =>
        _keys.Read(keys =>
        {
            Data = keys;
            return base.GetChildKeys(earlierKeys, parentPath);
        });

    public void Dispose() => _client?.DisposeAsync().AsTask().Wait(CloseTimeout);

    /// <summary>Logs to the host from now on, unless the source has a logger. Repeats the present problem.</summary>
    internal void UseLogger(ILogger logger)
    {
        lock (_reporting)
        {
            if (_client?.Session.Log is { Target: null } log)
            {
                (log.Target, _reported) = (logger, null);
                _client.Session.LogUnknownKeys();
                Report(Problem);
            }
        }
    }

    // The configuration interface is synchronous.
    private SubtreeSnapshot Wait(GrainKeeperClient client, SubtreeCache cache)
    {
        client.ConnectedAsync().GetAwaiter().GetResult();
        var snapshot = cache.GetAsync().GetAwaiter().GetResult();
        if (snapshot.Unreadable is [var path, ..])
        {
            throw new NoAuthException(Describe(snapshot)!, path);
        }

        if (ReadJson(snapshot, NewKeys()) is { } invalid)
        {
            throw new FormatException($"the configuration node {source.Path} cannot be used: {invalid}; correct it");
        }

        return snapshot.Nodes.Count > 0 ? snapshot : throw new InvalidOperationException(
            $"the configuration node {source.Path} does not exist: create it, or make the source optional");
    }

    /// <summary>Waits for the first snapshot, unless each server has refused the session or stayed silent.</summary>
    private SubtreeSnapshot WaitBriefly(GrainKeeperClient client, SubtreeCache cache)
    {
        using var end = new CancellationTokenSource();
        var (begun, loading) = (Stopwatch.GetTimestamp(), cache.GetAsync(end.Token));
        while (Task.WaitAny([loading], StartPoll) < 0)
        {
            if (client.State != ClientState.Connected && (client.ConnectionRefusal is not null
                || (client.Session.HaveAllFailed && Stopwatch.GetElapsedTime(begun) > source.Client.AttemptTimeout)))
            {
                end.Cancel();
            }
        }

        // The snapshot has the problem too.
        _ = loading.Exception;
        return cache.Current;
    }

    private async Task FollowAsync(GrainKeeperClient client, SubtreeCache cache)
    {
        try
        {
            await foreach (var snapshot in cache.ObserveAsync().ConfigureAwait(false))
            {
                try
                {
                    if (Take(snapshot))
                    {
                        OnReload();
                    }
                }
                catch (AggregateException e)
                {
                    // A subscriber has failed, perhaps on a value that it cannot bind. A corrected one is still loaded.
                    client.ReportCallbackFailure(e);
                }
            }
        }
        catch (GrainKeeperException e)
        {
            Report($"the configuration {_path} is no longer reloaded: {e.Message}");
        }
        catch (ObjectDisposedException)
        {
            // The provider was disposed of.
        }
    }

    /// <returns>Whether keys have changed.</returns>
    private bool Take(SubtreeSnapshot snapshot)
    {
        Report(Describe(snapshot));
        if (snapshot.Nodes.Count == 0 || snapshot.Set == _loaded?.Set || FindWithdrawn(snapshot) is not null)
        {
            return false;
        }

        var data = NewKeys();
        if (ReadJson(snapshot, data) is not null)
        {
            return false;
        }

        var hasChanged = source.IsJson ? _keys.Replace(data) : _keys.Update(snapshot.Set);
        _loaded = snapshot;
        return hasChanged;
    }

    private static Dictionary<string, string?> NewKeys() => new(StringComparer.OrdinalIgnoreCase);

    /// <inheritdoc cref="JsonKeys.Read"/>
    private string? ReadJson(SubtreeSnapshot snapshot, Dictionary<string, string?> keys) =>
        source.IsJson && snapshot.Find(_path) is { } node ? JsonKeys.Read(node.Data, keys) : null;

    /// <summary>Returns a node in use that has become unreadable. New values might not fit its old one.</summary>
    private string? FindWithdrawn(SubtreeSnapshot snapshot) =>
        snapshot.Unreadable.FirstOrDefault(path => _loaded?.Find(path) is not null);

    private string? Describe(SubtreeSnapshot snapshot)
    {
        const string Remedy = "this session's identities may not read it; change its ACL or the credentials";
        return snapshot switch
        {
            { Zxid: 0, Problem: TimeoutException } =>
                $"the configuration {_path} is not loaded: {_client?.ConnectFailures ?? "no server has answered"}",
            { Problem: { } problem } => $"the configuration {_path} is stale: {problem.Message}",
            _ when FindWithdrawn(snapshot) is { } path =>
                $"the configuration {_path} is stale because of {path}: {Remedy}",
            _ when ReadJson(snapshot, NewKeys()) is { } invalid =>
                $"the configuration {_path} is stale: {invalid}; the last values stay in effect until it is corrected",
            { Unreadable: [var path, ..] } => $"the configuration {_path} lacks {path}: {Remedy}",
            { Nodes.Count: 0 } when _loaded is not null =>
                $"the configuration {_path} is stale: its node was deleted, and the last values stay in effect",
            _ => null,
        };
    }

    private void Report(string? problem)
    {
        lock (_reporting)
        {
            if (problem == _reported)
            {
                return;
            }

            _reported = problem;
            var log = _client!.Session.Log;
            if (problem is null)
            {
                LogCurrent(log, _path);
            }
            else if (log.Target is not null)
            {
                LogProblem(log, problem);
            }
            else
            {
                Trace.TraceWarning(problem);
            }
        }
    }

    [LoggerMessage(11, LogLevel.Warning, "{Problem}")]
    private static partial void LogProblem(ILogger logger, string problem);

    [LoggerMessage(12, LogLevel.Information, "The configuration {Path} is up to date")]
    private static partial void LogCurrent(ILogger logger, string path);
}
