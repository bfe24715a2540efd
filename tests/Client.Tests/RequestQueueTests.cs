using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Client.Tests;

/// <summary>The client's requests when it sends them faster than the servers accept them.</summary>
public class RequestQueueTests
{
    [Fact]
    public void Queue_rejects_requests_while_earlier_ones_wait_longer_than_MaxQueueDelay()
    {
        var clock = new FakeTimeProvider();
        var queue = new RequestQueue(capacity: 100, maxDelay: TimeSpan.FromSeconds(30), clock);
        queue.StartSession(keptResults: 1);
        PendingRequest<bool>[] taken = [Write("/a"), Write("/b")];
        queue.Add(taken[0]);
        queue.Add(taken[1]);
        clock.SetUtcNow(clock.Start.AddSeconds(100));
        queue.Add(Write("/without-a-server"));
        queue.Connected();
        queue.Collect(new FrameWriter());
        clock.SetUtcNow(clock.Start.AddSeconds(129));
        queue.Add(Write("/in-time"));

        clock.SetUtcNow(clock.Start.AddSeconds(130));
        var refused = Assert.Throws<ThrottledException>(() => queue.Add(Write("/late")));
        Assert.Equal(
            ("/late", "the client sends requests faster than the servers accept them: 3 requests wait to be sent, the first of them for 30 s. This request was not sent: reduce the load, or raise MaxQueueDelay"),
            (refused.Path, refused.Message));
        queue.Add(new PendingRequest<bool>(OpCode.CloseSession, default, null, static (ref JuteReader _) => true));
        Assert.All(taken, r => Assert.False(r.IsCompleted));

        queue.Disconnected("the test says so");
        queue.Add(Write("/later"));
    }

    [Fact]
    public void QueueTimeout_counts_from_the_loss_of_the_last_connection_that_answered()
    {
        var (clock, limit) = (new FakeTimeProvider(), TimeSpan.FromSeconds(5));
        var queue = new RequestQueue(capacity: 100, maxDelay: TimeSpan.FromSeconds(30), clock);
        queue.StartSession(keptResults: 1);
        PendingRequest<bool>[] burst = [Write("/answered"), Write("/sent"), Write("/waiting")];
        Array.ForEach(burst, request => queue.Add(request));
        queue.Connected();
        queue.Collect(new FrameWriter());
        queue.DequeueAnswered(burst[0].Xid);
        queue.Collect(new FrameWriter());

        clock.SetUtcNow(clock.Start.AddSeconds(20));
        queue.Disconnected("the leader restarts");
        clock.SetUtcNow(clock.Start.AddSeconds(24));
        queue.Connected();
        queue.Disconnected("the connection breaks before any answer");
        Assert.False(queue.FailOverdue(limit, "no server"));

        clock.SetUtcNow(clock.Start.AddSeconds(25));
        Assert.True(queue.FailOverdue(limit, "no server"));
        Assert.IsType<OperationTimeoutException>(burst[1].Result.Exception?.InnerException);
        Assert.IsType<ConnectionLossException>(burst[2].Result.Exception?.InnerException);
    }

    [Fact]
    public void Sent_write_has_an_unknown_outcome_at_the_end_of_a_session_without_stored_answers()
    {
        var queue = new RequestQueue(capacity: 100, maxDelay: TimeSpan.FromSeconds(30), new FakeTimeProvider());
        var (sent, waiting, unknown) = (Write("/sent"), Write("/waiting"), new IOException());
        queue.Add(sent);
        queue.Collect(new FrameWriter());
        queue.Add(waiting);

        queue.Close(new AuthFailedException("wrong password"), _ => unknown);

        Assert.Same(unknown, sent.Result.Exception?.InnerException);
        Assert.IsType<AuthFailedException>(waiting.Result.Exception?.InnerException);
    }

    private static PendingRequest<bool> Write(string path) => new(OpCode.SetData, new byte[20], path, static (ref JuteReader _) => true);
}
