using System.IO.Pipelines;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Simulation.Library;

/// <summary>The web server's side of one request, without a socket. Its callbacks run as those of Kestrel.</summary>
/// <param name="aborted">Cancelled when the client has disconnected.</param>
internal sealed class MemoryExchange(CancellationToken aborted)
    : MemoryStream, IHttpResponseFeature, IHttpResponseBodyFeature, IHttpRequestLifetimeFeature
{
    private readonly Stack<Func<Task>> _starting = [];
    private readonly Stack<Func<Task>> _completed = [];

    public int StatusCode { get; set; } = StatusCodes.Status200OK;

    public string? ReasonPhrase { get; set; }

    public IHeaderDictionary Headers { get; set; } = new HeaderDictionary();

    public bool HasStarted { get; private set; }

    public CancellationToken RequestAborted { get; set; } = aborted;

    /// <summary>The exception that has reached the server, or null.</summary>
    public Exception? Failure { get; private set; }

    public Stream Body { get => this; set => throw new NotSupportedException(); }

    public Stream Stream => this;

    public PipeWriter Writer => throw new NotSupportedException();

    /// <summary>Runs the pipeline of a request, passes its response on, and then ends the request.</summary>
    public async Task ServeAsync(HttpContext http, RequestDelegate pipeline, Action respond)
    {
        http.Features.Set<IHttpResponseFeature>(this);
        http.Features.Set<IHttpResponseBodyFeature>(this);
        http.Features.Set<IHttpRequestLifetimeFeature>(this);
        try
        {
            await pipeline(http);
            await StartAsync();
        }
        catch (Exception e)
        {
            Failure = e;
            if (!HasStarted)
            {
                (StatusCode, Headers) = (StatusCodes.Status500InternalServerError, new HeaderDictionary());
            }
        }

        respond();
        await RunAsync(_completed);
    }

    public void OnStarting(Func<object, Task> callback, object state) =>
        _starting.Push(HasStarted ? throw new InvalidOperationException("too late") : () => callback(state));

    public void OnCompleted(Func<object, Task> callback, object state) => _completed.Push(() => callback(state));

    public async Task StartAsync(CancellationToken cancellationToken = default)
    {
        await RunAsync(_starting);
        HasStarted = ((HeaderDictionary)Headers).IsReadOnly = true;
    }

    public override async ValueTask WriteAsync(
        ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        await StartAsync(cancellationToken);
        Write(buffer.Span);
    }

    public Task CompleteAsync() => StartAsync();

    public void DisableBuffering() => throw new NotSupportedException();

    public void Abort() => throw new NotSupportedException();

    public Task SendFileAsync(string path, long offset, long? count, CancellationToken cancellationToken = default) =>
        throw new NotSupportedException();

    private static async Task RunAsync(Stack<Func<Task>> callbacks)
    {
        while (callbacks.TryPop(out var callback))
        {
            await callback();
        }
    }
}
