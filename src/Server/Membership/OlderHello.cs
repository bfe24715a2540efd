using System.Buffers.Binary;
using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// The adapter for servers before 0.8.0, which refuse the frame of <see cref="HelloFacts"/>, and expect those facts in
/// other fields. These encodings are final: add nothing here.
/// </summary>
internal static class OlderHello
{
    private const int StageOffset = 8;
    private const int EpochOffset = 9;
    private const int HistoryOffset = 13;

    /// <summary>The first eight features, which follow the version in <see cref="HelloFrameType.Active"/>.</summary>
    public static byte FeatureByte => (byte)((int)PeerFeature.All & byte.MaxValue);

    // Since 0.5.0.
    private static ReadOnlySpan<byte> ProvesSecret => "GKPROVES"u8;

    // Since 0.7.0. Version 0.6.0 announces the loss of a drill like any other.
    private static ReadOnlySpan<byte> HasServed => "SRV"u8;

    /// <summary>
    /// Formats the silo of a server that exchanges facts: its generation has a leading zero. Earlier listeners refuse
    /// another version and a longer hello, but read the same number. Proofs cover the zero, so no relay can make two
    /// newer servers omit their facts, which a second attempt with the earlier version would allow.
    /// </summary>
    public static string OfferFacts(SiloAddress silo)
    {
        var text = silo.ToParsableString();
        return text.Insert(text.LastIndexOf('@') + 1, "0");
    }

    /// <summary>Whether the text of a silo is the result of <see cref="OfferFacts"/>.</summary>
    public static bool OffersFacts(string silo) => silo.AsSpan(silo.LastIndexOf('@') + 1) is ['0', _, ..];

    /// <summary>Creates a nonce with the facts that earlier versions know. At least ten bytes stay random.</summary>
    public static byte[] CreateNonce(HelloFacts facts)
    {
        var nonce = RandomNumberGenerator.GetBytes(HelloProtocol.NonceBytes);
        Span<byte> history = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(history, facts.Loss.History.Value);
        ProvesSecret.CopyTo(nonce);
        nonce[StageOffset] = (byte)facts.Loss.Stage;
        BinaryPrimitives.WriteInt32LittleEndian(nonce.AsSpan(EpochOffset), facts.Loss.Epoch.Value);
        history[..(HistoryId.Bits / 8)].CopyTo(nonce.AsSpan(HistoryOffset));
        (facts.Loss.IsFinal ? HasServed : []).CopyTo(nonce.AsSpan(^HasServed.Length));
        return nonce;
    }

    /// <summary>Reads the facts in a nonce. Up to 0.5.0 the loss is random, and names no existing history.</summary>
    public static HelloFacts ReadNonce(ReadOnlySpan<byte> nonce) => new()
    {
        ProvesSecret = nonce.StartsWith(ProvesSecret),
        Loss = new(
            new HistoryId(BinaryPrimitives.ReadInt64LittleEndian(nonce[HistoryOffset..])),
            new Epoch(BinaryPrimitives.ReadInt32LittleEndian(nonce[EpochOffset..])),
            (LossStage)nonce[StageOffset]),
        HasServed = (LossStage)nonce[StageOffset] == LossStage.Recorded && nonce.EndsWith(HasServed),
    };

    /// <summary>Reads a <see cref="FeatureByte"/>, which version 0.2.0 omits.</summary>
    public static PeerFeature ReadFeatures(ReadOnlySpan<byte> rest) =>
        rest.IsEmpty ? PeerFeature.None : (PeerFeature)rest[0];

    /// <summary>Returns the type under which a peer reads <see cref="HelloFrameType.Origin"/>, or ignores it.</summary>
    public static HelloFrameType OriginFrameFor(HelloIdentity peer) =>
        peer.ExchangesFacts ? HelloFrameType.Origin : HelloFrameType.Ping;

    /// <summary>Returns the meaning of a received frame: versions 0.4.0 to 0.7.0 send their origin in a ping.</summary>
    public static HelloFrameType ReadType(byte type, int length) =>
        type == (byte)HelloFrameType.Ping && length >= sizeof(long) ? HelloFrameType.Origin : (HelloFrameType)type;
}
