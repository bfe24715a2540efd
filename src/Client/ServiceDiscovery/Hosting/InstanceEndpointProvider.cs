using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.ServiceDiscovery;

namespace GrainKeeper.Client.Hosting;

/// <summary>Provides the instances of one service from a cache. During an outage the last known ones remain.</summary>
internal sealed partial class InstanceEndpointProvider : IServiceEndpointProvider
{
    private readonly TaskCompletionSource _loaded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ServiceEndpointQuery _query;
    private readonly string _path;
    private readonly ILogger _logger;
    private readonly SubtreeCache _cache;
    private readonly Task<Task> _firstLoad;
    private ConfigurationReloadToken _change = new();

    public InstanceEndpointProvider(IGrainKeeperClient client, string path, ServiceEndpointQuery query, ILogger logger)
    {
        (_query, _path, _logger, _cache) = (query, path, logger, new SubtreeCache(client, path));
        var limit = GrainKeeperClient.Of(client).Session.Options.AttemptTimeout;
        _firstLoad = Task.WhenAny(_loaded.Task, Task.Delay(limit));
        _ = FollowAsync();
    }

    public async ValueTask PopulateAsync(IServiceEndpointBuilder endpoints, CancellationToken cancellationToken)
    {
        if (endpoints.Endpoints.Count > 0)
        {
            return;
        }

        await _firstLoad.WaitSharedAsync(cancellationToken).ConfigureAwait(false);

        // The token is taken before the snapshot, so that no change is missed.
        endpoints.AddChangeToken(Volatile.Read(ref _change));
        var snapshot = _cache.Current;
        if (snapshot.IsStale || snapshot.Unreadable.Count > 0)
        {
            LogIncomplete(_path, snapshot.Problem?.Message ?? $"the session may not read {snapshot.Unreadable[0]}");
        }

        var urls = snapshot.ChildrenOf(_path).SelectMany(node => node.GetText().Split('\n'))
            .Select(line => Uri.TryCreate(line, UriKind.Absolute, out var url) && url.Host.Length > 0 ? url : null)
            .OfType<Uri>()
            .Distinct()
            .ToList();

        // Of a query such as https+http://orders, the first scheme that has instances applies.
        var scheme = _query.IncludedSchemes.FirstOrDefault(s => urls.Exists(url => url.Scheme == s));
        var allowsAll = !_query.ToString()!.Contains("://", StringComparison.Ordinal);
        foreach (var url in urls.Where(url => allowsAll || url.Scheme == scheme))
        {
            if (ServiceEndpoint.TryParse(url.AbsoluteUri, out var endpoint))
            {
                endpoint.Features.Set<IServiceEndpointProvider>(this);
                endpoints.Endpoints.Add(endpoint);
            }
        }
    }

    public ValueTask DisposeAsync() => _cache.DisposeAsync();

    public override string ToString() => "GrainKeeper";

    private async Task FollowAsync()
    {
        try
        {
            await foreach (var _ in _cache.ObserveAsync().ConfigureAwait(false))
            {
                Interlocked.Exchange(ref _change, new()).OnReload();
                _loaded.TrySetResult();
            }
        }
        catch (GrainKeeperException e)
        {
            LogIncomplete(_path, e.Message);
        }
        catch (ObjectDisposedException)
        {
            // The host has closed its client.
        }
    }

    [LoggerMessage(1, LogLevel.Warning, "The instances of {Path} may be outdated or incomplete: {Problem}")]
    private partial void LogIncomplete(string path, string problem);
}

/// <summary>Creates providers for service names. Named endpoints and names with dots are left to others.</summary>
internal sealed class InstanceEndpointProviderFactory(IGrainKeeperClient client, string path, ILogger logger)
    : IServiceEndpointProviderFactory
{
    public bool TryCreateProvider(
        ServiceEndpointQuery query, [NotNullWhen(true)] out IServiceEndpointProvider? provider)
    {
        provider = query.EndpointName is null && GrainKeeperDiscoveryHosting.NameOf(query.ServiceName) is { } name
            ? new InstanceEndpointProvider(client, Chroot.Child(path, name), query, logger)
            : null;
        return provider is not null;
    }
}
