using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Runs the hello protocol on a connection between servers after the handshake. Each side announces that it is active, sends pings and its server
/// list, and announces when it is about to stop. The replicas' messages use the same connection (<see cref="PeerConnection"/>).
/// </summary>
/// <remarks>
/// The kernel doubles the time between retransmissions, so after a minute without a network it would wait another
/// minute. A connection therefore closes when its data is unacknowledged for 6 s, and new ones are attempted every
/// second. A server whose root tree has an identity ignores the server list of a peer with another history.
/// </remarks>
internal sealed class HelloSession
{
    private readonly PeerTracker _peers;
    private readonly HelloConnection _connection;
    private readonly PeerSocket _socket;
    private readonly HelloIdentity _peer;
    private HistoryId? _origin;

    private HelloSession(PeerTracker peers, HelloConnection connection, PeerSocket socket, HelloIdentity peer) =>
        (_peers, _connection, _socket, _peer) = (peers, connection, socket, peer);

    /// <summary>Runs until the connection ends.</summary>
    /// <param name="context">The connection.</param>
    /// <param name="pipe">Its frames during the handshake.</param>
    /// <param name="identity">The other side.</param>
    /// <param name="dialled">Whether this server dialled it.</param>
    /// <param name="peers">Tracks which peers are up.</param>
    /// <exception cref="HelloException">The peer refuses this server, or is refused.</exception>
    public static async Task RunAsync(ConnectionContext context, HelloPipe pipe, HelloIdentity identity, bool dialled, PeerTracker peers)
    {
        HelloConnection connection;
        try
        {
            var certificate = PeerTlsMiddleware.GetPeerFingerprint(context);
            connection = peers.AddConnection(identity, dialled, context.Abort, certificate, context.RemoteEndPoint);
        }
        catch (HelloException e)
        {
            await pipe.WriteRefusalAsync(e.Message, context.ConnectionClosed);
            throw;
        }

        (context as DirectConnection)?.ConfigureForPeer();
        var socket = peers.Transport.PeerOf(identity.From).AddSocket(identity.Silo.Generation, context.Transport.Output, context.Abort);
        await new HelloSession(peers, connection, socket, identity).RunAsync(context);
    }

    private async Task RunAsync(ConnectionContext context)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed);
        var announcing = AnnounceAsync(end.Token);
        var reason = "the connection was lost";
        try
        {
            // The replicas process messages on the thread that receives them, which all peers share.
            reason = await _socket.Peer.ReceiveAsync(_socket, context.Transport.Input, HelloProtocol.MaxSessionFrame, HelloProtocol.SilenceLimit, HandleAsync, end.Token) ?? "it has closed the connection";
        }
        catch (TimeoutException)
        {
            _peers.ReportTimeout(_connection);
            reason = $"it has sent nothing for {HelloProtocol.SilenceLimit.TotalSeconds} s";
        }
        catch (FormatException e)
        {
            reason = $"it sent invalid data: {e.Message}";
            throw new HelloException(reason);
        }
        catch (HelloException e)
        {
            reason = e.Message;
            throw;
        }
        catch (OperationCanceledException)
        {
            // The connection has ended.
        }
        finally
        {
            _peers.RemoveConnection(_connection, reason);
            var sent = _socket.Peer.RemoveSocketAsync(_socket, reason);
            await end.CancelAsync();
            await announcing;
            await sent;
        }
    }

    /// <summary>Processes a frame of the hello protocol, as opposed to a message between replicas.</summary>
    /// <returns>The reason when the connection must end; otherwise null.</returns>
    private async ValueTask<string?> HandleAsync(byte type, ReadOnlyMemory<byte> body)
    {
        switch ((HelloFrameType)type)
        {
            case HelloFrameType.Active when body.Span is [>= PeerTransport.Version, ..]:
                _socket.Peer.SetActive(_socket, isPeer: true);
                _peers.SetPeerActive(_connection, _peer.Facts.Features);
                return null;
            case HelloFrameType.Ping:
                return null;
            case HelloFrameType.Origin when BinaryPrimitives.TryReadInt64BigEndian(body.Span, out var id):
                _origin = new HistoryId(id);
                return null;
            case HelloFrameType.ServerList when _peer.HasOtherList:
                return null;
            case HelloFrameType.ServerList:
                // Runs on another thread, because storing the server list writes a file, and the receiving thread must not block.
                await Task.Run(() => Learn(body));
                return null;
            case HelloFrameType.Leaving:
                return "it is shutting down";
            case HelloFrameType.Evicted:
                throw new HelloException("it has declared this silo dead", refused: true) { IsEviction = true };
            case HelloFrameType.Refused:
                throw new HelloException($"the peer refuses this server: {HelloHandshake.ReadReason(body)}", refused: true);
            default:
                throw new HelloException($"frame type {type} is not allowed after the handshake");
        }
    }

    // The peer has proved that it belongs to the ensemble, and only sends the lists of committed reconfigurations.
    private void Learn(ReadOnlyMemory<byte> text)
    {
        try
        {
            var membership = Core.Replica.State.Membership.Parse(Encoding.UTF8.GetString(text.Span));
            _peers.Ensemble.LearnFromPeer(membership, _origin);
        }
        catch (FormatException e)
        {
            throw new HelloException($"it sent an invalid server list: {e.Message}");
        }
    }

    private async Task AnnounceAsync(CancellationToken cancellationToken)
    {
        try
        {
            var isActive = false;
            var sentList = Zxid.Zero;
            while (true)
            {
                if (_peers.Leaving.IsCompleted)
                {
                    Send(HelloFrameType.Leaving);
                    return;
                }

                if (!isActive && _peers.SelfActive.IsCompleted)
                {
                    Send(HelloFrameType.Active, [PeerTransport.Version]);
                    _socket.Peer.SetActive(_socket, isPeer: false);
                    isActive = true;
                }

                // The notification is obtained before the list is read, so that no change is missed.
                var change = _peers.Ensemble.NextChange;
                if (_peers.Ensemble.List.Version > sentList)
                {
                    sentList = _peers.Ensemble.List.Version;
                    var origin = new byte[sizeof(long)];
                    BinaryPrimitives.WriteInt64BigEndian(origin, _peers.Ensemble.ReadOrigin().Value);
                    Send(HelloFrameType.Origin, origin);
                    Send(HelloFrameType.ServerList, _peers.Ensemble.Text.Span);
                }

                var pause = Task.Delay(HelloProtocol.PingInterval, CoalescingTimeProvider.Instance, cancellationToken);
                if (await Task.WhenAny(pause, _peers.Leaving, change, isActive ? pause : _peers.SelfActive) == pause)
                {
                    await pause;
                    Send(HelloFrameType.Ping);
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The connection has ended.
        }
    }

    private void Send(HelloFrameType type, ReadOnlySpan<byte> body = default) => _socket.Peer.Send(_socket, (byte)type, body);
}

/// <summary>Runs the session of an authenticated peer, unless it is replaced or Orleans cannot use its silo.</summary>
internal sealed class PeerAdmission(PeerTracker peers, AddressConflict conflict, SiloEviction eviction)
{
    /// <exception cref="HelloException">The peer refuses this server, or is refused.</exception>
    public async Task RunAsync(ConnectionContext context, HelloPipe pipe, HelloIdentity identity, bool dialled)
    {
        identity = await CompareLossesAsync(pipe, identity, dialled, context.ConnectionClosed);
        await conflict.CheckAsync(pipe, identity);
        await eviction.CheckAsync(pipe, identity);
        try
        {
            await HelloSession.RunAsync(context, pipe, identity, dialled, peers);
        }
        catch (HelloException e) when (e.IsEviction)
        {
            eviction.OnEvicted(identity.From);
            throw;
        }
    }

    /// <summary>
    /// A lost machine may return beside its replacement, and a drill may run beside its original. So a server with
    /// another loss is admitted only if it answers at the address in this server's list.
    /// </summary>
    private async Task<HelloIdentity> CompareLossesAsync(
        HelloPipe pipe, HelloIdentity peer, bool dialled, CancellationToken closed)
    {
        var (own, theirs) = (peers.Ensemble.Loss.Read(), peer.Facts.Loss);
        var isOther = theirs.History != HistoryId.None
            && (theirs.History == own.History || theirs.History == peers.Ensemble.ReadOrigin())
            && (theirs.Epoch != own.Epoch || theirs.Stage == LossStage.Abandoned);
        var succeeds = isOther && dialled && peer.Facts.HasServed && theirs.Epoch > own.Epoch;
        if (succeeds)
        {
            peers.Ensemble.Loss.Report(new ZabInput.LossReported(peer.From, theirs));
        }

        if (!dialled && (own.IsFinal || isOther) && peers.Ensemble.List.Find(peer.From) is not null && IsElsewhere())
        {
            // This server's own attempt may be due.
            await Task.Delay(2 * HelloProtocol.LastRedial, closed);
            if (IsElsewhere())
            {
                var reason = $"the ensemble was recovered without this server {peer.From}, or that server belongs to "
                    + "a drill. The list has another address for it: stop it (docs/use/recovery.md)";
                await pipe.WriteRefusalAsync(reason, closed);
                throw new HelloException(reason, refused: true);
            }
        }

        return peer with { HasOtherList = isOther && !succeeds };

        // A server of another history may be a replacement, but displaces none.
        bool IsElsewhere() => peers.FindDialled(peer.From) is { } listed
            ? !listed.Equals(peer.Silo) && (isOther || theirs.History != own.History)
            : isOther;
    }
}
