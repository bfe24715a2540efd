using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>A lock, permit or leadership that the client holds. Disposing of it releases it.</summary>
/// <remarks>
/// A holder that is slow, or was suspended, may believe that it still holds a lock that another client has acquired. <see cref="Lost"/> notifies it as soon as the client can know, and with
/// <see cref="FencingToken"/> a resource can reject requests with a smaller token than one that it has already seen.
/// </remarks>
public sealed class Holding : IAsyncDisposable
{
    private readonly OwnedNode _entry;
    private readonly GrainKeeperClient _client;
    private readonly LinkedListNode<Action> _watch;

    /// <summary>The sources of <see cref="Lost"/>, and of the token that work under this holding receives.</summary>
    private readonly List<CancellationTokenSource> _sources = [new()];
    private readonly CancellationToken _lost;
    private RecipeCall? _monitor;
    private DatabaseClaim? _guard;
    private bool _isReleased;

    /// <summary>Takes over an entry that no other entry blocks. Runs on the session's scheduler.</summary>
    internal Holding(GrainKeeperClient client, OwnedNode entry)
    {
        (_client, _entry, _lost) = (client, entry, _sources[0].Token);
        Session.Lease.Add(_sources[0]);
        Session.FreshReads.MarkOthers();
        _watch = Session.DeferredWatches.Add(() => _ = MonitorAsync());
    }

    /// <summary>The path of the ephemeral node that represents the lock, permit or leadership.</summary>
    public string Path => _entry.Created!.Path;

    /// <summary>
    /// The zxid of the creation of <see cref="Path"/>, which is greater than that of every earlier request. Pass it along with each operation on the guarded resource.
    /// </summary>
    public long FencingToken => _entry.Created!.Stat.Czxid;

    /// <summary>
    /// Cancelled when the holding may be lost: the session has ended, the client is being closed, another client has
    /// deleted the node, or the last answered request is older than two thirds of the session timeout. Stop all work on
    /// the resource then. Neither a busy thread pool nor slow callbacks delay it. A release does not cancel it.
    /// It is also cancelled if a commit that requires the holding ends before its outcome is visible everywhere, and
    /// if a <see cref="DatabaseGuard"/> finds another holder, or cannot learn the outcome of a commit.
    /// </summary>
    public CancellationToken Lost
    {
        get
        {
            // After the process was suspended, the caller may run before the lease's timer.
            if (!_lost.IsCancellationRequested && !Session.Lease.IsValid)
            {
                Session.Scheduler.Run(() => Session.Lease.Check());
            }

            return _lost;
        }
    }

    /// <summary>Whether it was released or lost.</summary>
    internal bool HasEnded => IsReleased || Lost.IsCancellationRequested;

    internal bool IsReleased => Volatile.Read(ref _isReleased);

    /// <summary>The session that owns the node. The client may have a newer one.</summary>
    internal long SessionId => _entry.Created!.Stat.EphemeralOwner;

    internal ClientSession Session => _client.Session;

    internal GrainKeeperClient Client => _client;

    /// <summary>Whether it excludes all other holders.</summary>
    internal bool IsExclusive { get; init; }

    /// <summary>Its rows in the databases that it guards.</summary>
    internal DatabaseClaim Guard => _guard ?? LazyInitializer.EnsureInitialized(ref _guard, () => new(this));

    /// <summary><see cref="Guard"/>, or null if it has claimed no database.</summary>
    internal DatabaseClaim? Claim => _guard is { IsStored: true } ? _guard : null;

    /// <summary>The ids of databases that had no claim for this lock. A lost update only repeats a query.</summary>
    internal string[] UnclaimedDatabases { get; set; } = [];

    /// <summary>
    /// Releases the lock, permit or leadership. If no server answers, it returns within a second, and the client
    /// retries in the background. After the client has ended, it remains held for at most the session timeout.
    /// </summary>
    public ValueTask DisposeAsync()
    {
        var released = Task.CompletedTask;
        Session.Scheduler.Run(() => released = ReleaseAsync());
        return new(released);
    }

    private Task ReleaseAsync()
    {
        Session.Lease.Check();

        // A lost holder's row must stay: it warns holders that use Require without a claim.
        if (_guard is not null && !HasEnded)
        {
            _guard.Release();
        }

        foreach (var source in _sources)
        {
            Session.Lease.Remove(source);
        }

        _isReleased = true;
        Session.DeferredWatches.Remove(_watch);
        _monitor?.Signal();
        return Session.WaitWhileAnsweredAsync(_entry.RemoveAsync());
    }

    /// <summary>Whether it replaces an ended holding of the same lock, or of a closed client.</summary>
    internal bool Succeeds(Holding other) =>
        other != this && (other.Guard.Id == Guard.Id || other.Session.Closing) && other.HasEnded;

    /// <summary>Cancels <see cref="Lost"/>. The node remains until the release. Thread-safe.</summary>
    internal void Revoke() => Session.Scheduler.Run(Lose);

    /// <summary>Runs work of the program with a token that is marked together with <see cref="Lost"/>.</summary>
    /// <returns>False if the loss has prevented or cancelled the work. Any other failure is thrown.</returns>
    internal async Task<bool> TryRunAsync(
        CallerScheduler caller, Func<CancellationToken, Task> work, CancellationToken cancellationToken)
    {
        var end = new CancellationTokenSource();
        Session.Scheduler.Run(() =>
        {
            _sources.Add(end);
            Session.Lease.Add(end);
        });
        var cancellation = cancellationToken.UnsafeRegister(_ => end.Cancel(), null);
        try
        {
            await caller.RunAsync(() => Lost.IsCancellationRequested ? Task.FromCanceled(_lost) : work(end.Token))
                .ConfigureAwait(Session.Scheduler.KeepsContext);
            return true;
        }
        catch (OperationCanceledException)
            when (Lost.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            return false;
        }
        finally
        {
            cancellation.Unregister();
        }
    }

    /// <summary>Watches the node. The holder need not wait, because the read finds an earlier deletion.</summary>
    private async Task MonitorAsync()
    {
        _monitor = new RecipeCall(_client) { OutlastsOutages = true, Deleted = Lose };
        try
        {
            while (!_isReleased && _entry.IsCurrent && await _monitor.GetAsync(Path, watch: true) is not null)
            {
                await _monitor.ChangedAsync();
            }
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // The session has ended, or may no longer read the node.
        }
        finally
        {
            Lose();
            _monitor.Dispose();
        }
    }

    private void Lose()
    {
        if (!_isReleased)
        {
            Session.Lease.Revoke(_sources);
        }
    }
}
