using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests when a thread polls instead of sleeping.</summary>
public sealed class BusyPollingPolicyTests
{
    private const long Client = 7;

    private readonly BusyPollingPolicy _policy = new();

    [Fact]
    public void Polling_begins_after_short_waits_for_one_client_and_continues()
    {
        // The first wait only identifies the client.
        Assert.Equal(BusyPollingPolicy.MinShortWaits + 1, ShortWaitsUntilPolling());
        _policy.OnWaitEnded([Client], 0);
        Assert.True(_policy.ShouldPoll);
    }

    [Fact]
    public void Polling_ends_when_it_has_found_no_request()
    {
        ShortWaitsUntilPolling();
        _policy.OnWaitEnded([Client], BusyPollingPolicy.ShortWait);
        Assert.Equal(BusyPollingPolicy.MinShortWaits, ShortWaitsUntilPolling());
    }

    [Fact]
    public void Polling_ends_for_longer_after_a_long_wait()
    {
        ShortWaitsUntilPolling();
        _policy.OnWaitEnded([Client], BusyPollingPolicy.LongWait);
        _policy.OnWaitEnded([Client], BusyPollingPolicy.ShortWait);
        Assert.Equal(BusyPollingPolicy.ShortWaitsAfterLongWait, ShortWaitsUntilPolling());
    }

    [Theory]
    [InlineData(new long[] { })]
    [InlineData(new[] { Client + 1 })]
    [InlineData(new[] { Client, Client + 1 })]
    public void Polling_ends_unless_the_same_client_is_ready_alone(long[] keys)
    {
        ShortWaitsUntilPolling();
        _policy.OnWaitEnded(keys, 0);
        Assert.Equal(BusyPollingPolicy.MinShortWaits + 1, ShortWaitsUntilPolling());
    }

    private int ShortWaitsUntilPolling()
    {
        var waits = 0;
        for (; !_policy.ShouldPoll && waits <= BusyPollingPolicy.ShortWaitsAfterLongWait; waits++)
        {
            _policy.OnWaitEnded([Client], BusyPollingPolicy.ShortWait - 1);
        }

        return waits;
    }
}
