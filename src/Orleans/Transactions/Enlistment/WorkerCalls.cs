using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Delivers the outcomes of a recovery worker past the application's call filters. The worker has no user or tenant
/// that a filter might require. All other calls, and all calls of Orleans clients, still pass every filter.
/// </summary>
internal sealed class WorkerCalls : IIncomingGrainCallFilter
{
    private const string Key = "grainkeeper.worker";

    /// <summary>Registers the exemption. It includes filters that are added later.</summary>
    public static void Add(IServiceCollection services)
    {
        // The first incoming filter can skip the others, including that of the grain. An outgoing one cannot.
        services.Insert(0, ServiceDescriptor.Singleton<IIncomingGrainCallFilter, WorkerCalls>());

        // A server in the same silo also replaces the list that Orleans resolves. Each wraps an earlier list.
        var earlier = services.LastOrDefault(s => s.ServiceType == typeof(IEnumerable<IOutgoingGrainCallFilter>));
        services.AddSingleton<CreatedFilters>().AddSingleton<IEnumerable<IOutgoingGrainCallFilter>>(provider =>
        {
            var filters = (IEnumerable<IOutgoingGrainCallFilter>?)earlier?.Create(provider) ?? services
                .Where(s => s.ServiceType == typeof(IOutgoingGrainCallFilter) && !s.IsKeyedService)
                .Select(provider.GetRequiredService<CreatedFilters>().Create);
            return [.. filters.Select(filter => IsTracing(filter) ? filter : new Outgoing(filter))];
        });
    }

    /// <inheritdoc cref="WrittenStates.CommitAsync"/>
    public static async Task<string?> CommitAsync(string xid, IGrainFactory grains)
    {
        RequestContext.Set(Key, true);
        return await WrittenStates.Parse(xid)
            .CommitAsync(grain => grains.GetGrain(grain).AsReference<IEnlistedGrain>(), isApplied: false);
    }

    /// <summary>Aborts the states of an xid, and throws unless all have stored that.</summary>
    public static async Task AbortAsync(string xid, IGrainFactory grains)
    {
        RequestContext.Set(Key, true);
        var written = WrittenStates.Parse(xid);
        await Task.WhenAll(written.States.Select(
            s => grains.GetGrain(s.Grain).AsReference<IEnlistedGrain>().AbortAsync(s.Name, written.Id, isNamed: true)));
    }

    public Task Invoke(IIncomingGrainCallContext context) =>
        IsOfWorker(context) && context.SourceId is { } sender && sender.IsClient()
        && sender.Key.AsSpan().StartsWith("hosted-"u8)
            ? InvokeDirectlyAsync(context)
            : context.Invoke();

    private static bool IsTracing(object filter) =>
        filter.GetType().Name.StartsWith("ActivityPropagation", StringComparison.Ordinal);

    private static bool IsOfWorker(IGrainCallContext context) =>
        context.Request.GetInterfaceType() == typeof(IEnlistedGrain)
        && context.MethodName is nameof(IEnlistedGrain.CommitAsync) or nameof(IEnlistedGrain.AbortAsync)
        && RequestContext.Get(Key) is true;

    private static async Task InvokeDirectlyAsync(IIncomingGrainCallContext context) =>
        context.Response = await context.Request.Invoke();

    private sealed class CreatedFilters(IServiceProvider provider) : IDisposable
    {
        private readonly List<object?> _owned = [];

        public IOutgoingGrainCallFilter Create(ServiceDescriptor service)
        {
            var filter = service.Create(provider);
            _owned.Add(service.ImplementationInstance is null ? filter : null);
            return (IOutgoingGrainCallFilter)filter;
        }

        public void Dispose() => _owned.ForEach(filter => (filter as IDisposable)?.Dispose());
    }

    private sealed class Outgoing(IOutgoingGrainCallFilter filter) : IOutgoingGrainCallFilter
    {
        public Task Invoke(IOutgoingGrainCallContext context) =>
            IsOfWorker(context) ? context.Invoke() : filter.Invoke(context);
    }
}
