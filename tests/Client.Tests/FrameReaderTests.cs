using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

public sealed class FrameReaderTests
{
    [Theory]
    [InlineData(116)]
    [InlineData(200)]
    [InlineData(3_000)]
    [InlineData(100_000)]
    public async Task Megabyte_of_waiting_frames_takes_few_reads_wherever_the_frames_end(int size)
    {
        var sent = new FrameWriter();
        for (var xid = 1; sent.Length < 1_000_000; xid++)
        {
            sent.Request(xid, OpCode.GetData, new byte[size]);
        }

        using var stream = new MemoryStream(sent.Written.ToArray());
        var (reader, received, reads) = (new FrameReader(stream), new List<byte>(), 0);
        for (; received.Count < sent.Length; reads++)
        {
            received.AddRange((await reader.ReadAsync(default)).Span);
        }

        Assert.Equal(sent.Written.ToArray(), received.ToArray());
        Assert.InRange(reads, 1, 20);
    }
}
