using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Quorum;

public sealed class QuorumConfigurationCodecTests
{
    private static readonly QuorumConfiguration Sample = new(
        Zxid.Of(new Epoch(3), 9),
        [
            new Member(new ServerId(1), MemberRole.Participant, 5, -7),
            new Member(new ServerId(255), MemberRole.Participant, 0, 0),
            new Member(new ServerId(30), MemberRole.Observer),
        ]);

    [Fact]
    public void Configuration_round_trips_and_Decode_ignores_trailing_bytes()
    {
        var bytes = Encode(Sample);
        var decoded = QuorumConfigurationCodec.Decode([.. bytes, 1, 2, 3], out var length);
        Assert.Equal(bytes.Length, length);
        Assert.Equal(Sample.Version, decoded.Version);
        Assert.Equal(Sample.Members, decoded.Members);
    }

    [Fact]
    public void One_byte_server_ids_are_encoded_in_the_format_of_version_4f6844a() => Assert.Equal(
        "01" + "0000000300000009" + "03" + "0180" + "00000005" + "FFFFFFF9" + "1E01" + "00000001" + "00000000" + "FF80" + "00000000" + "00000000",
        Convert.ToHexString(Encode(Sample)));

    [Theory]
    [InlineData(0)]
    [InlineData(256)]
    [InlineData(ServerId.Max)]
    public void Server_ids_0_and_above_255_round_trip(int id)
    {
        var configuration = new QuorumConfiguration(Sample.Version, [.. Sample.Members, new Member(new ServerId(id), MemberRole.Observer, 3)]);
        Assert.Equal(configuration.Members, QuorumConfigurationCodec.Decode([.. Encode(configuration), 9], out _).Members);
    }

    [Fact]
    public void Configuration_with_255_servers_round_trips()
    {
        var largest = new QuorumConfiguration(Zxid.Zero, Enumerable.Range(1, 255).Select(id => new Member(new ServerId(id), MemberRole.Participant)));
        Assert.Equal(largest.Members, QuorumConfigurationCodec.Decode(Encode(largest), out _).Members);
    }

    [Fact]
    public void Decode_rejects_configuration_truncated_at_any_byte()
    {
        foreach (var bytes in new[] { Encode(Sample), Encode(new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(0), MemberRole.Participant)])) })
        {
            for (var length = 0; length < bytes.Length; length++)
            {
                Assert.Throws<FormatException>(() => QuorumConfigurationCodec.Decode(bytes.AsSpan(0, length), out _));
            }
        }
    }

    [Fact]
    public void Decode_of_corrupted_bytes_succeeds_or_throws_FormatException()
    {
        var random = new Random(1);
        for (var i = 0; i < 10_000; i++)
        {
            var bytes = Encode(Sample);
            bytes[random.Next(bytes.Length)] = (byte)random.Next(256);
            try
            {
                Assert.InRange(QuorumConfigurationCodec.Decode(bytes, out var length).Members.Count, 1, 255);
                Assert.InRange(length, 1, bytes.Length);
            }
            catch (FormatException)
            {
                continue;
            }
        }
    }

    private static byte[] Encode(QuorumConfiguration configuration)
    {
        var output = new ArrayBufferWriter<byte>();
        QuorumConfigurationCodec.Encode(output, configuration);
        return output.WrittenSpan.ToArray();
    }
}
