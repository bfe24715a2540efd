using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Client.Transactions;

/// <summary>The lifetime of a request as its joined endpoint sees it.</summary>
/// <param name="request">The feature that it replaces while the endpoint runs; null without a server.</param>
/// <param name="token">The token of the work.</param>
internal sealed class WorkLifetime(IHttpRequestLifetimeFeature? request, CancellationToken token)
    : IHttpRequestLifetimeFeature
{
    public CancellationToken RequestAborted { get; set; } = token;

    /// <summary>Whether the request is aborted. Servers cancel the tokens that they have returned only later.</summary>
    public bool IsAborted { get => field || request?.RequestAborted.IsCancellationRequested == true; private set; }

    public void Abort()
    {
        IsAborted = true;
        request?.Abort();
    }
}
