using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Cluster.Tests.Monitoring;

/// <summary>Tests the message trace, which samples messages only while a user watches them.</summary>
public sealed class MessageTraceTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly MessageTrace _trace;

    public MessageTraceTests() => _trace = new MessageTrace(_time);

    [Fact]
    public void Messages_are_recorded_only_while_the_trace_is_being_read()
    {
        Assert.False(_trace.IsEnabled);
        var begun = _trace.Read(-1);
        Assert.Equal((0, 0), (begun.Events.Length, begun.Last));
        Receive(1);
        _time.Advance(TimeSpan.FromSeconds(9));
        Assert.Equal(["ACK 0x1"], _trace.Read(begun.Last).Events.Select(e => e.What));
        _time.Advance(TimeSpan.FromSeconds(11));
        Receive(2);
        Assert.False(_trace.IsEnabled);
        Assert.Empty(_trace.Read(1).Events);
    }

    [Fact]
    public void Read_returns_only_new_messages_and_all_messages_after_a_server_restart()
    {
        _trace.Read(-1);
        Receive(1);
        Receive(2);
        var first = _trace.Read(0);
        Receive(3);
        Assert.Equal(["ACK 0x1", "ACK 0x2"], first.Events.Select(e => e.What));
        Assert.Equal(["ACK 0x3"], _trace.Read(first.Last).Events.Select(e => e.What));
        Assert.Equal(3, _trace.Read(5_000).Events.Length);
    }

    [Fact]
    public void Trace_keeps_16_messages_per_250_ms_and_counts_the_rest()
    {
        _trace.Read(-1);
        for (var i = 0; i < 1_000; i++)
        {
            Receive(i);
            _time.Advance(TimeSpan.FromMilliseconds(1));
        }

        var seen = _trace.Read(0);
        Assert.Equal((64, 936), (seen.Events.Length, seen.Missed));
        Assert.Equal(["ACK 0x0", "ACK 0xfa", "ACK 0x1f4", "ACK 0x2ee"], seen.Events.Chunk(16).Select(c => c[0].What));
    }

    private void Receive(long zxid) => _trace.Received("root", new ServerId(1), new ServerId(2), new ZabMessage.Ack(new Zxid(zxid)), isFromLeader: false, isWithObserver: false);
}
