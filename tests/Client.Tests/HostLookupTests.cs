using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Platform.Network;

namespace GrainKeeper.Client.Tests;

/// <summary>Name servers that are slow or unavailable, or return new addresses.</summary>
public sealed class HostLookupTests : IDisposable
{
    private static readonly TimeSpan Long = TimeSpan.FromSeconds(60);
    private static readonly IPAddress First = IPAddress.Parse("10.0.0.1");
    private static readonly IPAddress Second = IPAddress.Parse("10.0.0.2");
    private readonly BlockingCollection<Func<IPAddress[]>> _answers = [];
    private int _asked;

    public void Dispose() => _answers.Dispose();

    [Fact]
    public async Task Late_DNS_answer_is_used_by_the_next_lookup()
    {
        var host = Host(Long);
        await Assert.ThrowsAsync<TimeoutException>(() => FindAsync(host, TimeSpan.FromMilliseconds(1)));
        var second = FindAsync(host, Long);
        Assert.False(second.IsCompleted);
        AddAnswer(First);
        Assert.Equal([First], await second);
        Assert.Equal(1, _asked);
    }

    [Fact]
    public async Task Last_known_addresses_are_used_while_DNS_times_out_or_fails()
    {
        var host = Host(TimeSpan.FromMilliseconds(50));
        AddAnswer(First);
        await FindAsync(host, Long);
        Assert.Equal([First], await FindAsync(host, Long));
        Fail(SocketError.TryAgain);
        await Eventually.Is(() => _answers.Count == 0, "the error is taken");
        Fail(SocketError.TryAgain);
        Assert.Equal([First], await FindAsync(host, Long));
    }

    [Fact]
    public async Task Lookup_follows_address_changes_and_fails_for_removed_hosts()
    {
        var host = Host(Long);
        AddAnswer(First);
        await FindAsync(host, Long);
        AddAnswer(IPAddress.IPv6Loopback, Second);
        Assert.Equal([Second, IPAddress.IPv6Loopback], await FindAsync(host, Long));
        Fail(SocketError.HostNotFound);
        Assert.Equal(SocketError.HostNotFound, (await Assert.ThrowsAsync<SocketException>(() => FindAsync(host, Long))).SocketErrorCode);
        await Assert.ThrowsAsync<TimeoutException>(() => FindAsync(host, TimeSpan.FromMilliseconds(1)));
        AddAnswer(Second);
    }

    private static Task<IPAddress[]> FindAsync(HostLookup host, TimeSpan timeout) => host.FindAsync(timeout, CancellationToken.None);

    private HostLookup Host(TimeSpan freshness) => new(
        () =>
        {
            Interlocked.Increment(ref _asked);
            return _answers.Take()();
        },
        freshness);

    private void AddAnswer(params IPAddress[] addresses) => _answers.Add(() => addresses);

    private void Fail(SocketError error) => _answers.Add(() => throw new SocketException((int)error));
}
