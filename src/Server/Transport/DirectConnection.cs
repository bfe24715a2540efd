using System.Globalization;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// A connection without separate loops between the socket and its user: a read continues on the thread that received the data, and a flush sends on
/// the calling thread. In contrast, the connections of Kestrel and Orleans have a loop and a pipe for each direction. Each pipe hands the data to
/// another thread, which is the largest cost of a small message.
/// </summary>
/// <remarks>
/// A disconnected peer is detected only by reading or writing. The connection can be aborted at any time and repeatedly, even after it has been
/// disposed. The framework's own connection context does not allow this: it would cancel a disposed token source on the thread pool, and the
/// exception would terminate the process.
/// </remarks>
internal sealed class DirectConnection : ConnectionContext
{
    private static long _lastId;

    // Never disposed: it has no timer and no linked tokens, so there is nothing to release, and late calls of Abort must be able to use it.
    private readonly CancellationTokenSource _closed = new();
    private readonly long _id = Interlocked.Increment(ref _lastId);
    private readonly Socket _socket;
    private readonly SocketWriteWaiter? _sender;
    private readonly SocketInput _input;
    private readonly SocketOutput _output;
    private IDictionary<object, object?>? _items;
    private EndPoint? _local;
    private string? _name;
    private int _ended;

    /// <param name="socket">A connected socket. The connection takes ownership of it.</param>
    /// <param name="polled">Whether a shared polling thread receives from it.</param>
    public DirectConnection(Socket socket, bool polled = false)
    {
        _socket = socket;
        _input = new SocketInput(socket, polled);
        _sender = polled ? new SocketWriteWaiter(socket) : null;
        _output = new SocketOutput(socket, _sender);
        Transport = new DuplexPipe(_input, _output);
        RemoteEndPoint = ListenAddress.MapToIPv4(socket.RemoteEndPoint);
        ConnectionClosed = _closed.Token;
    }

    /// <inheritdoc/>
    public override IDuplexPipe Transport { get; set; }

    /// <inheritdoc/>
    public override string ConnectionId
    {
        get => _name ??= _id.ToString(CultureInfo.InvariantCulture);
        set => _name = value;
    }

    /// <inheritdoc/>
    public override IFeatureCollection Features { get; } = new FeatureCollection();

    /// <inheritdoc/>
    public override EndPoint? LocalEndPoint
    {
        // Determined on demand, because it needs a system call, and is rarely used for clients.
        get => _local ??= FindLocalEndPoint();
        set => _local = value;
    }

    /// <inheritdoc/>
    public override IDictionary<object, object?> Items
    {
        get => _items ??= new Dictionary<object, object?>();
        set => _items = value;
    }

    /// <summary>The socket's own writer. With TLS, <see cref="Transport"/> has another writer in front of it.</summary>
    public SocketOutput SocketOutput => _output;

    public override void Abort(ConnectionAbortedException abortReason) => End();

    /// <summary>
    /// Moves the connection to the polling thread that all peers share. Reads continue on that thread: the reader may flush the log, but
    /// must not block on anything else.
    /// </summary>
    public void ConfigureForPeer() => _input.ConfigureForPeer();

    /// <summary>Sends the written data, unless the connection is aborted, and closes the socket.</summary>
    public override async ValueTask DisposeAsync()
    {
        await _output.CompleteAsync().ConfigureAwait(false);
        End();
        await _input.CompleteAsync().ConfigureAwait(false);
        await base.DisposeAsync().ConfigureAwait(false);
    }

    private EndPoint? FindLocalEndPoint()
    {
        try
        {
            return ListenAddress.MapToIPv4(_socket.LocalEndPoint);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return null;
        }
    }

    private void End()
    {
        if (Interlocked.Exchange(ref _ended, 1) == 1)
        {
            return;
        }

        // Cancel the token first, so that pending reads and writes report the correct reason. Its callbacks run on another thread, because they
        // may take long.
        _ = _closed.CancelAsync();
        _input.Close();
        _sender?.Close();
        try
        {
            _socket.Shutdown(SocketShutdown.Both);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The peer has already closed the connection; or the owner of the socket has disposed it, after the token above was cancelled.
        }

        _socket.Dispose();
    }
}

/// <summary>The two directions of a connection.</summary>
internal sealed class DuplexPipe(PipeReader input, PipeWriter output) : IDuplexPipe
{
    public PipeReader Input => input;

    public PipeWriter Output => output;
}
