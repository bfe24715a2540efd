using System.Net;
using System.Net.Sockets;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Client.Scheduling;

/// <summary>
/// Waits for the sockets of a <see cref="SessionThread"/>. The runtime would report them on the thread pool. Only that
/// thread calls <see cref="Wait"/>; the other members are thread-safe, and take effect in the next wait.
/// </summary>
internal sealed class SocketSelector
{
    private readonly Socket _interrupts = OpenInterrupts();
    private readonly Lock _lock = new();
    private readonly Dictionary<Socket, SocketWait> _readers = [];
    private readonly Dictionary<Socket, SocketWait> _writers = [];
    private readonly List<Socket> _closing = [];
    private readonly List<Socket> _readable = [];
    private readonly List<Socket> _writable = [];
    private readonly List<Socket> _failed = [];

    internal void Add(SocketWait wait)
    {
        lock (_lock)
        {
            WaitsOf(wait.Mode).Add(wait.Socket, wait);
        }
    }

    internal void Remove(SocketWait wait)
    {
        lock (_lock)
        {
            if (WaitsOf(wait.Mode).GetValueOrDefault(wait.Socket) == wait)
            {
                WaitsOf(wait.Mode).Remove(wait.Socket);
            }
        }
    }

    /// <summary>Closes a socket between two waits. During a wait the runtime would discard unsent data.</summary>
    internal void Close(Socket socket)
    {
        lock (_lock)
        {
            _closing.Add(socket);
        }
    }

    /// <summary>Ends the current or next wait.</summary>
    internal void Interrupt() => _interrupts.Send([0], SocketFlags.None, out _);

    /// <summary>Waits for any socket, and moves the waits that have ended to <paramref name="ready"/>.</summary>
    internal void Wait(TimeSpan limit, List<SocketWait> ready)
    {
        lock (_lock)
        {
            _closing.ForEach(static socket => socket.Dispose());
            _closing.Clear();
            Collect(_readers, _readable, ready);
            Collect(_writers, _writable, ready);
        }

        // Windows reports a refused connection only as an error.
        _failed.AddRange(_writable);
        _readable.Add(_interrupts);
        var milliseconds = ready.Count > 0 ? 0 : (int)Math.Ceiling(limit.TotalMilliseconds);
        try
        {
            Socket.Select(_readable, _writable, _failed, milliseconds < 0 ? -1 : milliseconds * 1_000);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // All sockets count as ready, and their owners find out which one has failed.
            Thread.Sleep(1);
        }

        if (_readable.Remove(_interrupts))
        {
            _interrupts.Receive(stackalloc byte[1], SocketFlags.None, out _);
        }

        lock (_lock)
        {
            Take(_readers, _readable, ready);
            Take(_writers, _writable, ready);
            Take(_writers, _failed, ready);
        }
    }

    private Dictionary<Socket, SocketWait> WaitsOf(SelectMode mode) =>
        mode == SelectMode.SelectRead ? _readers : _writers;

    private static void Collect(Dictionary<Socket, SocketWait> waits, List<Socket> open, List<SocketWait> ready)
    {
        foreach (var (socket, wait) in waits)
        {
            if (socket.SafeHandle.IsClosed)
            {
                waits.Remove(socket);
                ready.Add(wait);
            }
            else
            {
                open.Add(socket);
            }
        }
    }

    private static void Take(Dictionary<Socket, SocketWait> waits, List<Socket> sockets, List<SocketWait> ready)
    {
        foreach (var socket in sockets)
        {
            if (waits.Remove(socket, out var wait))
            {
                ready.Add(wait);
            }
        }

        sockets.Clear();
    }

    /// <summary>Opens a socket that is connected to itself, and so accepts no datagrams of other sockets.</summary>
    private static Socket OpenInterrupts()
    {
        try
        {
            // An abstract address needs neither a file nor a loopback interface.
            return CurrentPlatform.IsLinux
                ? Open(new UnixDomainSocketEndPoint($"\0grainkeeper-{Guid.NewGuid():N}"))
                : Udp();
        }
        catch (SocketException) when (CurrentPlatform.IsLinux)
        {
            return Udp();
        }

        static Socket Udp() => Open(new IPEndPoint(IPAddress.Loopback, 0));

        static Socket Open(EndPoint address)
        {
            var socket = new Socket(address.AddressFamily, SocketType.Dgram, ProtocolType.Unspecified);
            socket.Bind(address);
            socket.Connect(address is IPEndPoint ? socket.LocalEndPoint! : address);
            socket.Blocking = false;
            return socket;
        }
    }
}

/// <summary>A wait until a socket can be read or written.</summary>
internal sealed class SocketWait(Socket socket, SelectMode mode) : TaskCompletionSource
{
    internal Socket Socket => socket;

    internal SelectMode Mode => mode;

    internal CancellationTokenRegistration Cancellation { get; set; }

    internal void Complete()
    {
        Cancellation.Unregister();
        TrySetResult();
    }
}
