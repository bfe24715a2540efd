using GrainKeeper.Client.Telemetry;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Metadata;

namespace GrainKeeper.Client.Hosting;

/// <summary>Finds the route only when a transaction asks for it. Thread-safe.</summary>
internal sealed class AmbientHttpRequest(HttpContext http) : AmbientRequest, IDisposable
{
    private readonly Lock _lock = new();

    // A task may outlast its request, and the server reuses the context for the next one.
    private HttpContext? _http = http;

    /// <remarks>The pattern is that of the tag <c>http.route</c>, and has no values of the request.</remarks>
    public override string? Route
    {
        get
        {
            lock (_lock)
            {
                return _http?.GetEndpoint()?.Metadata.GetMetadata<IRouteDiagnosticsMetadata>()?.Route is { } pattern
                    ? $"{_http.Request.Method} {(pattern.StartsWith('/') ? null : "/")}{pattern}"
                    : null;
            }
        }
    }

    public void Dispose()
    {
        lock (_lock)
        {
            (_http, HasUncommittedWork) = (null, false);
        }
    }
}
