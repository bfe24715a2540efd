using System.Runtime.CompilerServices;
using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Elects one leader among all candidates: the one that has been a candidate for the longest time. Candidates queue as for a <see cref="DistributedLock"/>, so the end of a leadership wakes one client.
/// </summary>
/// <example>
/// <code>
/// await using var leadership = await new LeaderElection(client, "/leaders/billing").CampaignAsync("host1:8080");
/// await BillAsync(leadership.Lost);
/// </code>
/// </example>
/// <param name="client">The client.</param>
/// <param name="path">The election's node; created if it is missing.</param>
public sealed class LeaderElection(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);

    /// <summary>Becomes a candidate, and waits until it is elected.</summary>
    /// <param name="name">Data about the candidate that other clients can read, for example its address.</param>
    /// <param name="cancellationToken">Ends the candidacy.</param>
    /// <returns>The leadership, until it is disposed of or lost.</returns>
    /// <exception cref="LockLostException">The candidacy was lost.</exception>
    public Task<Holding> CampaignAsync(ReadOnlyMemory<byte> name, CancellationToken cancellationToken = default) =>
        new DistributedLock(client, _path).AcquireAsync(name, cancellationToken);

    /// <summary>Campaigns repeatedly and leads whenever elected, until cancelled. For a background service.</summary>
    /// <param name="name">Data about the candidate that other clients can read.</param>
    /// <param name="lead">The leader's work. It receives the leadership and a token that is cancelled when the leadership is lost or <paramref name="cancellationToken"/> is cancelled. When it returns, another candidate may become the leader.</param>
    /// <param name="cancellationToken">Ends the candidacy.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async Task RunAsync(ReadOnlyMemory<byte> name, Func<Holding, CancellationToken, Task> lead, CancellationToken cancellationToken)
    {
        var caller = CallerScheduler.Capture();
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            try
            {
                var leadership = await CampaignAsync(name, cancellationToken).ConfigureAwait(false);
                await using var leadershipEnd = leadership.ConfigureAwait(false);
                using var end = CancellationTokenSource.CreateLinkedTokenSource(leadership.Lost, cancellationToken);
                await caller.RunAsync(() => lead(leadership, end.Token)).ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
            {
                // The leadership was lost.
                continue;
            }
            catch (Exception e) when (e is LockLostException || (e is GrainKeeperException { IsOutcomeUnknown: true } or SessionExpiredException or ThrottledException && !client.IsSessionEnded))
            {
                await Task.Delay(Pause, client.Time, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Returns the name of the current leader.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null while no candidate exists.</returns>
    public async Task<ReadOnlyMemory<byte>?> GetLeaderAsync(CancellationToken cancellationToken = default) => (await ReadLeaderAsync(null, cancellationToken).ConfigureAwait(false))?.Data;

    /// <summary>Returns the leader's name now and after each change; null while no candidate exists. Changes in quick succession may be reported as one.</summary>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>?> ObserveAsync([EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await Contender.EnsureAsync(client, _path, Core.Jute.CreateMode.Container).ConfigureAwait(false);
        var changes = Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
        var reported = long.MinValue;
        while (true)
        {
            var leader = await ReadLeaderAsync(() => changes.Writer.TryWrite(true), cancellationToken).ConfigureAwait(false);
            var token = leader?.Stat.Czxid ?? 0;
            if (token != reported)
            {
                reported = token;
                yield return leader?.Data;
            }

            await client.WaitForWatchAsync(changes.Reader.ReadAsync(cancellationToken).AsTask()).ConfigureAwait(false);
        }
    }

    private async Task<NodeData?> ReadLeaderAsync(Action? changed, CancellationToken cancellationToken)
    {
        Action<WatchEvent>? watch = changed is null ? null : _ => changed();
        while (true)
        {
            List<string> names;
            try
            {
                names = Contender.SortBySequence((await client.GetChildrenAsync(_path, watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Names);
            }
            catch (NoNodeException)
            {
                // The servers have deleted the empty container because no candidate existed; the next candidate creates it again.
                if (watch is not null && await client.ExistsAsync(_path, watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false) is not null)
                {
                    continue;
                }

                return null;
            }

            if (names.Count == 0)
            {
                return null;
            }

            try
            {
                return await client.GetDataAsync($"{_path}/{names[0]}", consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false);
            }
            catch (NoNodeException)
            {
                // The leader's node was just deleted: the next candidate leads.
                continue;
            }
        }
    }
}
