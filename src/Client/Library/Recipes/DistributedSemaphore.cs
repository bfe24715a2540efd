using System.Globalization;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A semaphore with a fixed number of permits. Clients wait in a queue, and only the first of them watches the permits, so a released permit wakes one client.
/// </summary>
public sealed class DistributedSemaphore
{
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly int _permits;
    private readonly DistributedLock _queue;

    /// <summary>Creates a semaphore.</summary>
    /// <param name="client">The client.</param>
    /// <param name="path">The semaphore's node, which contains the number of permits; created if it is missing.</param>
    /// <param name="permits">The number of permits, 1 to 100,000; the same for all clients.</param>
    public DistributedSemaphore(GrainKeeperClient client, string path, int permits)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(permits, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(permits, 100_000);
        _client = client;
        _path = Chroot.Node(path);
        _permits = permits;
        _queue = new DistributedLock(client, _path + "/queue");
    }

    /// <summary>Waits for a permit. Clients acquire permits in the order of their requests.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="InvalidOperationException">Other clients use this semaphore with a different number of permits.</exception>
    /// <exception cref="LockLostException">The place in the queue was lost.</exception>
    public async Task<Holding> AcquireAsync(CancellationToken cancellationToken = default)
    {
        await AgreeAsync(cancellationToken).ConfigureAwait(false);
        var turn = await _queue.AcquireAsync(cancellationToken: cancellationToken).ConfigureAwait(false);
        await using var turnEnd = turn.ConfigureAwait(false);
        using var end = CancellationTokenSource.CreateLinkedTokenSource(turn.Lost, cancellationToken);
        try
        {
            var contender = await Contender.EnterAsync(_client, _path + "/leases", "lease-", default, end.Token).ConfigureAwait(false);
            var continuity = await contender.WaitAsync((names, own) => own < _permits ? null : names[own - _permits], end.Token, anyOfThem: true).ConfigureAwait(false);
            return await Holding.TakeAsync(contender, continuity).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw new LockLostException($"the position in the queue of {_path} may be lost: no server has answered for too long, or its node was deleted");
        }
    }

    private async Task AgreeAsync(CancellationToken cancellationToken)
    {
        var text = _permits.ToString(CultureInfo.InvariantCulture);
        while (true)
        {
            try
            {
                var found = Encoding.UTF8.GetString((await _client.GetDataAsync(_path, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Data.Span);
                if (found != text)
                {
                    throw new InvalidOperationException($"semaphore {_path} has {found} permits, not {text}: use the same number everywhere, or change the node's data while no client uses it");
                }

                return;
            }
            catch (NoNodeException)
            {
                if (_path.LastIndexOf('/') is > 0 and var slash)
                {
                    await Contender.EnsureAsync(_client, _path[..slash], CreateMode.Persistent).ConfigureAwait(false);
                }
            }

            try
            {
                await _client.CreateAsync(_path, Encoding.UTF8.GetBytes(text), cancellationToken: cancellationToken).ConfigureAwait(false);
            }
            catch (NodeExistsException)
            {
                // Another client has written first; the next iteration reads its value.
                continue;
            }
        }
    }
}
