using System.Buffers;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class CompactReaderTests
{
    /// <summary>The smallest and the largest number of each length in bits, and one with mixed bits.</summary>
    private static readonly ulong[] Numbers = [0, .. Enumerable.Range(0, 64).SelectMany(bit => new[] { 1UL << bit, ulong.MaxValue >> bit, 0xa5c3_96e1_7b2d_48f9 >> bit })];

    [Theory]
    [InlineData(0, 0)]
    [InlineData(3, 0xff)]
    [InlineData(12, 0)]
    [InlineData(12, 0xff)]
    public void Number_is_read_whatever_follows_it(int following, byte filler)
    {
        foreach (var number in Numbers)
        {
            var reader = new CompactReader([7, .. Encode(number), .. Enumerable.Repeat(filler, following)]);
            Assert.Equal((7UL, number, following), (reader.Unsigned("first"), reader.Unsigned("second"), reader.Remaining));
        }
    }

    [Fact]
    public void Number_without_its_last_byte_is_rejected()
    {
        foreach (var cut in Numbers.Select(number => Encode(number)[..^1]))
        {
            Assert.Equal($"count is cut off at offset {cut.Length}", Assert.Throws<FormatException>(() => new CompactReader(cut).Unsigned("count")).Message);
        }
    }

    [Fact]
    public void Number_of_more_than_64_bits_is_rejected()
    {
        byte[] bytes = [.. Enumerable.Repeat((byte)0xff, 9), 2];
        Assert.Equal("count before offset 10 is not a 64-bit number", Assert.Throws<FormatException>(() => new CompactReader(bytes).Unsigned("count")).Message);
    }

    private static byte[] Encode(ulong number)
    {
        var buffer = new ArrayBufferWriter<byte>();
        new CompactWriter(buffer).Unsigned(number);
        return buffer.WrittenSpan.ToArray();
    }
}
