using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace GrainKeeper.Testing.Shared;

/// <summary>Forwards a port to another port of this machine, like <c>ssh -L</c> and <c>kubectl port-forward</c>.</summary>
public sealed class PortForward : IAsyncDisposable
{
    private const int PiecesPerSecond = 20;
    private const int NarrowPacket = 1_300;

    // The values of these options on Linux.
    private const int Tcp = 6;
    private const int MaxSegment = 2;
    private readonly TcpListener _listener;
    private readonly CancellationTokenSource _stop = new();
    private readonly int _target;
    private readonly Task _accepting;

    // For each client's socket: whether it has sent data since the last answer.
    private readonly ConcurrentDictionary<Socket, bool> _near = [];
    private int _roundTrips;
    private Break? _break;

    /// <param name="target">The target port.</param>
    /// <param name="listenAt">A loopback address and port; by default a free port of 127.0.0.1.</param>
    public PortForward(int target, IPEndPoint? listenAt = null)
    {
        _target = target;
        _listener = new TcpListener(listenAt ?? new IPEndPoint(IPAddress.Loopback, 0));
        _listener.Start();
        _accepting = Task.Run(AcceptAsync);
    }

    /// <summary>The bandwidth in each direction; 0 for no limit. Must be set before the connection to which it applies.</summary>
    public int BytesPerSecond { get; set; }

    /// <summary>
    /// Whether large packets to the client are silently dropped, as on a path with a small MTU. No data after such a
    /// packet ever arrives. Connections that have negotiated small packets are not affected.
    /// </summary>
    public bool DropsLargePackets { get; set; }

    /// <summary>Whether new connections are closed at once, as by a firewall.</summary>
    public bool IsClosed { get; set; }

    /// <summary>The port to which clients connect.</summary>
    public int Port => ((IPEndPoint)_listener.LocalEndpoint).Port;

    /// <summary>Interrupts all current connections without closing them. Later connections work.</summary>
    /// <returns>The number of interrupted connections.</returns>
    public int CutOff()
    {
        var near = _near.Keys;
        foreach (var socket in near)
        {
            PacketDropFilter.DropIncoming(socket);
        }

        return near.Count;
    }

    /// <summary>Closes the first connection on which a client sends a text. The client receives no answer.</summary>
    /// <param name="text">The text.</param>
    /// <param name="arrives">Runs before that, and returns whether the target still receives the request.</param>
    public void BreakAt(string text, Func<Task<bool>> arrives) => _break = new(Encoding.UTF8.GetBytes(text), arrives);

    /// <summary>
    /// Counts how often clients send data after an answer, during the last of three runs of an operation. The first
    /// ones open connections and fill caches.
    /// </summary>
    public async Task<int> CountRoundTripsAsync(Func<Task> operation)
    {
        await operation();
        await operation();
        var before = Volatile.Read(ref _roundTrips);
        await operation();
        return Volatile.Read(ref _roundTrips) - before;
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _accepting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _listener.Dispose();
    }

    private async Task AcceptAsync()
    {
        while (true)
        {
            _ = ForwardAsync(await _listener.AcceptSocketAsync(_stop.Token));
        }
    }

    private async Task ForwardAsync(Socket accepted)
    {
        using var near = accepted;
        using var far = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        if (IsClosed)
        {
            return;
        }

        near.NoDelay = true;
        if (BytesPerSecond > 0)
        {
            // Small buffers, so that data cannot arrive faster than the simulated bandwidth permits.
            near.ReceiveBufferSize = far.ReceiveBufferSize = BytesPerSecond / 2;
        }

        _near[near] = false;
        try
        {
            await far.ConnectAsync(IPAddress.Loopback, _target, _stop.Token);
            await Task.WhenAny(PumpAsync(near, far), PumpAsync(far, near));
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException)
        {
            // The target is unreachable, so the client's connection is closed too.
            _ = e;
        }
        finally
        {
            _near.TryRemove(near, out _);
        }
    }

    private static int SegmentOf(Socket socket)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        socket.GetRawSocketOption(Tcp, MaxSegment, bytes);
        return BitConverter.ToInt32(bytes);
    }

    private async Task PumpAsync(Socket from, Socket to)
    {
        var buffer = new byte[64 * 1024];
        while (await from.ReceiveAsync(buffer.AsMemory(0, BytesPerSecond > 0 ? BytesPerSecond / PiecesPerSecond : buffer.Length), _stop.Token) is > 0 and var count)
        {
            if (BytesPerSecond > 0)
            {
                await Task.Delay(1_000 * count / BytesPerSecond, _stop.Token);
            }

            if (DropsLargePackets && count > NarrowPacket && _near.ContainsKey(to) && SegmentOf(to) > NarrowPacket)
            {
                await Task.Delay(Timeout.Infinite, _stop.Token);
            }

            if (_break is { } due && _near.ContainsKey(from) && buffer.AsSpan(0, count).IndexOf(due.Text) >= 0)
            {
                _break = null;
                var arrives = await due.Arrives();
                _near.TryRemove(from, out _);
                from.Shutdown(SocketShutdown.Both);
                await to.SendAsync(buffer.AsMemory(0, arrives ? count : 0), _stop.Token);

                // The target might not finish a request of a connection that it finds closed.
                await Task.Delay(arrives ? Timeout.Infinite : 0, _stop.Token);
                return;
            }

            if (!_near.ContainsKey(from) && !_near.ContainsKey(to))
            {
                continue;
            }

            Interlocked.Add(ref _roundTrips, _near.TryUpdate(from, true, false) ? 1 : 0);
            _near.TryUpdate(to, false, true);
            for (var sent = 0; sent < count;)
            {
                sent += await to.SendAsync(buffer.AsMemory(sent, count - sent), _stop.Token);
            }
        }
    }

    private sealed record Break(byte[] Text, Func<Task<bool>> Arrives);
}
