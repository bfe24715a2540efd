using System.Net;
using System.Net.Sockets;
using GrainKeeper.Platform.Native;
using GrainKeeper.Platform.Network;
using GrainKeeper.Storage;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// A socket that listens at an address. It configures accepted connections, and refuses them when the process has
/// nearly reached its limit of open files.
/// </summary>
internal sealed partial class ListeningSocket : IDisposable
{
    /// <summary>The time for which no connections are accepted after the limit was reached.</summary>
    public static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    /// <summary>The reason of a refusal near the limit.</summary>
    public const string Reserved = "the remaining open files and connections are reserved for the server's own work";

    /// <summary>
    /// The length of the accept queue. In a longer queue, many reconnecting clients would time out before they are accepted, and the server would
    /// process closed connections.
    /// </summary>
    private const int Backlog = 512;

    private const long WarningInterval = 60_000;

    private readonly bool _keepAlive;
    private readonly bool _polled;
    private readonly ILogger _logger;
    private long? _lastWarning;

    /// <exception cref="AddressInUseException">Another process listens at the address.</exception>
    /// <exception cref="SocketException">The address does not belong to this machine, or the process has no permission to use it.</exception>
    public ListeningSocket(EndPoint endPoint, bool keepAlive, bool polled, bool isForClients, ILogger logger)
    {
        _keepAlive = keepAlive;
        _polled = polled;
        IsForClients = isForClients;
        _logger = logger;
        Socket = new Socket(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            // ReuseAddress is not set, because on Unix it allows two processes to listen at the same port. Even without it, a port is
            // free as soon as its last owner has terminated.
            if (endPoint is IPEndPoint ip && ip.Address.Equals(IPAddress.IPv6Any))
            {
                Socket.DualMode = true;
            }

            if (CurrentPlatform.IsLinux)
            {
                // Accepted sockets inherit the options of the listening socket, which saves system calls for each of them.
                Prepare(Socket);
            }

            if (!isForClients)
            {
                TcpMssClamp.BeforeListening(Socket);
            }

            Socket.Bind(endPoint);
            Socket.Listen(Backlog);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            Dispose();
            throw new AddressInUseException($"{endPoint}: {e.Message}", e);
        }
        catch (SocketException)
        {
            Dispose();
            throw;
        }

        EndPoint = Socket.LocalEndPoint!;
    }

    public Socket Socket { get; }

    public EndPoint EndPoint { get; }

    public bool IsForClients { get; }

    /// <summary>Whether an error means that no connection can be accepted until others are closed.</summary>
    public static bool IsFull(SocketException error) => error.SocketErrorCode is SocketError.TooManyOpenSockets or SocketError.NoBufferSpaceAvailable;

    /// <summary>Creates a connection from an accepted socket.</summary>
    /// <param name="socket">The socket. It is closed if no connection is returned.</param>
    /// <param name="isFull">Whether the client was refused because of the limit. The caller must then wait for <see cref="Pause"/>.</param>
    /// <returns>The connection; null if the client was refused or has already disconnected.</returns>
    public DirectConnection? Open(Socket socket, out bool isFull)
    {
        isFull = IsForClients
            ? FileDescriptorLimit.IsNearLimitForClients(socket.Handle)
            : FileDescriptorLimit.IsNearLimit(socket.Handle);
        if (isFull)
        {
            // A refused client connects to another server at once, while an accepted one would wait here.
            socket.Dispose();
            LogUnavailable(Reserved);
            return null;
        }

        try
        {
            if (!CurrentPlatform.IsLinux)
            {
                Prepare(socket);
            }

            return new DirectConnection(socket, _polled);
        }
        catch (SocketException e)
        {
            _logger.LogDebug("{EndPoint} has closed a new connection: {Reason}", EndPoint, e.Message);
            socket.Dispose();
            return null;
        }
    }

    /// <summary>Logs the reason why no connections can be accepted, at most once per minute.</summary>
    public void LogUnavailable(string reason)
    {
        var now = Environment.TickCount64;
        if (_lastWarning is not { } last || now - last >= WarningInterval)
        {
            _lastWarning = now;
            LogFull(_logger, EndPoint, reason);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        TcpMssClamp.Forget(Socket);
        Socket.Dispose();
    }

    private void Prepare(Socket socket)
    {
        DirectListenerFactory.Prepare(socket, _keepAlive);
        if (_polled || IsForClients)
        {
            DirectListenerFactory.LimitUnsentBytes(socket);
        }

        if (!IsForClients)
        {
            DirectListenerFactory.SetUserTimeout(socket);
        }
    }

    [LoggerMessage(LogLevel.Warning, "{EndPoint} cannot accept connections at the moment: {Reason}. Raise the limit of open files (ulimit -n, LimitNOFILE), or lower maxCnxns.")]
    internal static partial void LogFull(ILogger logger, EndPoint endPoint, string reason);
}

/// <summary>Functions for addresses of listeners and clients.</summary>
internal static class ListenAddress
{
    /// <summary>All addresses of this machine, including IPv6 addresses if it supports them.</summary>
    public static IPAddress All { get; } = Socket.OSSupportsIPv6 ? IPAddress.IPv6Any : IPAddress.Any;

    /// <summary>
    /// Returns the address to listen on for a configured address. As in ZooKeeper, 0.0.0.0 stands for all addresses, including IPv6.
    /// </summary>
    public static IPAddress Of(IPAddress address) => address.Equals(IPAddress.Any) || address.Equals(IPAddress.IPv6Any) ? All : address;

    /// <summary>Returns the further addresses to listen on for a host. An IP address has none.</summary>
    /// <param name="host">The configured host.</param>
    /// <param name="first">The address that is already used for it.</param>
    public static IPAddress[] Beside(string? host, IPAddress first)
    {
        try
        {
            return host is null || first.Equals(All) || IPAddress.TryParse(host, out _)
                ? []
                : [.. Beside(Dns.GetHostAddresses(host), first).Where(IsLocal)];
        }
        catch (SocketException)
        {
            return [];
        }
    }

    /// <summary>
    /// Returns the addresses that are on no wider network (loopback, private, public) than the first. A configuration
    /// may rely on the first to keep a port private.
    /// </summary>
    public static IEnumerable<IPAddress> Beside(IEnumerable<IPAddress> all, IPAddress first) =>
        all.Except([first, IPAddress.Any, IPAddress.IPv6Any]).Where(a => ScopeOf(a) <= ScopeOf(first));

    /// <summary>Whether this machine can listen on an address.</summary>
    public static bool IsLocal(IPAddress address)
    {
        try
        {
            using var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(address, 0));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    /// <summary>
    /// Converts IPv4-mapped IPv6 addresses to IPv4. A dual-mode socket reports an IPv4 client as ::ffff:10.0.0.1, which does not match the
    /// notation in ACLs and address lists.
    /// </summary>
    public static EndPoint? MapToIPv4(EndPoint? end) =>
        end is IPEndPoint { Address.IsIPv4MappedToIPv6: true } mapped ? new IPEndPoint(mapped.Address.MapToIPv4(), mapped.Port) : end;

    private static int ScopeOf(IPAddress address) => address.GetAddressBytes() switch
    {
        _ when IPAddress.IsLoopback(address) => 0,
        _ when address.IsIPv6LinkLocal || address.IsIPv6UniqueLocal => 1,
        [10, _, _, _] or [172, >= 16 and < 32, _, _] or [192, 168, _, _] => 1,
        [169, 254, _, _] or [100, >= 64 and < 128, _, _] => 1,
        _ => 2,
    };
}
