using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Testing.Members;

namespace GrainKeeper.Testing;

/// <summary>The operations that a test server and a test ensemble share: see <see cref="GrainKeeperTestServer"/> and <see cref="GrainKeeperTestEnsemble"/>.</summary>
public abstract class GrainKeeperTestHost : IAsyncDisposable, IDisposable
{
    /// <summary>The name of the ensemble (<c>clusterId</c>), which is the clients' default.</summary>
    public const string ClusterId = "grainkeeper";

    private int _roots;

    private protected GrainKeeperTestHost(int servers, GrainKeeperTestOptions options) => Servers = new TestServers(servers, options);

    /// <summary>The administrator's credentials, for <see cref="GrainKeeperClientOptions.Credentials"/>; <c>digest:super:password</c> for other clients.</summary>
    public static ClientCredentials Administrator { get; } = ClientCredentials.Parse("digest:super:password");

    /// <summary>The addresses for clients of any kind, GrainKeeper's, ZooKeeper's and Orleans': <c>127.0.0.1:PORT</c>, separated by commas.</summary>
    public string ConnectString => string.Join(',', Servers.Entries.Select(s => string.Create(CultureInfo.InvariantCulture, $"{s.Host}:{s.GatewayPort}")));

    /// <summary>The default options of a client of these servers. It detects rollbacks, as grains require.</summary>
    public GrainKeeperClientOptions ClientOptions =>
        new() { Servers = Client.ConnectString.Parse(ConnectString) };

    private protected TestServers Servers { get; }

    /// <summary>Connects a client. Its session ends when the client is disposed of.</summary>
    /// <param name="change">Changes the client's options; null for <see cref="ClientOptions"/>.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public Task<GrainKeeperClient> ConnectAsync(Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? change = null, CancellationToken cancellationToken = default) =>
        GrainKeeperClient.ConnectAsync(change?.Invoke(ClientOptions) ?? ClientOptions, cancellationToken);

    /// <summary>Creates a node that clients can use as their root, so that tests with shared servers do not interfere with each other.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The connect string with this node as chroot.</returns>
    public async Task<string> CreateRootAsync(CancellationToken cancellationToken = default)
    {
        var root = string.Create(CultureInfo.InvariantCulture, $"/test-{Interlocked.Increment(ref _roots)}");
        var client = await ConnectAsync(cancellationToken: cancellationToken).ConfigureAwait(false);
        await using var clientEnd = client.ConfigureAwait(false);
        await client.CreateAsync(root, cancellationToken: cancellationToken).ConfigureAwait(false);
        return ConnectString + root;
    }

    /// <summary>
    /// Ends a session as the servers do when they have received nothing from its client for the session timeout, whichever server the client is connected to. Its ephemeral nodes and locks are deleted, and the client learns that its session has expired.
    /// </summary>
    /// <param name="session">The session: <see cref="GrainKeeperClient.SessionId"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Completes when the session's nodes are deleted on all servers. Does nothing if the session does not exist.</returns>
    public Task ExpireSessionAsync(long session, CancellationToken cancellationToken = default) =>
        Servers.WithTimeoutAsync($"expire session 0x{session:x}", token => Servers.ExpireAsync(session, token), cancellationToken);

    /// <summary>
    /// Advances the servers' clocks for everything that expires in the trees: expired TTL nodes and empty containers are deleted, and sessions without a connected client end if this one call advances by at least their timeout.
    /// Later writes have the advanced time. Connected clients are unaffected, as is everything that measures silence or waits: elections, locks of transactions, and the clients' own clocks.
    /// </summary>
    /// <param name="time">How far to advance the clocks; 0 to process only what has already expired.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Completes when everything that has expired is deleted on all servers.</returns>
    public Task AdvanceClockAsync(TimeSpan time, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(time, TimeSpan.Zero);
        return Servers.WithTimeoutAsync("advance the clock", token => Servers.AdvanceAsync((long)time.TotalMilliseconds, token), cancellationToken);
    }

    /// <summary>Stops the servers and deletes their data.</summary>
    public async ValueTask DisposeAsync()
    {
        await Servers.DisposeAsync().ConfigureAwait(false);
        GC.SuppressFinalize(this);
    }

    /// <summary>Like <see cref="DisposeAsync"/>, for callers that cannot await it.</summary>
    public void Dispose()
    {
        Wait(() => Servers.DisposeAsync().AsTask());
        GC.SuppressFinalize(this);
    }

    /// <summary>Runs asynchronous code from a fixture's constructor. Uses the thread pool, so that no continuation needs the test framework's synchronization context.</summary>
    private protected static void Wait(Func<Task> act) => Task.Run(act).GetAwaiter().GetResult();
}
