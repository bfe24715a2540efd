using System.Diagnostics;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Platform.Calls;

/// <summary>
/// Completes a transfer to a named server. The followers elect another one if the previous leader's vote arrives late.
/// </summary>
internal static class RepeatedTransfer
{
    private const int MaxElections = 5;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    /// <summary>The time after which a leader that has accepted the request may have been elected again.</summary>
    private static readonly TimeSpan RepeatDelay = TimeSpan.FromSeconds(1);

    /// <summary>Waits until the successor leads, and repeats the request while it follows another server.</summary>
    /// <param name="asked">The leader that has accepted the first request.</param>
    /// <param name="successor">The server that is to lead.</param>
    /// <param name="read">Returns the status of a server; null if it does not answer.</param>
    /// <param name="ask">Sends the request to a leader, and returns whether that has accepted it.</param>
    /// <param name="limit">The time after which no further request begins.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <returns>The leader; null if the result of the last request is not known in time.</returns>
    public static async Task<int?> CompleteAsync(
        int asked,
        int successor,
        Func<int, Task<ServerStatus?>> read,
        Func<int, Task<bool>> ask,
        TimeSpan limit,
        CancellationToken token)
    {
        var (clock, askedAt, epochs) = (Stopwatch.StartNew(), TimeSpan.Zero, new HashSet<int>());
        while (true)
        {
            var status = await read(successor).ConfigureAwait(false);
            if (status is { Phase: ServerPhase.Broadcast, Leader: { } leader }
                && (leader != asked || clock.Elapsed - askedAt >= RepeatDelay))
            {
                epochs.Add(status.CurrentEpoch);
                if (leader == status.Server || epochs.Count == MaxElections || clock.Elapsed >= limit)
                {
                    return leader;
                }

                if (await ask(leader).ConfigureAwait(false))
                {
                    (asked, askedAt) = (leader, clock.Elapsed);
                }
            }
            else if (clock.Elapsed >= limit)
            {
                // The successor may have failed after the request.
                return await read(asked).ConfigureAwait(false) is { Phase: ServerPhase.Broadcast } other
                    && (other.Leader != asked || clock.Elapsed - askedAt >= RepeatDelay) ? other.Leader : null;
            }

            await Task.Delay(Pause, token).ConfigureAwait(false);
        }
    }
}
