using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Caching;

/// <summary>
/// A copy of a node and its descendants in the program's memory. Each snapshot is a state that the tree had, so it
/// never shows half of a multi. The cache continues after lost connections, renewed sessions and gaps. Thread-safe.
/// </summary>
/// <example>
/// <code>
/// await using var cache = new SubtreeCache(client, "/prices");
/// var prices = await cache.GetAsync();
/// Console.WriteLine(prices.Find("/prices/tea")?.GetText());
/// </code>
/// </example>
public sealed class SubtreeCache : IAsyncDisposable
{
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly SubtreeFollower _follower;
    private readonly ObjectDisposedException _disposed = new(nameof(SubtreeCache));

    /// <summary>Begins to load a subtree in the background.</summary>
    /// <param name="client">The client.</param>
    /// <param name="path">The top node; it need not exist.</param>
    /// <param name="options">The limits; null for the defaults.</param>
    /// <exception cref="ArgumentException">The path is invalid, or an option is out of range.</exception>
    public SubtreeCache(IGrainKeeperClient client, string path, SubtreeCacheOptions? options = null)
    {
        (_client, _path) = (GrainKeeperClient.Of(client), Chroot.Node(path));
        (options ??= new()).Validate();
        _ = _client.Session.Chroot.ToServer(_path);
        SubtreeFollower? follower = null;
        _client.Session.Scheduler.Run(() => follower = new SubtreeFollower(new RecipeCall(_client), _path, options));
        _follower = follower!;
    }

    /// <summary>The last snapshot. Before the first load it is empty and stale.</summary>
    public SubtreeSnapshot Current => _follower.Current;

    /// <summary>Returns a snapshot that is not stale, and has all changes that the session has made or seen.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ConnectionLossException">
    /// The cache was stale for <see cref="GrainKeeperClientOptions.QueueTimeout"/>.
    /// </exception>
    /// <exception cref="InvalidOperationException">The subtree exceeds a limit.</exception>
    /// <exception cref="GrainKeeperException">The session has ended permanently.</exception>
    public Task<SubtreeSnapshot> GetAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(_client, null, _path, WaitForFreshAsync, cancellationToken);

    /// <summary>
    /// Returns the first loaded snapshot, and another whenever the nodes or their staleness change. A slow reader skips
    /// snapshots. The stream ends when the cache is disposed of.
    /// </summary>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently.</exception>
    public async IAsyncEnumerable<SubtreeSnapshot> ObserveAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        SubtreeSnapshot? last = null;
        while (await RecipeCall.RunAsync(_client, null, _path, NextAsync, cancellationToken)
            .ConfigureAwait(_client.KeepsContext) is { } next)
        {
            yield return last = next;
        }

        async Task<SubtreeSnapshot?> NextAsync(RecipeCall call)
        {
            try
            {
                return await _follower.WaitAsync(call, s => s != last && (s.Zxid > 0 || IsSettled(s)));
            }
            catch (ObjectDisposedException e) when (e == _disposed)
            {
                return null;
            }
        }
    }

    /// <summary>Stops the cache. <see cref="Current"/> remains readable, and is stale.</summary>
    public ValueTask DisposeAsync()
    {
        _client.Session.Scheduler.Run(() => _follower.Stop(_disposed));
        return ValueTask.CompletedTask;
    }

    /// <summary>Reads all nodes again.</summary>
    internal void Check() => _client.Session.Scheduler.Run(_follower.Check);

    /// <summary>Waits, during any outage, for a snapshot with other nodes than the given one.</summary>
    internal Task<SubtreeSnapshot> NextAsync(SubtreeSnapshot? last, CancellationToken cancellationToken) =>
        RecipeCall.RunAsync(_client, null, _path, call => WaitForOtherAsync(call, last), cancellationToken);

    /// <summary>Whether a snapshot is fresh, or has a problem that will not pass by itself.</summary>
    private static bool IsSettled(SubtreeSnapshot snapshot) =>
        snapshot.Problem is not (ConnectionLossException or TimeoutException);

    private async Task<SubtreeSnapshot> WaitForOtherAsync(RecipeCall call, SubtreeSnapshot? last)
    {
        var snapshot = await _follower.WaitAsync(
            call, s => IsSettled(s) && (s.IsStale || s.Set != last?.Set || s.Unreadable != last.Unreadable));
        return snapshot.Problem is { } problem ? throw problem : snapshot;
    }

    private async Task<SubtreeSnapshot> WaitForFreshAsync(RecipeCall call)
    {
        var limit = call.Session.Options.QueueTimeout;
        using var timer = call.After(limit, () => call.Abort(new ConnectionLossException(
            $"{_path} could not be read within {limit.TotalSeconds:0.###} s "
                + $"({_client.ConnectFailures ?? "the server is slow"}): check the servers, or raise QueueTimeout",
            _path)));
        return await WaitForOtherAsync(call, null);
    }
}

/// <summary>The limits of a <see cref="SubtreeCache"/>. Beyond them it keeps its last snapshot, as stale.</summary>
public sealed record SubtreeCacheOptions
{
    private const int NodeLimit = 1_000_000;

    /// <summary>The maximum number of nodes, 1 to 1,000,000; default 100,000.</summary>
    public int MaxNodes { get; init; } = 100_000;

    /// <summary>The maximum size of all paths and data; default 64 MiB.</summary>
    public long MaxBytes { get; init; } = 64L << 20;

    /// <summary>
    /// How often all nodes are read again, because no event reports a changed ACL. A subtree of up to 100 nodes and
    /// 64 KiB is also read whole after each change. 1 s to 1 day; default 1 min.
    /// </summary>
    public TimeSpan CheckInterval { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>The limits of the library's own caches.</summary>
    internal static SubtreeCacheOptions Largest { get; } = new() { MaxNodes = NodeLimit, MaxBytes = 1L << 30 };

    /// <summary>Whether the cache notices changed ACLs with each change, whatever the number of its nodes.</summary>
    internal bool ChecksAcls { get; init; }

    /// <summary>Whether the cache ignores all nodes below its top node.</summary>
    internal bool OnlyTop { get; init; }

    /// <summary>How long the cache collects changes before it reads them.</summary>
    internal TimeSpan Delay { get; init; }

    internal void Validate()
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(MaxNodes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(MaxNodes, NodeLimit);
        ArgumentOutOfRangeException.ThrowIfLessThan(MaxBytes, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(CheckInterval, TimeSpan.FromSeconds(1));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(CheckInterval, TimeSpan.FromDays(1));
    }
}
