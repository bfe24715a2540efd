using GrainKeeper.Client.Scheduling;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The services of a request with a transaction. They stay until its actions of <c>AfterCommit</c> have run, which is
/// after the response. Otherwise these would find a disposed context, or one that a pool has given to another request.
/// </summary>
/// <remarks>
/// They also stay until an open branch has ended, if it has received a connection. Waiting in the request instead would
/// block the next one on its HTTP connection.
/// </remarks>
internal sealed class HeldServices(IServiceScopeFactory scopes) : IServiceScopeFactory, IServiceScope, IAsyncDisposable
{
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private AsyncServiceScope _scope;
    private bool _hasScope;
    private Task? _users;

    public IServiceProvider ServiceProvider => _scope.ServiceProvider;

    /// <summary>Precedes all other middleware, because the first use of the services creates them.</summary>
    public static void Register(IServiceCollection services)
    {
        if (!services.Any(each => !each.IsKeyedService && each.ImplementationType == typeof(Filter)))
        {
            services.Insert(0, ServiceDescriptor.Singleton<IStartupFilter, Filter>());
        }
    }

    /// <summary>Keeps the services of a request until a task ends. Returns the end of the request.</summary>
    public static Task Keep(HttpContext http, Task user)
    {
        if (http.Features.Get<HeldServices>() is not { _hasScope: true } held)
        {
            return Task.CompletedTask;
        }

        lock (held._ended)
        {
            held._users = held._users is { } earlier ? Task.WhenAll(earlier.InContext(), user.InContext()) : user;
        }

        return held._ended.Task.InContext();
    }

    public IServiceScope CreateScope()
    {
        (_scope, _hasScope) = (scopes.CreateAsyncScope(), true);
        return this;
    }

    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    public ValueTask DisposeAsync()
    {
        if (_users is null)
        {
            return _scope.DisposeAsync();
        }

        // A wait here would delay the next request of this connection.
        ServiceProvider.GetService<RequestEnd>()?.Dispose();
        _ended.TrySetResult();
        _ = DisposeLaterAsync(_users);
        return default;
    }

    private async Task DisposeLaterAsync(Task users)
    {
        await users.OnPool();
        await _scope.DisposeAsync().OnPool();
    }

    private sealed class Filter(IServiceScopeFactory scopes) : IStartupFilter
    {
        public Action<IApplicationBuilder> Configure(Action<IApplicationBuilder> next) => app =>
            next(app.Use(inner => http =>
            {
                if (http.Request.Headers.ContainsKey(TransactionHeaders.Token)
                    && http.Features.Get<IServiceProvidersFeature>() is null)
                {
                    var held = new HeldServices(scopes);
                    http.Features.Set(held);
                    http.Features.Set<IServiceProvidersFeature>(new RequestServicesFeature(http, held));
                }

                return inner(http);
            }));
    }
}
