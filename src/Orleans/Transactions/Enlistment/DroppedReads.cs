using System.Collections.Concurrent;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// The reads that have lost their locks, because a failed call of the same state was undone. The work may still use
/// their values, so its changes commit only if no other transaction has changed these states. Thread-safe.
/// </summary>
/// <param name="getVersion">See <see cref="IEnlistedGrain.GetVersionAsync"/>.</param>
internal sealed class DroppedReads(Func<ParticipantId, Task<string>> getVersion)
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);
    private readonly ConcurrentDictionary<ParticipantId, string?> _versions = new(ParticipantId.Comparer);

    /// <summary>Notes the versions of states that the transaction still locks.</summary>
    public Task AddAsync(IEnumerable<ParticipantId> states) => Task.WhenAll(
        states.Select(async state => _versions.TryAdd(state, await AskAsync(state).ConfigureAwait(false))));

    /// <summary>Returns a state that may have changed, or null. Call it when all other states have voted.</summary>
    public async Task<ParticipantId?> FindChangedAsync()
    {
        foreach (var (state, version) in _versions)
        {
            if (version is null || await AskAsync(state).ConfigureAwait(false) != version)
            {
                return state;
            }
        }

        return null;
    }

    /// <summary>Returns null if the call has failed, and an empty text if an earlier silo does not know it.</summary>
    private async Task<string?> AskAsync(ParticipantId state)
    {
        try
        {
            return await getVersion(state).WaitAsync(CallTimeout).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return CallFailures.IsOfProgram(e) || e is GrainExtensionNotInstalledException ? string.Empty : null;
        }
    }
}
