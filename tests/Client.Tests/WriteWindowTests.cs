using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>The limit of writes in flight.</summary>
public class WriteWindowTests
{
    [Fact]
    public void Writes_in_flight_are_limited_by_reply_cache_size_and_by_bytes()
    {
        var window = new WriteWindow();
        var large = Request(OpCode.Multi, 200_000);
        var small = Request(OpCode.SetData, 500_000);
        Assert.True(window.CanSend(large));
        window.StartSession(3);
        window.Send(large);
        Assert.False(window.CanSend(large));
        Assert.True(window.CanSend(Request(OpCode.GetData, 100)));
        window.Send(small);
        window.Send(small);
        Assert.Equal((1, 2), (large.Xid, small.Xid));
        Assert.False(window.CanSend(small));
        window.Answered(large);
        Assert.True(window.CanSend(large));
        window.Clear();
        Assert.True(window.CanSend(Request(OpCode.Multi, 1_000_000)));
    }

    [Fact]
    public void Resent_writes_keep_their_xid()
    {
        var window = new WriteWindow();
        window.StartSession(10);
        var (first, second) = (Request(OpCode.Create, 10), Request(OpCode.Delete, 10));
        window.Send(first);
        window.Send(second);
        window.Clear();
        window.Send(first);
        window.Send(second);
        Assert.Equal((1, 2), (first.Xid, second.Xid));
    }

    private static PendingRequest<bool> Request(OpCode type, int bytes) => new(type, new byte[bytes], "/n", static (ref JuteReader _) => true);
}
