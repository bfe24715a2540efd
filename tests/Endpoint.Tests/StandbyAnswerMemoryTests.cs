using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Security.Cryptography;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the memory of large answers to a standby that reads slowly.</summary>
public sealed class StandbyAnswerMemoryTests : IDisposable
{
    private const int Large = 20 * 1024 * 1024;
    private readonly ClientMemoryLimiter _memory = new(
        new ServerLimits { ClientMemory = ServerLimits.MinClientMemory, LargestRequest = 100_000 },
        NullLogger<ClientMemoryLimiter>.Instance);

    private long _now;

    public StandbyAnswerMemoryTests() => _memory.Clock = () => Volatile.Read(ref _now);

    public void Dispose() => _memory.Dispose();

    [Fact]
    public async Task Answers_above_the_memory_for_clients_arrive_whole_and_in_order()
    {
        var standby = new Connection(_memory);
        byte[][] frames = [Frame(100), Frame(Large), Frame(100), Frame(Large), Frame(100)];

        foreach (var (index, frame) in frames.Index())
        {
            Assert.True(index % 2 == 0 ? standby.Output.TryWrite(frame) : standby.Output.TryWriteForStandby(frame));
            if (index >= 2)
            {
                standby.Output.Flush();
            }
        }

        // The transport has accepted the first frame.
        Assert.Equal((2L * Large, 200L, null), (_memory.StandbyAnswers.Held, _memory.Held, standby.ClosedFor));
        foreach (var frame in frames)
        {
            Assert.True((await standby.ReadAsync(frame.Length)).AsSpan().SequenceEqual(frame));
        }

        await Eventually.Is(() => (_memory.StandbyAnswers.Held, _memory.Held) == (0, 0), "the release of the memory");
    }

    [Fact]
    public async Task Answer_at_the_limit_is_refused_until_another_connection_has_stalled()
    {
        var (stalled, reading, next) = (new Connection(_memory), new Connection(_memory), new Connection(_memory));
        Assert.True(stalled.TrySend(Large) && reading.TrySend(Large));

        Volatile.Write(ref _now, StandbyAnswerLimiter.IdleTimeout - 1);
        await reading.ReadAsync(1024 * 1024);
        Assert.Equal((false, null, null), (next.TrySend(Large), stalled.ClosedFor, next.ClosedFor));

        Volatile.Write(ref _now, StandbyAnswerLimiter.IdleTimeout);
        Assert.Equal(
            (true, "the other ensemble has read nothing for 60 s", null),
            (next.TrySend(Large), stalled.ClosedFor, reading.ClosedFor));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task End_of_a_connection_releases_its_memory(bool isFlushed)
    {
        var standby = new Connection(_memory);
        Assert.True(isFlushed ? standby.TrySend(Large) : standby.Output.TryWriteForStandby(Frame(Large)));

        await standby.Output.DrainAsync(timeout: 0);
        standby.Output.TryWriteForStandby(Frame(Large));

        Assert.Equal(0, _memory.StandbyAnswers.Held);
    }

    private static byte[] Frame(int size)
    {
        var frame = RandomNumberGenerator.GetBytes(size);
        BinaryPrimitives.WriteInt32BigEndian(frame, size - sizeof(int));
        return frame;
    }

    private sealed class Connection : IMemoryConsumer
    {
        private readonly Pipe _pipe = new();

        public Connection(ClientMemoryLimiter memory)
        {
            var record = new ConnectionStatistics(null, false, new EndpointStatistics()) { IsForCalls = true };
            Output = new(_pipe.Writer, 1024 * 1024, record, memory, new(memory, this), reason => ClosedFor = reason);
        }

        public ConnectionOutput Output { get; }

        public string? ClosedFor { get; private set; }

        public string Name => "standby";

        public bool IsWaitingForServer => false;

        public void ReleaseAndClose(string reason)
        {
            Output.Drop();
            ClosedFor = reason;
        }

        public bool TrySend(int size)
        {
            var isAccepted = Output.TryWriteForStandby(Frame(size));
            Output.Flush();
            return isAccepted;
        }

        public async Task<byte[]> ReadAsync(int count)
        {
            using var limit = new CancellationTokenSource(60_000);
            var bytes = new byte[count];
            for (var filled = 0; filled < count;)
            {
                var buffer = (await _pipe.Reader.ReadAsync(limit.Token)).Buffer;
                var part = buffer.Slice(0, Math.Min(buffer.Length, count - filled));
                part.CopyTo(bytes.AsSpan(filled));
                filled += (int)part.Length;
                _pipe.Reader.AdvanceTo(part.End);
            }

            return bytes;
        }
    }
}
