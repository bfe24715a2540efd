using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Notes the <c>Retry-After</c> of each attempt of a request. It is the innermost handler, because a resilience handler
/// may replace the response by its own timeout.
/// </summary>
internal sealed class PauseHandler : DelegatingHandler
{
    /// <summary>Marks the requests of a call. Hedged copies keep the mark, and other handlers' own lack it.</summary>
    public static HttpRequestOptionsKey<ServiceCall> Call { get; } = new("GrainKeeper.Call");

    public static void Note(ServiceCall call, HttpResponseMessage response)
    {
        // The service's own clock decides what its date means.
        if (response is { IsSuccessStatusCode: false, Headers.RetryAfter: { } asked }
            && (asked.Delta ?? asked.Date - (response.Headers.Date ?? DateTimeOffset.UtcNow)) is { } pause
            && pause > call.RetryAfter)
        {
            call.RetryAfter = pause;
        }
    }

    protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken token) =>
        request.Options.TryGetValue(Call, out var call)
            ? SendAsync(call, request, token)
            : base.SendAsync(request, token);

    private async Task<HttpResponseMessage> SendAsync(
        ServiceCall call, HttpRequestMessage request, CancellationToken token)
    {
        var response = await base.SendAsync(request, token).OnPool();
        Note(call, response);
        return response;
    }
}
