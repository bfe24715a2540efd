using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>
/// Tests when the ephemeral nodes of a dead client are deleted: not before its session timeout has passed since its last message, and at most two ticks later. One tick is for the rounding
/// of expiry times and for followers, which report the activity of their sessions in batches. The other one is for a leader that was delayed itself and must not expire sessions because of this.
/// </summary>
public sealed class SessionExpiryTests(ExpiryEnsemble shared, ITestOutputHelper output)
    : IClassFixture<ExpiryEnsemble>, IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    // Allows for the commit on a quorum's disks, the event, and the scheduling of this process on a busy machine.
    private static readonly TimeSpan Delivery = TimeSpan.FromSeconds(1);

    private readonly Ensemble _ensemble = shared.Servers;

    private readonly StallMeter _running = new();

    public void Dispose() => _running.Dispose();

    [Fact]
    public async Task Ephemeral_nodes_of_dead_clients_expire_within_timeout_plus_two_ticks()
    {
        var leader = await _ensemble.StartAllAsync();
        var follower = _ensemble.Ids.First(n => n != leader);
        await using var watcher = await GrainKeeperClient.ConnectAsync(_ensemble.ClientOf(_ensemble.Ids.Last(n => n != leader)));

        // The sessions start at different times within a tick.
        var watched = new List<(string What, AbandonedSession Session, Task<long> Gone)>();
        for (var n = 0; n < 4; n++)
        {
            foreach (var (name, server) in new[] { ("leader", leader), ("follower", follower) })
            {
                var session = await AbandonedSession.MakeAsync(_ensemble.ClientPort(server), string.Create(CultureInfo.InvariantCulture, $"/{name}-{n}"), Timeout);
                watched.Add((n % 2 == 0 ? "killed" : "silent", session, await WatchAsync(watcher, session)));
                if (n % 2 == 0)
                {
                    session.Dispose();
                }
            }

            var next = watched[^1].Session.Answered + (long)(0.3 * Stopwatch.Frequency);
            await Eventually.Is(() => Stopwatch.GetTimestamp() >= next, "the next moment", 10_000);
        }

        foreach (var (what, session, gone) in watched)
        {
            var end = await GoneAsync(gone);
            AssertExpiredInTime($"{what} client of {session.Path}", session, BeganOf(session), end);
            session.Dispose();
        }
    }

    [Fact]
    public async Task Ephemeral_nodes_expire_in_time_when_client_and_its_follower_die()
    {
        var leader = await _ensemble.StartAllAsync();
        var follower = _ensemble.Ids.First(n => n != leader);
        await using var watcher = await GrainKeeperClient.ConnectAsync(_ensemble.ClientOf(_ensemble.Ids.Last(n => n != leader)));
        using var session = await AbandonedSession.MakeAsync(_ensemble.ClientPort(follower), "/with-follower", Timeout);
        var gone = await WatchAsync(watcher, session);
        await _ensemble.KillAsync(follower);

        var end = await GoneAsync(gone);
        AssertExpiredInTime("client and its follower killed", session, BeganOf(session), end);
    }

    [Fact]
    public async Task New_leader_gives_session_its_full_timeout_plus_at_most_two_ticks()
    {
        var leader = await _ensemble.StartAllAsync();
        await using var watcher = await GrainKeeperClient.ConnectAsync(_ensemble.ClientOf([.. _ensemble.Ids.Where(n => n != leader)]));
        using var session = await AbandonedSession.MakeAsync(_ensemble.ClientPort(leader), "/with-leader", Timeout);
        var gone = await WatchAsync(watcher, session);
        var killed = Stopwatch.GetTimestamp();
        await _ensemble.KillAsync(leader);
        var next = await _ensemble.LeaderAsync(60, except: leader);
        var leads = _ensemble.StateOf(next).Since;

        var end = await GoneAsync(gone);
        AssertExpiredInTime("client and its leader killed", session, Math.Max(leads, BeganOf(session)), end);
        Assert.True(Stopwatch.GetElapsedTime(killed, end) >= session.Timeout, "the new leader did not give the session its full timeout");
    }

    /// <returns>A task that completes with the timestamp at which the watcher is notified of the deletion.</returns>
    private static async Task<Task<long>> WatchAsync(GrainKeeperClient watcher, AbandonedSession session)
    {
        var gone = new TaskCompletionSource<long>(TaskCreationOptions.RunContinuationsAsynchronously);
        await watcher.SyncAsync();
        var stat = await watcher.ExistsAsync(session.Path, _ => gone.TrySetResult(Stopwatch.GetTimestamp()));
        Assert.NotNull(stat);
        Assert.Equal(Timeout, session.Timeout);
        return gone.Task;
    }

    /// <summary>Returns the start of the timeout that has expired the session: its last message, or the election of a later leader, which restarts the timeout of every session.</summary>
    private long BeganOf(AbandonedSession session) =>
        _ensemble.Leader() is { } leader ? Math.Max(session.Answered, _ensemble.StateOf(leader).Since) : session.Answered;

    private async Task<long> GoneAsync(Task<long> gone)
    {
        await Eventually.Is(() => gone.IsCompleted, "the ephemeral node is gone", 60_000, () => _ensemble.Tails);
        return await gone;
    }

    private void AssertExpiredInTime(string what, AbandonedSession session, long from, long gone)
    {
        var sinceSent = Stopwatch.GetElapsedTime(session.Sending, gone);
        var latest = _running.Between(from, gone);
        output.WriteLine(string.Create(
            CultureInfo.InvariantCulture, $"{what}: gone {sinceSent.TotalMilliseconds:0} ms after its last request, {latest.TotalMilliseconds:0} ms after the timeout began; timeout {session.Timeout.TotalMilliseconds:0} ms"));
        Assert.True(sinceSent >= session.Timeout, $"{what}: expired {sinceSent} after its last request, before its timeout");
        Assert.True(latest <= session.Timeout + (2 * ExpiryEnsemble.Tick) + Delivery, $"{what}: expired {latest} after its timeout began");
    }
}
