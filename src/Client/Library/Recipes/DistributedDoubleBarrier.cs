using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A barrier at which several clients start together and finish together. The last client to enter creates the node <c>ready</c>, for which the others wait; the last client to leave deletes it. Changes wake only the clients that wait for them.
/// </summary>
public sealed class DistributedDoubleBarrier
{
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly int _members;
    private readonly string _own;
    private long? _round;

    /// <summary>Creates a member of a double barrier. Use a new instance each time it is entered.</summary>
    /// <param name="client">The client.</param>
    /// <param name="path">The barrier's node; created if it is missing.</param>
    /// <param name="members">The number of clients, 1 to 100,000.</param>
    public DistributedDoubleBarrier(GrainKeeperClient client, string path, int members)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(members, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(members, 100_000);
        _client = client;
        _path = Chroot.Node(path);
        _members = members;
        _own = Guid.NewGuid().ToString("N", CultureInfo.InvariantCulture);
    }

    private string Ready => _path + "/ready";

    private string Members => _path + "/members";

    /// <summary>Enters the barrier, and waits until all clients have entered.</summary>
    /// <param name="cancellationToken">Cancels the wait, and leaves the barrier again.</param>
    public async Task EnterAsync(CancellationToken cancellationToken = default)
    {
        await Contender.EnsureAsync(_client, Members, CreateMode.Persistent).ConfigureAwait(false);
        var ready = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var isReady = await _client.ExistsAsync(Ready, _ => ready.TrySetResult(), consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false) is not null;
        try
        {
            // The member's node is deleted if the session expires. A client that renews its session enters again.
            do
            {
                await _client.CreateAsync($"{Members}/{_own}", mode: CreateMode.Ephemeral, cancellationToken: cancellationToken).ConfigureAwait(false);
            }
            while (!isReady && !await WaitForOthersAsync(ready.Task, cancellationToken).ConfigureAwait(false));
        }
        catch
        {
            await DeleteAsync($"{Members}/{_own}").ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Leaves the barrier, and waits until all clients have left or their sessions have ended.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task LeaveAsync(CancellationToken cancellationToken = default)
    {
        _round ??= await ReadRoundAsync(CancellationToken.None).ConfigureAwait(false);
        await DeleteAsync($"{Members}/{_own}").ConfigureAwait(false);
        while (true)
        {
            var names = (await _client.GetChildrenAsync(Members, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Names;
            if (_round is not null && await ReadRoundAsync(cancellationToken).ConfigureAwait(false) != _round)
            {
                // Another client has seen all members leave. The listed members belong to the next round, and may be waiting for this client.
                return;
            }

            if (names.Count == 0)
            {
                await DeleteAsync(Ready).ConfigureAwait(false);
                return;
            }

            // All clients wait for the same node, the last one by name. When it is deleted, they wait for the next.
            await Contender.WaitForDeletionAsync(_client, $"{Members}/{names.Max(StringComparer.Ordinal)}", cancellationToken).ConfigureAwait(false);
        }
    }

    /// <returns>Whether all clients have entered; false if this member's node was deleted before that.</returns>
    private async Task<bool> WaitForOthersAsync(Task ready, CancellationToken cancellationToken)
    {
        if ((await _client.GetChildrenAsync(Members, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Names.Count >= _members)
        {
            await Contender.EnsureAsync(_client, Ready, CreateMode.Persistent).ConfigureAwait(false);
            return true;
        }

        while (!ready.IsCompleted)
        {
            var changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            if (await _client.ExistsAsync($"{Members}/{_own}", _ => changed.TrySetResult(), consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false) is null)
            {
                return false;
            }

            await _client.WaitForWatchAsync(Task.WhenAny(ready, changed.Task).WaitAsync(cancellationToken)).ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>Returns the zxid that created the node <c>ready</c>, which identifies the round; null between rounds.</summary>
    private async Task<long?> ReadRoundAsync(CancellationToken cancellationToken) =>
        (await _client.ExistsAsync(Ready, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false))?.Czxid;

    private async Task DeleteAsync(string path)
    {
        try
        {
            await _client.DeleteAsync(path).ConfigureAwait(false);
        }
        catch (NoNodeException)
        {
            return;
        }
    }
}
