using System.Buffers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Channels;

namespace GrainKeeper.Simulation.Servers;

/// <content>Sends ZAB's messages: in some runs over connections, as between real servers, in others directly over the simulated links.</content>
internal partial class SimServer
{
    private const string tree = "root";

    /// <summary>The process's streams to the other servers; null if ZAB does not use connections.</summary>
    public ServerChannels? Channels { get; private set; }

    /// <inheritdoc/>
    protected override void Send(ServerId to, PeerMessage message)
    {
        if (Channels is null || message.Zab is null)
        {
            _world.Network.Send(this, to, message);
            return;
        }

        var bytes = new ArrayBufferWriter<byte>(256);
        ZabEnvelopeCodec.Encode(bytes, message.Zab);
        Channels.Send(to, tree, bytes.WrittenMemory);
    }

    /// <summary>If ZAB uses streams, the network's reports of lost peers concern only the election.</summary>
    protected override void LosePeer(ServerId peer)
    {
        if (Channels is null)
        {
            base.LosePeer(peer);
        }
    }

    private void OpenStreams()
    {
        var report = ForThisCore();
        Channels?.Open(new ChannelUser(
            tree, (from, message) => report(new ZabInput.MessageReceived(from, ZabEnvelopeCodec.Decode(message))), peer => report(new ZabInput.PeerLost(peer))));
    }

    private void CloseStreams()
    {
        Channels?.Flush();
        Channels?.Close(tree);
    }

    private void EndChannels()
    {
        Channels?.Die(silently: _random.Chance(0.2));
        Channels = null;
    }
}
