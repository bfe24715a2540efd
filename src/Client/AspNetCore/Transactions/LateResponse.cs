using System.IO.Pipelines;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The outermost body of a request with a transaction. If its endpoint leaves unsaved changes, a middleware may still
/// try to save them, and the caller must not commit without them. Then it holds the response, with its vote, until the
/// whole pipeline has returned. Otherwise it passes everything on.
/// </summary>
/// <param name="server">The body of the server.</param>
internal sealed class LateResponse(IHttpResponseBodyFeature server) : IHttpResponseBodyFeature
{
    private StreamResponseBodyFeature? _holding;
    private IReadOnlyList<IInjectedContext> _unsaved = [];

    // Middleware takes the stream before the endpoint runs.
    public Stream Stream => field ??= new CurrentStream(this);

    public PipeWriter Writer => Current.Writer;

    private IHttpResponseBodyFeature Current => _holding ?? server;

    /// <summary>Runs the pipeline of a request, and then sends what it has held.</summary>
    public static async Task RunAsync(HttpContext http, RequestDelegate pipeline)
    {
        var server = http.Features.GetRequiredFeature<IHttpResponseBodyFeature>();
        var late = new LateResponse(server);
        http.Features.Set(late);
        http.Features.Set<IHttpResponseBodyFeature>(late);
        try
        {
            await pipeline(http).ConfigureAwait(false);
        }
        finally
        {
            http.Features.Set(server);
        }

        if (late._holding is not { Stream: ResponseBuffer held } holding)
        {
            return;
        }

        await holding.CompleteAsync().ConfigureAwait(false);
        if (late._unsaved.Any(context => context.HasRefusedSave) && http.Response.StatusCode is >= 200 and <= 299)
        {
            http.Response.Clear();
            http.Response.StatusCode = StatusCodes.Status500InternalServerError;
            return;
        }

        await held.SendAsync(http.Response).ConfigureAwait(false);
    }

    /// <summary>Begins to hold the response, which must not have started.</summary>
    public static void Hold(HttpContext http, IReadOnlyList<IInjectedContext> unsaved)
    {
        if (http.Features.Get<LateResponse>() is not { } late)
        {
            http.Response.Headers.Remove(TransactionHeaders.Vote);
            throw new InvalidOperationException(
                "the endpoint has left unsaved changes: save them, or register the client with AddGrainKeeperClient");
        }

        (late._holding, late._unsaved) = (late._holding ?? new(new ResponseBuffer()), unsaved);
    }

    public void DisableBuffering() => Current.DisableBuffering();

    public Task StartAsync(CancellationToken cancellationToken = default) => Current.StartAsync(cancellationToken);

    public Task SendFileAsync(string path, long offset, long? count, CancellationToken cancellationToken = default) =>
        Current.SendFileAsync(path, offset, count, cancellationToken);

    public Task CompleteAsync() => Current.CompleteAsync();

    /// <summary>While it is held, a handler of exceptions can clear it.</summary>
    private sealed class CurrentStream(LateResponse owner) : Stream
    {
        public override bool CanRead => false;

        public override bool CanSeek => Inner.CanSeek;

        public override bool CanWrite => true;

        public override long Length => Inner.Length;

        public override long Position
        {
            get => Inner.Position;
            set => Inner.Position = value;
        }

        private Stream Inner => owner.Current.Stream;

        public override void Flush() => Inner.Flush();

        public override Task FlushAsync(CancellationToken cancellationToken) => Inner.FlushAsync(cancellationToken);

        public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override long Seek(long offset, SeekOrigin origin) => Inner.Seek(offset, origin);

        public override void SetLength(long value) => Inner.SetLength(value);

        public override void Write(byte[] buffer, int offset, int count) => Inner.Write(buffer, offset, count);

        public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
            Inner.WriteAsync(buffer, offset, count, cancellationToken);

        public override ValueTask WriteAsync(
            ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default) =>
            Inner.WriteAsync(buffer, cancellationToken);

        public override IAsyncResult BeginWrite(
            byte[] buffer, int offset, int count, AsyncCallback? callback, object? state) =>
            TaskToAsyncResult.Begin(Inner.WriteAsync(buffer, offset, count), callback, state);

        public override void EndWrite(IAsyncResult asyncResult) => TaskToAsyncResult.End(asyncResult);
    }
}
