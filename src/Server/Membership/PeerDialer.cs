using System.Net;
using System.Net.Sockets;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Platform.Network;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>Maintains a hello connection to each peer, and reconnects whenever it ends.</summary>
internal sealed partial class PeerDialer(
    PeerAdmission admission,
    Lazy<HelloAuthenticator> role,
    IOptions<SiloConnectionOptions> connections,
    IServiceProvider services,
    ILogger<PeerDialer> logger)
{
    private readonly WarningRateLimiter _warnings = new(maxSubjects: 100);

    /// <summary>Whether an outgoing connection is a hello connection.</summary>
    public static bool IsHello(ConnectionContext context) => context.Items.ContainsKey(typeof(DialAttempt));

    /// <summary>Dials a peer until cancelled.</summary>
    public async Task RunAsync(ServerEntry peer, CancellationToken cancellationToken)
    {
        var dial = BuildPipeline();
        var host = new HostLookup(peer.Host);
        var pause = HelloProtocol.FirstRedial;
        while (!cancellationToken.IsCancellationRequested)
        {
            var attempt = new DialAttempt(peer);
            try
            {
                await ConnectAsync(peer, host, attempt, dial, cancellationToken);
                attempt.Error ??= new HelloException("the connection ended during the handshake");
            }
            catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e)
            {
                attempt.Error ??= e;
            }

            LogFailure(peer, attempt);
            pause = attempt.Established ? HelloProtocol.FirstRedial : Min(pause * 1.5, HelloProtocol.LastRedial);
            try
            {
                await Task.Delay(pause, cancellationToken);
            }
            catch (OperationCanceledException)
            {
                return;
            }
        }
    }

    // Uses the same middleware as Orleans' connections between silos, so that TLS and other configured middleware also apply to the hello.
    private ConnectionDelegate BuildPipeline()
    {
        var builder = new ConnectionBuilder(services);
        ((SiloConnectionOptions.ISiloConnectionBuilderOptions)connections.Value).ConfigureSiloOutboundBuilder(builder);
        builder.Run(HandshakeAsync);
        return builder.Build();
    }

    /// <summary>Tries the addresses of a host in turn. Each has its own timeout, and its own socket, because a socket with raw options can connect only once.</summary>
    internal static async Task<Socket> ConnectToAnyAsync(IPAddress[] addresses, int port, CancellationToken cancellationToken)
    {
        for (var i = 0; ; i++)
        {
            var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            try
            {
                await ConnectAsync(socket, addresses[i], port, cancellationToken);
                return socket;
            }
            catch (Exception e)
            {
                socket.Dispose();
                if (e is not (SocketException or TimeoutException) || i == addresses.Length - 1)
                {
                    throw;
                }
            }
        }
    }

    private static async Task ConnectAsync(Socket socket, IPAddress address, int port, CancellationToken cancellationToken)
    {
        TcpMssClamp.BeforeConnecting(socket);
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        timeout.CancelAfter(HelloProtocol.ConnectTimeout);

        // Connects synchronously, on a separate thread. The framework's asynchronous connect would register the socket with its own
        // poller, which would then wake up for all data that arrives on it.
        using var giveUp = timeout.Token.Register(socket.Dispose);
        try
        {
            await Task.Factory.StartNew(() => socket.Connect(address, port), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        }
        catch (Exception e) when (timeout.IsCancellationRequested && e is SocketException or ObjectDisposedException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw new TimeoutException($"no response within {HelloProtocol.ConnectTimeout.TotalMilliseconds} ms");
        }
    }

    private static async Task ConnectAsync(ServerEntry peer, HostLookup host, DialAttempt attempt, ConnectionDelegate dial, CancellationToken cancellationToken)
    {
        var addresses = await host.FindAsync(HelloProtocol.LookupTimeout, cancellationToken);
        using var socket = await ConnectToAnyAsync(addresses, peer.SiloPort, cancellationToken);
        if (SocketPoller.IsSupported)
        {
            DirectListenerFactory.LimitUnsentBytes(socket);
        }

        await using var context = new DirectConnection(socket, SocketPoller.IsSupported);
        context.Items[typeof(DialAttempt)] = attempt;
        PeerTlsMiddleware.SetExpectedHost(context, peer.Host);
        using var stop = cancellationToken.Register(context.Abort);
        await dial(context);
    }

    private async Task HandshakeAsync(ConnectionContext context)
    {
        var attempt = (DialAttempt)context.Items[typeof(DialAttempt)]!;
        var pipe = new HelloPipe(context.Transport);
        try
        {
            HelloIdentity identity;
            using (var timeout = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed))
            {
                timeout.CancelAfter(HelloProtocol.HandshakeTimeout);
                try
                {
                    identity = await HelloHandshake.DialAsync(pipe, role.Value, attempt.Peer.Id, timeout.Token);
                }
                catch (OperationCanceledException) when (timeout.IsCancellationRequested && !context.ConnectionClosed.IsCancellationRequested)
                {
                    throw new HelloException($"it did not finish the handshake within {HelloProtocol.HandshakeTimeout.TotalSeconds} s");
                }
            }

            attempt.Established = true;
            await admission.RunAsync(context, pipe, identity, dialled: true);
        }
        catch (Exception e)
        {
            attempt.Error = e;
        }
    }

    private void LogFailure(ServerEntry peer, DialAttempt attempt)
    {
        switch (attempt.Error)
        {
            case HelloException { Refused: true } refused when _warnings.ShouldWarn($"{peer.Id} {refused.Message}"):
                LogRefused(peer.Id, peer.Host, peer.SiloPort, refused.Message);
                break;
            case HelloException { Refused: false } hello when !attempt.Established && _warnings.ShouldWarn($"{peer.Id} {hello.Message}"):
                LogUnreachable(peer.Id, peer.Host, peer.SiloPort, hello.Message);
                break;
            case SocketException or TimeoutException or System.Security.Authentication.AuthenticationException when _warnings.ShouldWarn($"{peer.Id} {attempt.Error.Message}"):
                LogUnreachable(peer.Id, peer.Host, peer.SiloPort, attempt.Error.Message);
                break;
            default:
                break;
        }
    }

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;

    [LoggerMessage(LogLevel.Warning, "Server {Peer} at {Host}:{Port} was rejected as a peer: {Reason}.")]
    private partial void LogRefused(ServerId peer, string host, int port, string reason);

    [LoggerMessage(LogLevel.Information, "Server {Peer} at {Host}:{Port} cannot be reached: {Reason}.")]
    private partial void LogUnreachable(ServerId peer, string host, int port, string reason);

    private sealed class DialAttempt(ServerEntry peer)
    {
        public ServerEntry Peer => peer;

        public bool Established { get; set; }

        public Exception? Error { get; set; }
    }
}
