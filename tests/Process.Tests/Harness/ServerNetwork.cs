using System.Net;
using System.Net.Sockets;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>
/// The network between the servers of an ensemble, with a forwarder in front of each silo port. It can isolate a server or create a partition. As in a real network failure, connections stay open, but no data arrives or is
/// acknowledged until the partition is healed, so that the kernels retransmit at increasing intervals.
/// </summary>
internal sealed class ServerNetwork : IAsyncDisposable
{
    // Constants of Linux.
    private const int Tcp = 6;
    private const int MaxSegment = 2;

    /// <summary>The maximum packet size of a narrow path in bytes.</summary>
    private const int NarrowPacket = 1_300;

    private readonly ConnectionOwners _owners;
    private readonly List<TcpListener> _listeners = [];
    private readonly CancellationTokenSource _stop = new();
    private readonly List<Task> _accepting = [];
    private readonly List<Link> _links = [];
    private readonly HashSet<int> _cutOff = [];
    private readonly HashSet<int> _side = [];
    private readonly HashSet<int> _narrow = [];
    private readonly Lock _lock = new();
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <param name="ports">For each server its id, the port that its peers connect to, and the port on which it listens.</param>
    /// <param name="running">Returns the running servers and their processes.</param>
    public ServerNetwork(IEnumerable<(int Server, int Known, int Own)> ports, Func<IEnumerable<(int Server, int Process)>> running)
    {
        _owners = new ConnectionOwners(running);
        foreach (var (server, known, own) in ports)
        {
            var listener = new TcpListener(IPAddress.Loopback, known);
            listener.Start();
            _listeners.Add(listener);
            _accepting.Add(AcceptAsync(listener, server, own));
        }
    }

    public void CutOff(int server) => Change(() => _cutOff.Add(server));

    /// <summary>Separates the given servers from all others. Each side remains connected internally.</summary>
    public void Part(IEnumerable<int> side) => Change(() =>
    {
        _side.Clear();
        _side.UnionWith(side);
    });

    /// <summary>Silently drops larger packets from a server. All later data on the same connection then waits forever. A connection is not affected if its ends have negotiated smaller packets.</summary>
    public void Narrow(int server) => Change(() => _narrow.Add(server));

    /// <summary>Stops forwarding on Orleans' existing connections forever, like a proxy that hangs. Hello connections and new connections are not affected.</summary>
    public void StallGrainCalls() => Change(() => _links.ForEach(link => link.IsStalled = !link.IsHello));

    public void Heal() => Change(() =>
    {
        _narrow.Clear();
        _cutOff.Clear();
        _side.Clear();
    });

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        _listeners.ForEach(l => l.Dispose());
        await Task.WhenAll(_accepting).WaitAsync(TimeSpan.FromSeconds(5)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private void Change(Action change)
    {
        TaskCompletionSource changed;
        lock (_lock)
        {
            change();
            _links.ForEach(ApplyPartition);
            changed = _changed;
            _changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }

        changed.SetResult();
    }

    private async Task AcceptAsync(TcpListener listener, int server, int own)
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                var accepted = await listener.AcceptSocketAsync(_stop.Token);
                _ = ForwardAsync(accepted, server, own);
            }
            catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
            {
                return;
            }
        }
    }

    private async Task ForwardAsync(Socket accepted, int server, int own)
    {
        using var near = accepted;
        using var far = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            var dialer = await _owners.FindAsync(accepted, _stop.Token);
            await UntilOpenAsync(dialer, server);
            await far.ConnectAsync(new IPEndPoint(IPAddress.Loopback, own), _stop.Token);
            (near.NoDelay, far.NoDelay) = (true, true);
            var link = new Link(near, far, dialer, server);
            Join(link);
            try
            {
                await Task.WhenAny(PumpAsync(link, near, far, sender: dialer), PumpAsync(link, far, near, sender: server));
            }
            finally
            {
                Leave(link);
            }
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
        {
            // One end is closed, so the other end is closed too.
            _ = e;
        }
    }

    private async Task PumpAsync(Link link, Socket from, Socket to, int? sender)
    {
        var buffer = new byte[64 * 1024];
        var isNarrow = SegmentOf(from) <= NarrowPacket || SegmentOf(to) <= NarrowPacket;
        int count;
        do
        {
            count = await from.ReceiveAsync(buffer, _stop.Token);
            if (buffer.AsSpan(0, count).StartsWith("GKHL"u8))
            {
                link.IsHello = true;
            }

            // A partitioned network does not transmit the end of a connection either.
            await UntilOpenAsync(link.Dialer, link.Server);
            if (link.IsStalled || (count > NarrowPacket && !isNarrow && IsLost(sender)))
            {
                await Task.Delay(Timeout.Infinite, _stop.Token);
            }

            for (var sent = 0; sent < count;)
            {
                sent += await to.SendAsync(buffer.AsMemory(sent, count - sent), _stop.Token);
            }
        }
        while (count > 0);
    }

    /// <summary>Returns the maximum segment size that the ends of a connection have negotiated.</summary>
    private static int SegmentOf(Socket socket)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        socket.GetRawSocketOption(Tcp, MaxSegment, bytes);
        return BitConverter.ToInt32(bytes);
    }

    private bool IsLost(int? sender)
    {
        lock (_lock)
        {
            return sender is { } id && _narrow.Contains(id);
        }
    }

    private void Join(Link link)
    {
        lock (_lock)
        {
            _links.Add(link);
            ApplyPartition(link);
        }
    }

    private void Leave(Link link)
    {
        lock (_lock)
        {
            _links.Remove(link);
        }
    }

    private bool IsCut(int? dialer, int server) => _cutOff.Contains(server) || (dialer is { } id && (_cutOff.Contains(id) || _side.Contains(id) != _side.Contains(server)));

    /// <summary>Drops the incoming packets of both ends of a connection, or restores them, depending on the partition.</summary>
    private void ApplyPartition(Link link)
    {
        var isCut = IsCut(link.Dialer, link.Server);
        if (isCut == link.IsDeaf)
        {
            return;
        }

        link.IsDeaf = isCut;
        foreach (var socket in new[] { link.Near, link.Far })
        {
            try
            {
                if (isCut)
                {
                    PacketDropFilter.DropIncoming(socket);
                }
                else
                {
                    PacketDropFilter.Restore(socket);
                }
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // The connection has ended.
                _ = e;
            }
        }
    }

    private async Task UntilOpenAsync(int? dialer, int server)
    {
        while (true)
        {
            Task changed;
            lock (_lock)
            {
                if (!IsCut(dialer, server))
                {
                    return;
                }

                changed = _changed.Task;
            }

            await changed.WaitAsync(_stop.Token);
        }
    }

    private sealed class Link(Socket near, Socket far, int? dialer, int server)
    {
        public Socket Near => near;

        public Socket Far => far;

        public int? Dialer => dialer;

        public int Server => server;

        public bool IsDeaf { get; set; }

        public bool IsHello { get; set; }

        public bool IsStalled { get; set; }
    }
}
