using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Monitoring;

/// <summary>
/// Provides monitoring data that only one server has. Each server requests this data from the others, so that its dashboard
/// shows the whole ensemble. Key: <see cref="ServerGrainKey"/> of the root tree. Servers of earlier versions do not implement
/// this interface. A call returns no data unless it proves that the caller is a server (see <see cref="DelegatedCredentials"/>).
/// </summary>
[Alias("gk.IServerMonitorGrain")]
internal interface IServerMonitorGrain : IGrainWithStringKey
{
    /// <summary>Returns those of the given sessions that are connected to this server.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="sessions">The sessions, at most 1,000; further ones are ignored.</param>
    [AlwaysInterleave, Alias("FindSessions")]
    Task<ConnectedSession[]> FindSessions(DelegatedCredentials call, string tree, long[] sessions);

    /// <summary>Returns the transactions that this server knows; null without a proof. Only the administrator receives locked paths.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="limit">The maximum number of transaction roles to list, 1 to 10,000; other values are clamped.</param>
    [AlwaysInterleave, Alias("ListTransactions")]
    Task<ServerTransactions?> ListTransactions(DelegatedCredentials call, int limit);

    /// <summary>Returns the timeline of a transaction as recorded by its roles on this server. Only the administrator receives the reasons of No votes.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="transaction">Its id.</param>
    [AlwaysInterleave, Alias("ShowTransaction")]
    Task<TransactionLine[]> ShowTransaction(DelegatedCredentials call, string transaction);

    /// <summary>Returns this server's recorded elections of a tree.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="tree">The tree.</param>
    [AlwaysInterleave, Alias("GetElections")]
    Task<ProtocolEvent[]> GetElections(DelegatedCredentials call, string tree);

    /// <summary>Returns messages that this server received from other servers, or a sample of them if there are many. The server records them only while this method is called regularly.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="after">The number of the last message that the caller has; negative to start.</param>
    [AlwaysInterleave, Alias("TraceMessages")]
    Task<TracedMessages> TraceMessages(DelegatedCredentials call, long after);

    /// <summary>Returns this server's recent client load; null without a proof.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="most">The maximum number of samples, the newest ones.</param>
    [AlwaysInterleave, Alias("GetLoad")]
    Task<ServerLoad?> GetLoad(DelegatedCredentials call, int most);

    /// <summary>Returns this server's status in each of its trees; null without a proof.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    [AlwaysInterleave, Alias("GetTrees")]
    Task<ServerTrees?> GetTrees(DelegatedCredentials call);

    /// <summary>Transfers a tree's leadership from this server to another, on behalf of the administrator.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="successor">The new leader, which must be a voting server with an up-to-date log.</param>
    /// <returns>Why the transfer is impossible; null if it has started.</returns>
    [AlwaysInterleave, Alias("HandOver")]
    Task<string?> HandOver(DelegatedCredentials call, string tree, int successor);

    /// <summary>Suspends this server's leader balancing for a while, on behalf of the administrator.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    [AlwaysInterleave, Alias("KeepLeaders")]
    Task KeepLeaders(DelegatedCredentials call);

    /// <summary>Notifies this server that the calling server has little memory or disk space left for data.</summary>
    /// <param name="call">The proof that the call comes from a server.</param>
    /// <param name="server">Its id.</param>
    /// <param name="lasting">Bytes left for persistent nodes.</param>
    /// <param name="passing">Bytes left for ephemeral nodes and small values.</param>
    /// <param name="log">Bytes that may still be written to its log.</param>
    [AlwaysInterleave, Alias("HearRoomWithLog")]
    Task HearRoom(DelegatedCredentials call, int server, long lasting, long passing, long log);

    /// <summary>Exchanges what two servers know about a migration from ZooKeeper. The newer record replaces the older one.</summary>
    /// <param name="call">The proof that the call comes from a server.</param>
    /// <param name="record">Its record.</param>
    /// <returns>This server's record; null without one, or without a proof.</returns>
    [AlwaysInterleave, Alias("ExchangeMigration")]
    Task<byte[]?> ExchangeMigration(DelegatedCredentials call, byte[]? record);

    /// <summary>Answers a query about locks, load, sessions or sizes with what this server knows.</summary>
    /// <param name="call">The user's credentials, with the calling server's proof.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="query">The encoded query.</param>
    /// <returns>The encoded report; null if this server cannot read the tree now.</returns>
    [AlwaysInterleave, Alias("Inspect")]
    Task<byte[]?> Inspect(DelegatedCredentials call, string tree, byte[] query);

    /// <summary>Stores the names and identities of another server's clients.</summary>
    /// <param name="call">The proof that the call comes from a server.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="records">The records, as in the file <c>clients</c>.</param>
    [AlwaysInterleave, Alias("AddClients")]
    Task AddClients(DelegatedCredentials call, string tree, byte[] records);
}

/// <summary>A session of a client that is connected to a server.</summary>
/// <param name="Session">Its id.</param>
/// <param name="Server">The server.</param>
/// <param name="Address">The client's address; empty if it connected through the gateway.</param>
/// <param name="Waiting">Its outstanding requests.</param>
/// <param name="Watches">The number of paths that it watches.</param>
/// <param name="Paths">The first of these paths that the requesting user may see.</param>
[GenerateSerializer, Immutable, Alias("gk.ConnectedSession")]
internal sealed record ConnectedSession(
    [property: Id(0)] long Session,
    [property: Id(1)] int Server,
    [property: Id(2)] string Address,
    [property: Id(3)] int Waiting,
    [property: Id(4)] int Watches,
    [property: Id(5)] string[] Paths);

/// <summary>The client load of a server in an interval of <see cref="ServerLoad.Step"/> milliseconds. The arrays are histograms with the bounds of <see cref="Common.LatencyHistogram"/>; an empty array means that all counts are 0.</summary>
/// <param name="Reads">Completed reads, by latency.</param>
/// <param name="Updates">Completed updates, by latency.</param>
/// <param name="Flushes">Flushes of the log to disk, by latency.</param>
/// <param name="Leader">The leader of the root tree at the end of the interval, as known to the server; null if it knew none.</param>
[GenerateSerializer, Immutable, Alias("gk.LoadSample")]
internal sealed record LoadSample([property: Id(0)] int[] Reads, [property: Id(1)] int[] Updates, [property: Id(2)] int[] Flushes, [property: Id(3)] int? Leader);

/// <summary>The client load of a server in the last minutes.</summary>
/// <param name="Now">The server's clock, in ms: the wall clock at its start plus the monotonic time since then, so that it never jumps.</param>
/// <param name="Samples">The samples, oldest first; the last one ended at the last full interval before <paramref name="Now"/>.</param>
[GenerateSerializer, Immutable, Alias("gk.ServerLoad")]
internal sealed record ServerLoad([property: Id(0)] long Now, [property: Id(1)] LoadSample[] Samples)
{
    /// <summary>The length of a sample's interval, in milliseconds.</summary>
    public const int Step = 2_000;

    /// <summary>The maximum number of samples kept: ten minutes.</summary>
    public const int MostSamples = 300;
}

/// <summary>
/// The credentials of the user on whose behalf one server calls another, and the proof that the caller is a server. The
/// proof is needed because any client of a gateway can call every grain, and could claim any identity.
/// </summary>
/// <param name="EncodedCredentials">The user's encoded credentials.</param>
/// <param name="Proof">An HMAC under the ensemble's secret over the called server and <paramref name="EncodedCredentials"/>.</param>
[GenerateSerializer, Immutable, Alias("gk.MonitorCall")]
internal sealed record DelegatedCredentials(
    [property: Id(0)] byte[] EncodedCredentials, [property: Id(1)] byte[] Proof);

/// <summary>A message between servers, or another protocol event, as recorded by a server.</summary>
/// <param name="At">The time by the server's clock, in microseconds since the Unix epoch.</param>
/// <param name="Tree">The tree.</param>
/// <param name="Server">The server.</param>
/// <param name="From">The sender of the message; null for an event of the server itself.</param>
/// <param name="IsElection">Whether it belongs to an election.</param>
/// <param name="IsRoutine">Whether it is only a heartbeat.</param>
/// <param name="What">The message or the event.</param>
[GenerateSerializer, Immutable, Alias("gk.ProtocolEvent")]
internal sealed record ProtocolEvent(
    [property: Id(0)] long At,
    [property: Id(1)] string Tree,
    [property: Id(2)] int Server,
    [property: Id(3)] int? From,
    [property: Id(4)] bool IsElection,
    [property: Id(5)] bool IsRoutine,
    [property: Id(6)] string What);

/// <summary>The transactions that a server knows.</summary>
/// <param name="Hosted">The transaction roles that it hosts or has hosted.</param>
/// <param name="Logged">The content of its copies of the trees' logs.</param>
[GenerateSerializer, Immutable, Alias("gk.ServerTransactions")]
internal sealed record ServerTransactions([property: Id(0)] TransactionSummary[] Hosted, [property: Id(1)] LoggedTransactions Logged);

/// <summary>The status of a server in all of its trees.</summary>
/// <param name="Trees">The status of each tree, up to a second old. <see cref="ServerStatus.Trees"/> is omitted.</param>
/// <param name="Problem">Problems of its machine with their remedies, one a line; null if the machine has none.</param>
/// <remarks>Version 0.10.0 uses the id 2 for another field: do not use it again.</remarks>
[GenerateSerializer, Immutable, Alias("gk.ServerTrees")]
internal sealed record ServerTrees([property: Id(0)] ServerStatus[] Trees, [property: Id(1)] string? Problem);

/// <summary>A sample of the messages that a server has received recently.</summary>
/// <param name="Events">The messages, in order.</param>
/// <param name="Last">The number of the last message: pass it to the next call.</param>
/// <param name="Missed">The number of messages dropped since the trace began.</param>
[GenerateSerializer, Immutable, Alias("gk.TracedMessages")]
internal sealed record TracedMessages([property: Id(0)] ProtocolEvent[] Events, [property: Id(1)] long Last, [property: Id(2)] long Missed);
