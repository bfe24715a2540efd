using System.Buffers;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// What a server states about itself in the handshake. The proofs cover it. Each field has a tag and a length, and
/// readers skip unknown tags, so a new fact only needs the next tag.
/// </summary>
internal sealed record HelloFacts
{
    private const string Format = "the peer's facts";

    /// <summary>The values are sent, and must not change.</summary>
    private enum Tag : byte
    {
        Features = 1,
        Loss = 2,
        HasServed = 3,
    }

    /// <summary>Its features.</summary>
    public PeerFeature Features { get; init; }

    /// <summary>Its last loss.</summary>
    public LossRecord Loss { get; init; }

    /// <summary>Whether it has served at its address after that loss.</summary>
    public bool HasServed { get; init; }

    /// <exception cref="HelloException">The bytes are not valid fields in ascending order.</exception>
    public static HelloFacts Decode(ReadOnlyMemory<byte> body)
    {
        var (facts, last) = (new HelloFacts(), default(Tag));
        var reader = new FixedWidthReader(body, Format);
        try
        {
            while (reader.Remaining > 0)
            {
                var tag = (Tag)reader.Byte("tag");
                last = tag > last ? tag : throw reader.CreateError("tag", $"{tag:d} follows {last:d}");

                // A later version may append bytes to a value.
                var value = new FixedWidthReader(reader.Bytes("value"), Format);
                facts = tag switch
                {
                    Tag.Features => facts with { Features = (PeerFeature)value.Int("features") & PeerFeature.All },
                    Tag.Loss => facts with { Loss = LossRecord.Read(ref value) },
                    Tag.HasServed => facts with { HasServed = value.Bool("has served") },
                    _ => facts,
                };
            }
        }
        catch (FormatException e)
        {
            throw new HelloException(e.Message);
        }

        return facts;
    }

    public byte[] Encode()
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new FixedWidthWriter(output);
        Begin(ref writer, Tag.Features, sizeof(int));
        writer.Int((int)Features);
        Begin(ref writer, Tag.Loss, sizeof(long) + sizeof(int) + sizeof(byte));
        Loss.Write(ref writer);
        Begin(ref writer, Tag.HasServed, sizeof(bool));
        writer.Bool(HasServed);
        writer.Flush();
        return output.WrittenSpan.ToArray();
    }

    private static void Begin(ref FixedWidthWriter writer, Tag tag, int length)
    {
        writer.Byte((int)tag);
        writer.Int(length);
    }
}
