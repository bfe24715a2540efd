using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Limits one client's tries of several locks at once. They only save time, so they must leave the request queue and
/// the reserve of a quota to the calls that need them. Thread-safe.
/// </summary>
internal sealed class LockTries(GrainKeeperClient client)
{
    private const int MaxRunning = 1_024;

    // A try has up to three requests, so all tries use less than a fifth of the queue's free places.
    private const int FreePlacesPerTry = 16;

    // The pauses between so many refusals take about three seconds.
    private const int RefusalsAfterTries = 8;

    private static readonly TimeSpan PauseAfterRefusal = TimeSpan.FromMinutes(1);
    private static readonly ConditionalWeakTable<GrainKeeperClient, LockTries> _all = [];

    private readonly Lock _gate = new();
    private int _running;
    private long? _refusedAt;

    internal static LockTries Of(GrainKeeperClient client) => _all.GetValue(client, static each => new(each));

    /// <summary>Starts a try for each lock, or none. The result of a try is null if its lock is busy.</summary>
    internal Task<Holding?>[] Start(string[] paths, CancellationToken token) =>
        TryReserve(paths.Length) ? Array.ConvertAll(paths, path => TryAsync(path, token)) : [];

    /// <summary>Waits for a lock. It outlasts the tries of other calls, which can briefly fill a reserve.</summary>
    internal Task<Holding?> WaitAsync(string path, TimeSpan timeout, CancellationToken token) =>
        ContendAsync(path, timeout, RefusalsAfterTries, token);

    private bool TryReserve(int count)
    {
        var session = client.Session;
        var limit = Math.Min(MaxRunning, (session.Options.MaxOutstanding - session.Outstanding) / FreePlacesPerTry);
        using var scope = _gate.EnterScope();
        if (_running + count > limit || (_refusedAt is { } at && session.Time.GetElapsedTime(at) < PauseAfterRefusal))
        {
            return false;
        }

        _running += count;
        return true;
    }

    private async Task<Holding?> TryAsync(string path, CancellationToken token)
    {
        try
        {
            // A wait for the reserve would keep the other tries from freeing it.
            return await ContendAsync(path, TimeSpan.Zero, refusals: 0, token).OnPool();
        }
        catch (GrainKeeperException e) when (RecipeCall.IsFull(e) || e.Code == ErrorCode.Throttled)
        {
            using var scope = _gate.EnterScope();
            _refusedAt = client.Session.Time.GetTimestamp();
            throw;
        }
        finally
        {
            using var scope = _gate.EnterScope();
            _running--;
        }
    }

    private Task<Holding?> ContendAsync(string path, TimeSpan timeout, int refusals, CancellationToken token) =>
        RecipeCall.RunAsync(
            client,
            "Lock.TryAcquire",
            path,
            call => new Contender(call, path) { MaxRefusals = refusals }.TryAcquireAsync(timeout),
            token);
}
