using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Core.Watches;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>
/// Tests when the ephemeral nodes of a dead client are deleted: not before its session timeout has passed since its last message, and at most two ticks later. One tick is for the rounding
/// of expiry times and for followers, which report the activity of their sessions in batches. The other one is for a leader that was delayed itself and must not expire sessions because of this.
/// </summary>
[Trait("Tier", "Full")]
public sealed class SessionExpiryTests(ExpiryEnsemble shared, ITestOutputHelper output)
    : IClassFixture<ExpiryEnsemble>, IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    // Allows for the commit on a quorum's disks, the event, and the scheduling of this process on a busy machine.
    private static readonly TimeSpan Delivery = TimeSpan.FromSeconds(1);

    private readonly Ensemble _ensemble = shared.Servers;

    private readonly StallMeter _running = new();

    private readonly List<AbandonedSession> _sessions = [];

    public void Dispose()
    {
        _sessions.ForEach(s => s.Dispose());
        _running.Dispose();
    }

    [Fact]
    public async Task Ephemeral_nodes_of_dead_clients_expire_within_timeout_plus_two_ticks()
    {
        var leader = await _ensemble.StartAllAsync();
        var follower = _ensemble.Ids.First(n => n != leader);
        await using var watcher = await GrainKeeperClient.ConnectAsync(_ensemble.ClientOf(_ensemble.Ids.Last(n => n != leader)));

        // The sessions start at different times within a tick.
        var watched = new List<(string What, AbandonedSession Session, Task<Deletion> Gone)>();
        for (var n = 0; n < 4; n++)
        {
            foreach (var (name, server) in new[] { ("leader", leader), ("follower", follower) })
            {
                var (session, gone) = await AbandonAsync(watcher, server, name);
                watched.Add((n % 2 == 0 ? "killed" : "silent", session, gone));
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
        }
    }

    [Fact]
    public async Task Ephemeral_nodes_expire_in_time_when_client_and_its_follower_die()
    {
        var leader = await _ensemble.StartAllAsync();
        var follower = _ensemble.Ids.First(n => n != leader);
        await using var watcher = await GrainKeeperClient.ConnectAsync(_ensemble.ClientOf(_ensemble.Ids.Last(n => n != leader)));
        var (session, gone) = await AbandonAsync(watcher, follower, "with-follower");
        await _ensemble.KillAsync(follower);

        var end = await GoneAsync(gone);
        AssertExpiredInTime("client and its follower killed", session, BeganOf(session), end);
    }

    [Fact]
    public Task New_leader_gives_session_its_full_timeout_plus_at_most_two_ticks() => Eventually.Is(
        async () =>
        {
            var leader = await _ensemble.StartAllAsync();
            var others = _ensemble.ClientOf([.. _ensemble.Ids.Where(n => n != leader)]);
            await using var watcher = await GrainKeeperClient.ConnectAsync(others);
            var (session, gone) = await AbandonAsync(watcher, leader, "with-leader");
            var killed = Stopwatch.GetTimestamp();
            await _ensemble.KillAsync(leader);
            var next = _ensemble.StateOf(await _ensemble.LeaderAsync(60, except: leader));

            var end = await GoneAsync(gone);
            AssertExpiredInTime("client and its leader killed", session, Math.Max(next.Since, BeganOf(session)), end);

            // On a slow machine, a leader from before the kill may have ended the session.
            var isEndedByNext = next.Since > killed && (await gone).Zxid >> 32 >= next.Epoch;
            Assert.True(
                !isEndedByNext || Stopwatch.GetElapsedTime(killed, end) >= session.Timeout,
                "the new leader did not give the session its full timeout");
            return isEndedByNext;
        },
        "a session outlives its leader");

    /// <summary>Creates an ephemeral node that is watched from the start, so that no deletion is missed.</summary>
    private async Task<(AbandonedSession Session, Task<Deletion> Gone)> AbandonAsync(
        GrainKeeperClient watcher, int server, string name)
    {
        AbandonedSession? session = null;
        TaskCompletionSource<Deletion> gone = null!;
        await Eventually.Is(
            async () =>
            {
                var path = $"/{name}-{Guid.NewGuid():N}";
                var deleted = gone = new(TaskCreationOptions.RunContinuationsAsynchronously);
                await watcher.AddWatchAsync(path, WatchMode.Persistent, e =>
                {
                    if (e.Type == WatchEventType.NodeDeleted)
                    {
                        deleted.SetResult(new Deletion(Stopwatch.GetTimestamp(), e.Zxid));
                    }
                });
                return (session = await AbandonedSession.TryMakeAsync(_ensemble.ClientPort(server), path, Timeout))
                    is not null;
            },
            "a session creates its node");
        _sessions.Add(session!);
        Assert.Equal(Timeout, session!.Timeout);
        return (session, gone.Task);
    }

    /// <summary>Returns the start of the timeout that has expired the session: its last message, or the election of a later leader, which restarts the timeout of every session.</summary>
    private long BeganOf(AbandonedSession session) =>
        _ensemble.Leader() is { } leader ? Math.Max(session.Answered, _ensemble.StateOf(leader).Since) : session.Answered;

    private async Task<long> GoneAsync(Task<Deletion> gone)
    {
        await Eventually.Is(() => gone.IsCompleted, "the ephemeral node is gone", 60_000, () => _ensemble.Tails);
        return (await gone).Seen;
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

    /// <param name="Seen">The timestamp at which the watcher was notified.</param>
    /// <param name="Zxid">The transaction that deleted the node.</param>
    private sealed record Deletion(long Seen, long Zxid);
}
