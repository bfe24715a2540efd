using System.Text.Json;
using GrainKeeper.Client.Connections;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Tree;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client;

/// <summary>The connection and the limits of a client.</summary>
public sealed record GrainKeeperClientOptions
{
    /// <summary>The servers accept frames of up to 16 MiB, including the length prefix.</summary>
    internal const int MaxFrameLimit = (16 * 1024 * 1024) - 4;

    /// <summary>The default of the servers' <c>jute.maxbuffer</c>.</summary>
    internal const int DefaultMaxFrame = 0xfffff;

    /// <summary>The servers and the chroot.</summary>
    public required ConnectString Servers { get; init; }

    /// <summary>The tree. Default <c>root</c>.</summary>
    public string Tree { get; init; } = TreeName.Root;

    /// <summary>The ensemble's name (<c>clusterId</c> of the servers). Default <c>grainkeeper</c>.</summary>
    public string ClusterId { get; init; } = "grainkeeper";

    /// <summary>The requested session timeout; the servers grant the nearest value that they allow. 1 s to 1 day; default 10 s.</summary>
    public TimeSpan SessionTimeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>How long one server may take to accept the session before the client tries the next one. A session that has lost its server starts
    /// with a quarter of this time, and doubles it after each round, up to this limit. 100 ms to 1 min; default 3 s.</summary>
    public TimeSpan AttemptTimeout { get; init; } = TimeSpan.FromSeconds(3);

    /// <summary>The total timeout of the first connection. Default 20 s. Later reconnects continue until the client is closed, but waiting requests fail (see <see cref="QueueTimeout"/>).</summary>
    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>How long a request may wait without a connection before it fails. A request that was not sent fails with a connection loss. A write that was sent fails with a timeout, but the client
    /// still resends it while the session exists. Default 30 s.</summary>
    public TimeSpan QueueTimeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>The maximum number of writes in flight; further writes wait. The servers store the answers to this many of a session's last writes, so that the client can resend a write if
    /// its answer was lost. 0 for no limit and no stored answers: a write with a lost answer then fails with a connection loss, and may or may not have been carried
    /// out. Up to 1,024, which is the default. More than 128 are sent only while they total less than 1 MiB.
    /// </summary>
    public int MaxWritesInFlight { get; init; } = 1_024;

    /// <summary>
    /// Whether recovery workers can notice that an undeclared rollback of the servers has lost the decision of a
    /// transaction over this program's connections. It costs one linearizable read for each such transaction.
    /// Default true.
    /// </summary>
    public bool DetectRollbacks { get; init; } = true;

    /// <summary>The maximum number of requests that wait or are in flight; further requests fail as throttled. 1 to 1,000,000; default 50,000.</summary>
    public int MaxOutstanding { get; init; } = 50_000;

    /// <summary>How long the oldest unsent request may wait while a server is connected. A longer wait means that the client sends requests faster than the servers accept them, and new requests
    /// fail as throttled. Requests in the queue are still carried out. Above 0, up to 1 day. The default is 1 day, because programs may rely on a long queue being processed eventually.</summary>
    public TimeSpan MaxQueueDelay { get; init; } = TimeSpan.FromDays(1);

    /// <summary>
    /// The maximum number of watch events that wait for their callbacks. Events of one-time watches may fill the queue to twice this
    /// number. When more events arrive, the client closes the connection and attaches the session again. 1 to 10,000,000; default 100,000.
    /// </summary>
    public int MaxPendingEvents { get; init; } = 100_000;

    /// <summary>The maximum size of a request in bytes (the servers' <c>jute.maxbuffer</c>). Default 0xfffff.</summary>
    public int MaxFrame { get; init; } = DefaultMaxFrame;

    /// <summary>
    /// The application's name in <c>gk sessions</c> and the dashboard, cut to 100 characters. With the default value
    /// the client sends the name of the program.
    /// </summary>
    public string Description { get; init; } = ProcessName.DefaultDescription;

    /// <summary>The TLS settings; null (default) for connections without TLS.</summary>
    public ClientTls? Tls { get; init; }

    /// <summary>The credentials with which the session authenticates on each connection before all other requests. At most 16; default none.</summary>
    public IReadOnlyList<ClientCredentials> Credentials { get; init; } = [];

    /// <summary>
    /// The ACL of every node that the client creates without an explicit one, including those of recipes, transactions,
    /// schedules and registrations: for example <see cref="AclList.Inherited"/> or <see cref="AclList.Creator"/>.
    /// With null (default) a node is open if every client may create children of its parent. Otherwise it gets the
    /// parent's entries, and those that may create children may also read and write it, and delete its children.
    /// </summary>
    public AclList? DefaultAcl { get; init; }

    /// <summary>
    /// Whether the client starts a new session after the servers have ended the old one. Requests in flight then fail with an expired session, and ephemeral nodes no longer exist. Watches are set
    /// again and receive the events that they have missed, as after a lost connection. Default false: the client then stays expired, like ZooKeeper's.
    /// </summary>
    public bool RenewSession { get; init; }

    /// <summary>
    /// The consistency of reads that do not specify one. Default <see cref="ReadConsistency.Sequential"/>. With <see cref="ReadConsistency.Eventual"/> the first connection may lead to a server that is
    /// disconnected from the quorum, if the servers permit this; other requests then wait for a server with a quorum.
    /// </summary>
    public ReadConsistency ReadConsistency { get; init; } = ReadConsistency.Sequential;

    /// <summary>
    /// Whether the client adds threads to the process's thread pool, up to 1,000, while the program blocks the existing
    /// ones. Otherwise callers and callbacks are delayed. Default true. A server in the same process always does this.
    /// </summary>
    public bool GrowThreadPool { get; init; } = true;

    /// <summary>
    /// The options of typed JSON calls and tree operations without a <c>JsonTypeInfo</c>. With them, the client reads
    /// and writes values exactly as <see cref="JsonSerializer"/> does, and looks for no loss. They become read-only at
    /// their first use. Null (default) selects the rules of <see cref="ClientJson"/>.
    /// </summary>
    public JsonSerializerOptions? JsonOptions { get; init; }

    /// <summary>The logger of the session's events. Default none.</summary>
    public ILogger? Logger { get; init; }

    /// <summary>Called after each change of <see cref="GrainKeeperClient.State"/>, in order, on the thread of the watch callbacks. It must not block: while 10,000 calls are queued, further changes are not reported.</summary>
    public Action<ClientState>? StateChanged { get; init; }

    /// <summary>Called with the exception of a failed callback. If null, such exceptions are written to <see cref="Logger"/>, or without a logger to <see cref="System.Diagnostics.Trace"/>.</summary>
    public Action<Exception>? CallbackFailed { get; init; }

    /// <summary>The clock of pings and leases, which must keep pace with the servers. Default: the system's.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The <c>ApplicationName</c> of the client's host; null without a host.</summary>
    internal string? Application { get; init; }

    /// <summary>Whether a new session tries further servers while the first one is still silent.</summary>
    internal bool OverlapsAttempts { get; init; }

    /// <summary>The keys of the client's configuration section that are not settings. The session logs them.</summary>
    internal IReadOnlyList<string> UnknownKeys { get; init; } = [];

    /// <summary>Checks the ranges of all options.</summary>
    /// <exception cref="ArgumentException">A value is out of range; the message names it, the range and the remedy.</exception>
    public void Validate() => Validate("client option ");

    /// <summary>Checks the ranges of all options.</summary>
    /// <param name="prefix">Precedes an option's name in the message, such as its configuration section.</param>
    internal void Validate(string prefix)
    {
        Tls?.Validate();
        TreeName.Require(Tree);
        Require(ClusterId.Length is >= 1 and <= 64, nameof(ClusterId), ClusterId, "1 to 64 characters");
        Require(SessionTimeout >= TimeSpan.FromSeconds(1) && SessionTimeout <= TimeSpan.FromDays(1), nameof(SessionTimeout), SessionTimeout, "1 s to 1 day");
        Require(AttemptTimeout >= TimeSpan.FromMilliseconds(100) && AttemptTimeout <= TimeSpan.FromMinutes(1), nameof(AttemptTimeout), AttemptTimeout, "100 ms to 1 min");
        Require(ConnectTimeout >= AttemptTimeout && ConnectTimeout <= TimeSpan.FromHours(1), nameof(ConnectTimeout), ConnectTimeout, "AttemptTimeout to 1 h");
        Require(QueueTimeout > TimeSpan.Zero && QueueTimeout <= TimeSpan.FromDays(1), nameof(QueueTimeout), QueueTimeout, "above 0, up to 1 day");
        Require(MaxWritesInFlight is >= 0 and <= CachedReplies.MaxCount, nameof(MaxWritesInFlight), MaxWritesInFlight, "0 to 1,024");
        Require(MaxOutstanding is >= 1 and <= 1_000_000, nameof(MaxOutstanding), MaxOutstanding, "1 to 1,000,000");
        Require(MaxQueueDelay > TimeSpan.Zero && MaxQueueDelay <= TimeSpan.FromDays(1), nameof(MaxQueueDelay), MaxQueueDelay, "above 0, up to 1 day");
        Require(MaxPendingEvents is >= 1 and <= 10_000_000, nameof(MaxPendingEvents), MaxPendingEvents, "1 to 10,000,000");
        Require(Enum.IsDefined(ReadConsistency), nameof(ReadConsistency), ReadConsistency, "Eventual, Sequential or Linearizable");
        Require(Credentials.Count <= 16, nameof(Credentials), Credentials.Count, "at most 16");
        Require(DefaultAcl is not [], nameof(DefaultAcl), "empty", "at least one entry, or null");
        Require(MaxFrame >= 1_024 && MaxFrame <= MaxFrameLimit, nameof(MaxFrame), MaxFrame, $"1,024 to {MaxFrameLimit}");

        void Require<T>(bool holds, string name, T value, string range)
        {
            if (!holds)
            {
                throw new ArgumentException($"{prefix}{name} is {value}: choose {range}");
            }
        }
    }
}
