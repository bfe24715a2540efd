using System.Buffers;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Network;

/// <summary>Encodes and decodes messages with the production codecs.</summary>
internal static class MessageCodecs
{
    /// <summary>Encodes and decodes a message.</summary>
    public static PeerMessage RoundTrip(PeerMessage message)
    {
        var buffer = new ArrayBufferWriter<byte>(256);
        if (message.Election is { } vote)
        {
            ElectionMessageCodec.Encode(buffer, vote);
            return new PeerMessage(ElectionMessageCodec.Decode(buffer.WrittenMemory), null);
        }

        ZabEnvelopeCodec.Encode(buffer, message.Zab!);
        return new PeerMessage(null, ZabEnvelopeCodec.Decode(buffer.WrittenMemory));
    }
}
