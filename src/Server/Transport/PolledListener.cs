using System.Net;
using System.Net.Sockets;
using GrainKeeper.Grains.EventLoops;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Accepts clients on the polling thread that receives from them, and serves them itself. It never returns connections to its caller:
/// Kestrel would transfer each of them to the thread pool twice, and check it every second.
/// </summary>
/// <remarks>
/// A server that is behind accepts only 320 clients a second. Otherwise a mass reconnect would delay heartbeats, and
/// cause further elections. The kernel queues 512 connections, and ignores further attempts.
/// </remarks>
internal sealed partial class PolledListener : IConnectionListener, IPollHandler
{
    /// <summary>The maximum number of connections to accept before existing connections are served again.</summary>
    public const int AcceptBatchSize = 16;

    /// <summary>If more work items than this wait in the thread pool, the server is behind with the connections that it already has.</summary>
    private const int MaxPendingWork = 256;

    /// <summary>The pause after <see cref="AcceptBatchSize"/> connections while the server is behind.</summary>
    public static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(50);

    /// <summary>The time that clients have to disconnect. It equals the time that they have to read their last responses.</summary>
    private static readonly TimeSpan DisconnectTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The time that aborted connections have to end.</summary>
    private static readonly TimeSpan AbortTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly HashSet<DirectConnection> _served = [];
    private readonly TaskCompletionSource<ConnectionContext?> _unbound = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _left = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ListeningSocket _listening;
    private readonly ConnectionDelegate _serve;
    private readonly ILogger _logger;
    private readonly SocketPoller _poller = SocketPoller.Next();
    private readonly CoalescedTimer _pause;
    private readonly nint _descriptor;
    private readonly long _key;
    private bool _begun;
    private bool _closed;

    /// <param name="listening">The socket. The listener takes ownership of it.</param>
    /// <param name="serve">Serves a client. Its synchronous part must be short.</param>
    /// <param name="logger">Receives errors.</param>
    public PolledListener(ListeningSocket listening, ConnectionDelegate serve, ILogger logger)
    {
        _listening = listening;
        _serve = serve;
        _logger = logger;
        listening.Socket.Blocking = false;
        _descriptor = listening.Socket.SafeHandle.DangerousGetHandle();
        _key = _poller.Register(this);
        _pause = CoalescingTimeProvider.Instance.Create(ResumeAccepting);
    }

    public EndPoint EndPoint => _listening.EndPoint;

    /// <summary>Starts to accept connections.</summary>
    /// <returns>Null, once the listener has been unbound.</returns>
    public ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
    {
        if (!_begun)
        {
            _begun = true;
            Watch();
        }

        return new ValueTask<ConnectionContext?>(_unbound.Task.WaitAsync(cancellationToken));
    }

    /// <summary>Accepts pending connections. Called by the poller.</summary>
    public void OnReady()
    {
        try
        {
            var accepted = 0;
            for (; accepted < AcceptBatchSize && (accepted == 0 || _listening.Socket.Poll(0, SelectMode.SelectRead)); accepted++)
            {
                var connection = _listening.Open(_listening.Socket.Accept(), out var isFull);
                if (isFull)
                {
                    PauseAccepting(ListeningSocket.Pause);
                    return;
                }

                if (connection is not null)
                {
                    _ = ServeAsync(connection);
                }
            }

            // When all clients reconnect after an election, they can wait in the kernel's accept queue at no cost. Accepting them faster than they
            // are served would delay the election and exceed the limit of pending handshakes. Refusals and retries would then take all processor
            // time.
            if (PendingConnects.IsFull
                || (accepted == AcceptBatchSize && ThreadPool.PendingWorkItemCount > MaxPendingWork))
            {
                PauseAccepting(BusyPause);
            }
        }
        catch (ObjectDisposedException)
        {
            // The listener has been unbound.
        }
        catch (SocketException e) when (ListeningSocket.IsFull(e))
        {
            _listening.LogUnavailable(e.Message);
            PauseAccepting(ListeningSocket.Pause);
        }
        catch (SocketException)
        {
            // The client disconnected before the connection was accepted. If more connections are pending, the poller calls this method again.
        }
    }

    /// <summary>
    /// Stops accepting connections, and waits until all clients have disconnected. The replica has closed their connections, but some
    /// clients may not have sent a request yet. Those are aborted.
    /// </summary>
    public async ValueTask UnbindAsync(CancellationToken cancellationToken = default)
    {
        lock (_gate)
        {
            if (!_closed)
            {
                _closed = true;
                _poller.Unwatch(_descriptor);
                _poller.Unregister(_key);
                _pause.Change(Timeout.Infinite);
                _listening.Dispose();
                CompleteWhenDrained();
            }
        }

        _unbound.TrySetResult(null);
        try
        {
            await _left.Task.WaitAsync(DisconnectTimeout, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (e is OperationCanceledException or TimeoutException)
        {
            AbortConnections();
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await UnbindAsync(new CancellationToken(canceled: true)).ConfigureAwait(false);
        await Task.WhenAny(_left.Task, Task.Delay(AbortTimeout)).ConfigureAwait(false);
    }

    private void AbortConnections()
    {
        DirectConnection[] left;
        lock (_gate)
        {
            left = [.. _served];
        }

        foreach (var connection in left)
        {
            connection.Abort(new ConnectionAbortedException("the server is stopping"));
        }
    }

    private void Watch()
    {
        lock (_gate)
        {
            if (!_closed)
            {
                _poller.Watch(_descriptor, _key);
            }
        }
    }

    /// <summary>Resumes after a pause. Runs on the shared timer thread, so exceptions must not escape.</summary>
    private void ResumeAccepting()
    {
        try
        {
            Watch();
        }
        catch (IOException e)
        {
            _listening.LogUnavailable(e.Message);
            PauseAccepting(ListeningSocket.Pause);
        }
    }

    /// <summary>Pauses, because other connections must be closed or served first, and accepting would only take processor time from them.</summary>
    private void PauseAccepting(TimeSpan pause)
    {
        lock (_gate)
        {
            if (!_closed)
            {
                _poller.Unwatch(_descriptor);
                _pause.Change((long)pause.TotalMilliseconds);
            }
        }
    }

    private async Task ServeAsync(DirectConnection connection)
    {
        lock (_gate)
        {
            _served.Add(connection);
            if (_closed)
            {
                connection.Abort(new ConnectionAbortedException("the server is stopping"));
            }
        }

        try
        {
            await using var ends = connection.ConfigureAwait(false);
            await _serve(connection).ConfigureAwait(false);
        }
        catch (Exception e)
        {
            LogFailed(e, connection.RemoteEndPoint);
        }

        lock (_gate)
        {
            _served.Remove(connection);
            CompleteWhenDrained();
        }
    }

    private void CompleteWhenDrained()
    {
        if (_closed && _served.Count == 0)
        {
            _left.TrySetResult();
        }
    }

    [LoggerMessage(LogLevel.Error, "The connection of client {EndPoint} has failed")]
    private partial void LogFailed(Exception error, EndPoint? endPoint);
}
