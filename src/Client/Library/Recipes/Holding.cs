namespace GrainKeeper.Client.Recipes;

/// <summary>A lock, permit or leadership that the client holds. Disposing of it releases it.</summary>
/// <remarks>
/// A holder that is slow, or was suspended, may believe that it still holds a lock that another client has acquired. <see cref="Lost"/> notifies it as soon as the client can know, and with
/// <see cref="FencingToken"/> a resource can reject requests with a smaller token than one that it has already seen.
/// </remarks>
public sealed class Holding : IAsyncDisposable
{
    private readonly Contender _contender;
    private readonly CancellationTokenSource _lost = new();
    private readonly CancellationTokenRegistration _leaseEnd;

    private Holding(Contender contender, CancellationToken continuity)
    {
        _contender = contender;
        Lost = _lost.Token;
        _leaseEnd = continuity.UnsafeRegister(static lost => ((CancellationTokenSource)lost!).Cancel(), _lost);
    }

    /// <summary>The path of the ephemeral node that represents the lock, permit or leadership.</summary>
    public string Path => _contender.Path;

    /// <summary>
    /// The zxid of the creation of <see cref="Path"/>, which is greater than that of every earlier request. Pass it along with each operation on the guarded resource.
    /// </summary>
    public long FencingToken => _contender.FencingToken;

    /// <summary>
    /// Cancelled when the holding may be lost: the session has ended, no server has answered for two thirds of the session timeout, or the node was deleted by another client. Stop all work on the resource then.
    /// Releasing it does not cancel the token.
    /// </summary>
    public CancellationToken Lost { get; }

    /// <summary>
    /// Releases the lock, permit or leadership. If no server can be reached, it remains held while the client retries
    /// in the background. After the client has ended, it remains held for at most the session timeout.
    /// </summary>
    public async ValueTask DisposeAsync()
    {
        await _contender.LeaveAsync().ConfigureAwait(false);

        // Unregister from the session's lease. The lease can last for months, and would otherwise keep the token source of every released holding in memory.
        _leaseEnd.Unregister();
    }

    internal static async Task<Holding> TakeAsync(Contender contender, CancellationToken continuity)
    {
        var holding = new Holding(contender, continuity);
        try
        {
            await contender.WatchAsync(() => _ = holding._lost.CancelAsync()).ConfigureAwait(false);
            return holding;
        }
        catch
        {
            await holding.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }
}
