using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Primitives;

namespace GrainKeeper.Client.Transactions;

/// <summary>Removes an endpoint's status and headers, because a cookie may stand for its changes.</summary>
/// <remarks>
/// Callbacks of <c>OnStarting</c> cannot be removed, but they run in reverse order. So one of ours notes the response
/// before those of the endpoint, and another restores it after them.
/// </remarks>
internal sealed class ResponseReset
{
    private readonly HttpResponse _response;
    private readonly Head _original;
    private Head? _starting;

    /// <param name="response">The response, before its endpoint.</param>
    public ResponseReset(HttpResponse response)
    {
        (_response, _original) = (response, new(response));
        response.OnStarting(() =>
        {
            _starting?.Restore();
            return Task.CompletedTask;
        });
    }

    public void Run()
    {
        _response.Clear();
        Array.ForEach(_original.Headers, _response.Headers.Add);
        _response.OnStarting(() => Task.FromResult(_starting = new(_response)));
    }

    private sealed class Head(HttpResponse response)
    {
        private readonly int _status = response.StatusCode;

        public KeyValuePair<string, StringValues>[] Headers { get; } = [.. response.Headers];

        public void Restore()
        {
            response.StatusCode = _status;
            response.Headers.Clear();
            Array.ForEach(Headers, response.Headers.Add);
        }
    }
}
