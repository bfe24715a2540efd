using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client;

/// <summary>
/// The operations of a session with one tree. Programs can replace a <see cref="GrainKeeperClient"/> by another implementation in their tests. Later versions may add members, with a default implementation where possible.
/// </summary>
/// <example>
/// <code>
/// sealed class Prices(IGrainKeeperClient client)
/// {
///     public async Task&lt;decimal&gt; OfAsync(string article) => decimal.Parse(await client.GetTextAsync($"/prices/{article}"), CultureInfo.InvariantCulture);
/// }
/// </code>
/// </example>
public interface IGrainKeeperClient : IAsyncDisposable
{
    /// <summary>The maximum number of nodes that <see cref="DeleteSubtreeAsync"/> deletes.</summary>
    const int MaxDeletedNodes = 100_000;

    /// <summary>Raised for each change of <see cref="State"/>, in order, on the thread of the watch callbacks. Handlers must not block.</summary>
    event Action<ClientState> StateChanged;

    /// <summary>Transactions over trees, grains and databases, with the identities that this session has authenticated.</summary>
    ITransactions Transactions { get; }

    /// <summary>The state of the session.</summary>
    ClientState State { get; }

    /// <summary>The session's id.</summary>
    long SessionId { get; }

    /// <summary>The session timeout that the server granted.</summary>
    TimeSpan SessionTimeout { get; }

    /// <summary>The id of the server to which the session is attached, or was attached last.</summary>
    int Server { get; }

    /// <summary>The last transaction that the session has seen.</summary>
    long LastZxid { get; }

    /// <summary>
    /// Returns the client whose session the recipes and caches use; null if this implementation has none. A decorator
    /// forwards the call.
    /// </summary>
    GrainKeeperClient? Unwrap() => null;

    /// <summary>Waits until a server has accepted the session for the first time.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="ConnectionLossException">No server accepted it within <see cref="GrainKeeperClientOptions.ConnectTimeout"/>; the message states the reason for each. The client continues to try.</exception>
    Task ConnectedAsync(CancellationToken cancellationToken = default);

    /// <summary>Creates a node.</summary>
    /// <param name="path">Its path; the server appends a number to the path of a sequential node.</param>
    /// <param name="data">Its data.</param>
    /// <param name="mode">The kind of node.</param>
    /// <param name="acl">Its ACL; null for <see cref="GrainKeeperClientOptions.DefaultAcl"/>.</param>
    /// <param name="timeToLive">For TTL nodes: how long a node without children is kept after its last change.</param>
    /// <param name="cancellationToken">Cancels the wait; the node may still be created.</param>
    /// <exception cref="NodeExistsException">The node exists already.</exception>
    /// <exception cref="NoNodeException">The parent does not exist.</exception>
    Task<CreatedNode> CreateAsync(
        string path,
        ReadOnlyMemory<byte> data = default,
        CreateMode mode = CreateMode.Persistent,
        AclList? acl = null,
        TimeSpan? timeToLive = null,
        CancellationToken cancellationToken = default);

    /// <summary>Creates a node unless it exists.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="data">Its data.</param>
    /// <param name="mode">The kind of node, not sequential.</param>
    /// <param name="acl">Its ACL; null for <see cref="GrainKeeperClientOptions.DefaultAcl"/>.</param>
    /// <param name="timeToLive">For TTL nodes: how long a node without children is kept after its last change.</param>
    /// <param name="cancellationToken">Cancels the wait; the node may still be created.</param>
    /// <returns>The new node; null if a node existed, which is unchanged.</returns>
    /// <exception cref="NoNodeException">The parent does not exist.</exception>
    async Task<CreatedNode?> CreateIfMissingAsync(
        string path, ReadOnlyMemory<byte> data = default, CreateMode mode = CreateMode.Persistent, AclList? acl = null, TimeSpan? timeToLive = null, CancellationToken cancellationToken = default)
    {
        try
        {
            return await CreateAsync(path, data, mode, acl, timeToLive, cancellationToken).ConfigureAwait(false);
        }
        catch (NodeExistsException)
        {
            return null;
        }
    }

    /// <summary>Deletes a node.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="version">The expected version; −1 for any.</param>
    /// <param name="cancellationToken">Cancels the wait; the node may still be deleted.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    /// <exception cref="NotEmptyException">The node has children.</exception>
    /// <exception cref="BadVersionException">The node has another version.</exception>
    Task DeleteAsync(string path, int version = -1, CancellationToken cancellationToken = default);

    /// <summary>Deletes a node with all nodes below it, in one transaction. Succeeds if the node does not exist.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="limit">
    /// The maximum number of nodes to delete, including the node itself: 1 to <see cref="MaxDeletedNodes"/>. The answer may
    /// take nine bytes per node, and the servers store at most 1 MiB of answers for a session's writes in flight. With a
    /// high limit, a second call therefore waits until the first call is answered, and all later requests wait behind it.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait; the nodes may still be deleted.</param>
    /// <exception cref="NotEmptyException">The subtree has more nodes than the limit allows. No node is deleted.</exception>
    /// <exception cref="NoAuthException">The session may not delete all of them. None is deleted.</exception>
    /// <exception cref="UnimplementedException">The server or its leader runs an earlier version, or this implementation of the interface does not support it.</exception>
    Task DeleteSubtreeAsync(string path, int limit = MaxDeletedNodes, CancellationToken cancellationToken = default) =>
        Task.FromException(new UnimplementedException($"{GetType().Name} does not delete subtrees", path));

    /// <summary>Replaces a node's data.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="data">The data.</param>
    /// <param name="version">The expected version; −1 for any.</param>
    /// <param name="cancellationToken">Cancels the wait; the data may still be replaced.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    /// <exception cref="BadVersionException">The node has another version.</exception>
    Task<Stat> SetDataAsync(string path, ReadOnlyMemory<byte> data, int version = -1, CancellationToken cancellationToken = default);

    /// <summary>Reads a node's data.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="watch">Called once, when the node is changed or deleted.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist; no watch is set.</exception>
    Task<NodeData> GetDataAsync(string path, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads everything about a node atomically: its data, ACL and stat, and also its kind and time to live, which the stat does not contain.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    Task<NodeDetails> GetNodeAsync(string path, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads a node's stat.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="watch">Called once, when the node is created, changed or deleted.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The stat; null when the node does not exist.</returns>
    Task<Stat?> ExistsAsync(string path, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads a node's stat, and returns which server answered.</summary>
    /// <param name="path">Its path.</param>
    /// <param name="watch">Called once, when the node is created, changed or deleted.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<NodeStat> GetStatAsync(string path, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads the names of a node's children.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="watch">Called once, when a child is created or deleted, or the node deleted.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist; no watch is set.</exception>
    Task<NodeChildren> GetChildrenAsync(string path, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads all children of a node with their stats and data, at one moment.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="withData">Whether to read the children's data. A server answers with 16 MiB at most.</param>
    /// <param name="watch">Called once, when a child is created or deleted, or the node deleted.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist; no watch is set.</exception>
    /// <exception cref="NoAuthException">The session may not read the node, or one of its children.</exception>
    /// <exception cref="UnimplementedException">The server is of an earlier version, or this implementation of the interface does not support it.</exception>
    Task<ChildNodes> GetChildNodesAsync(
        string path, bool withData = true, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default) =>
        Task.FromException<ChildNodes>(new UnimplementedException($"{GetType().Name} does not read children with their data", path));

    /// <summary>Reads a node's ACL.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    Task<NodeAcl> GetAclAsync(string path, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Replaces a node's ACL.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="acl">The ACL.</param>
    /// <param name="version">The expected version of the ACL; −1 for any.</param>
    /// <param name="cancellationToken">Cancels the wait; the ACL may still be replaced.</param>
    /// <exception cref="InvalidAclException">The ACL is empty or not valid.</exception>
    Task<Stat> SetAclAsync(string path, AclList acl, int version = -1, CancellationToken cancellationToken = default);

    /// <summary>Waits until the server has applied all transactions that its leader has committed, so that later reads of this session see them.</summary>
    /// <param name="path">Any path.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task SyncAsync(string path = "/", CancellationToken cancellationToken = default);

    /// <summary>Executes several operations as one transaction: all or none.</summary>
    /// <param name="operations">The operations, in order.</param>
    /// <param name="cancellationToken">Cancels the wait; the transaction may still be carried out.</param>
    /// <returns>The result of each operation. A failed operation does not throw; see <see cref="MultiResult.Succeeded"/>.</returns>
    Task<MultiResult> TryMultiAsync(
        IReadOnlyList<TreeOperation> operations, CancellationToken cancellationToken = default);

    /// <summary>Reads many nodes with one request, all at the same moment.</summary>
    /// <param name="reads">The reads; a server answers with 16 MiB at most.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The result of each read, in order. A missing node does not throw; see <see cref="TreeReadResult.Error"/>.</returns>
    /// <exception cref="UnimplementedException">The server is of an earlier version, or this implementation of the interface does not support it.</exception>
    Task<IReadOnlyList<TreeReadResult>> ReadManyAsync(IReadOnlyList<TreeRead> reads, ReadConsistency? consistency = null, CancellationToken cancellationToken = default) =>
        Task.FromException<IReadOnlyList<TreeReadResult>>(new UnimplementedException($"{GetType().Name} does not read many nodes at once", null));

    /// <summary>Watches a node until the returned registration is disposed of. Each event is delivered once, in the order of the transactions. This includes events that occur while the session is attached to no server.</summary>
    /// <param name="path">The node's path; it need not exist.</param>
    /// <param name="mode">The events that the watch covers.</param>
    /// <param name="watch">Called for each event. <see cref="WatchEventType.EventsLost"/>: the servers' logs do not reach back far enough; read everything that the watch covers again.</param>
    /// <param name="fromZxid">The start position: the watch delivers all events after it, past ones included. By default it delivers events from now on.</param>
    /// <param name="cancellationToken">Cancels the wait; the server may still set the watch, but this client then ignores its events.</param>
    Task<IAsyncDisposable> AddWatchAsync(
        string path, WatchMode mode, Action<WatchEvent> watch, WatchPosition? fromZxid = null, CancellationToken cancellationToken = default);

    /// <summary>Watches a node for as long as the caller reads the events; they are queued in order until then. Each event is delivered once, in the order of the transactions, as by <see cref="AddWatchAsync"/>.</summary>
    /// <param name="path">The node's path; it need not exist.</param>
    /// <param name="mode">The events that the watch covers.</param>
    /// <param name="capacity">The maximum number of queued events, 1 to 1,000,000. When more events occur, reading fails: read faster, or raise the capacity. Past events use at most half of it.</param>
    /// <param name="fromZxid">The start position: the watch delivers all events after it, past ones included, for example after <see cref="WatchEvent.Position"/> of the last event that was processed before the program
    /// restarted. By default it delivers events from now on.</param>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended, or too many events are queued (<see cref="ErrorCode.Throttled"/>).</exception>
    /// <remarks>The watch is set when the caller starts to read.</remarks>
    IAsyncEnumerable<WatchEvent> WatchAsync(
        string path, WatchMode mode, int capacity = 10_000, WatchPosition? fromZxid = null, CancellationToken cancellationToken = default);

    /// <summary>Removes all watches of a node, with their callbacks.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="type">The type of the watches to remove.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoWatcherException">The node has no such watches.</exception>
    Task RemoveWatchesAsync(string path, WatcherType type = WatcherType.Any, CancellationToken cancellationToken = default);

    /// <summary>Authenticates an identity, on this connection and all later ones of the session.</summary>
    /// <param name="scheme">For example <c>digest</c>.</param>
    /// <param name="auth">The credentials, for <c>digest</c> <c>user:password</c>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="AuthFailedException">The credentials are not accepted; the client can then only be disposed of.</exception>
    Task AddAuthAsync(string scheme, ReadOnlyMemory<byte> auth, CancellationToken cancellationToken = default);

    /// <summary>Returns the identities that the session has authenticated.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<ClientIdentity>> WhoAmIAsync(CancellationToken cancellationToken = default);

    /// <summary>Returns the paths of this session's ephemeral nodes.</summary>
    /// <param name="prefix">Returns only paths that start with this prefix.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<IReadOnlyList<string>> GetEphemeralsAsync(string prefix = "/", CancellationToken cancellationToken = default);

    /// <summary>Counts all nodes below a node.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="consistency">The guarantee of the read; null for <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    Task<int> GetAllChildrenNumberAsync(string path, ReadConsistency? consistency = null, CancellationToken cancellationToken = default);

    /// <summary>Reads the server list of the root tree in ZooKeeper's notation. This works with any chroot.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    Task<NodeData> GetConfigurationAsync(CancellationToken cancellationToken = default);

    /// <summary>Changes the ensemble's servers while they run (docs/use/operations.md#change-servers). Requires administrator permissions; the tree must be the root tree.</summary>
    /// <param name="joining">Servers to add or to give another role, separated by commas: <c>server.4=host:2888:3888:participant;2181</c>; null for none.</param>
    /// <param name="leaving">Ids of servers to remove, separated by commas; null for none.</param>
    /// <param name="newMembers">The complete new list, separated by commas; null to change the present one.</param>
    /// <param name="version">The zxid of the list on which the change is based, from the last line of that list; −1 for any.</param>
    /// <param name="cancellationToken">Cancels the wait; the reconfiguration may still be carried out.</param>
    /// <returns>The new list, and the stat of its node.</returns>
    /// <exception cref="BadVersionException">The list has changed since.</exception>
    /// <exception cref="GrainKeeperException">The change is currently impossible, or not permitted; the code states the reason.</exception>
    Task<NodeData> ReconfigureAsync(string? joining, string? leaving, string? newMembers = null, long version = -1, CancellationToken cancellationToken = default);

    /// <summary>Reads past changes of a node from the server's log, as far back as the log reaches. Omits changes that the session was not permitted to read at the time of the change.</summary>
    /// <param name="path">The node's path; the node may have been deleted.</param>
    /// <param name="recursive">Whether to include all nodes below it.</param>
    /// <param name="after">Only changes after this zxid; 0 for the first.</param>
    /// <param name="upTo">Only changes up to this zxid; 0 for the last.</param>
    /// <param name="limit">The maximum number of changes, from 1. A page may have fewer, or none, and yet not be the last: see <see cref="HistoryPage.Position"/>.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoAuthException">The session may not read the node.</exception>
    /// <exception cref="UnimplementedException">The server is of an earlier version.</exception>
    Task<HistoryPage> GetHistoryPageAsync(string path, bool recursive = false, long after = 0, long upTo = 0, int limit = 1_000, CancellationToken cancellationToken = default);

    /// <summary>Reads a page of the names of a node's children, in order.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="after">The name after which the page starts, whether or not such a child exists; null for the first page.</param>
    /// <param name="limit">The maximum number of names, from 1; a server returns at most 10,000 names or 512 KiB.</param>
    /// <param name="prefix">Returns only names that start with this prefix; null for all.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    /// <remarks>Each page shows the node at one moment, but different pages show different moments. Children that exist during the whole listing are listed once; children that are created or deleted during it may or may not be listed.</remarks>
    Task<ChildrenPage> GetChildrenPageAsync(string path, string? after = null, int limit = 1_000, string? prefix = null, CancellationToken cancellationToken = default);

    /// <summary>Reads the names of all children of a node in order, page by page; see <see cref="GetChildrenPageAsync"/>.</summary>
    /// <param name="path">The node's path.</param>
    /// <param name="prefix">Returns only names that start with this prefix; null for all.</param>
    /// <param name="pageSize">The number of names per request, from 1.</param>
    /// <param name="cancellationToken">Ends the listing.</param>
    /// <exception cref="NoNodeException">The node does not exist, or was deleted during the listing.</exception>
    IAsyncEnumerable<string> GetChildNamesAsync(
        string path, string? prefix = null, int pageSize = 1_000, CancellationToken cancellationToken = default);

    /// <summary>Reads a page of the paths below a node, in order. Omits everything below nodes that the session may not read.</summary>
    /// <param name="path">The node's path. The listing does not include the node itself.</param>
    /// <param name="after">The path after which the page starts, whether or not such a node exists; null for the first page.</param>
    /// <param name="limit">The maximum number of paths, from 1; a server returns at most 10,000 paths or 512 KiB.</param>
    /// <param name="prefix">Returns only paths that start with the node's path, a slash and this prefix, which may contain slashes; null for all.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="NoNodeException">The node does not exist.</exception>
    /// <exception cref="BadArgumentsException"><paramref name="after"/> is not below the node.</exception>
    /// <remarks>Each page shows the tree at one moment, but different pages show different moments. Nodes that exist during the whole listing are listed once; nodes that are created or deleted during it may or may not be listed.</remarks>
    Task<SubtreePage> GetSubtreePageAsync(string path, string? after = null, int limit = 1_000, string? prefix = null, CancellationToken cancellationToken = default);

    /// <summary>Reads all paths below a node in order, page by page; see <see cref="GetSubtreePageAsync"/>.</summary>
    /// <param name="path">The node's path. The listing does not include the node itself.</param>
    /// <param name="prefix">Returns only paths that start with the node's path, a slash and this prefix; null for all.</param>
    /// <param name="pageSize">The number of paths per request, from 1.</param>
    /// <param name="cancellationToken">Ends the listing.</param>
    /// <exception cref="NoNodeException">The node does not exist, or was deleted during the listing.</exception>
    IAsyncEnumerable<string> GetSubtreeAsync(
        string path, string? prefix = null, int pageSize = 1_000, CancellationToken cancellationToken = default);

    /// <summary>Creates many persistent nodes in transactions of many creates each, which is far faster than single calls. The load as a whole is not atomic.</summary>
    /// <param name="nodes">The nodes, parents before their children.</param>
    /// <param name="options">The options of the load; null for the defaults.</param>
    /// <param name="progress">Notified after each transaction.</param>
    /// <param name="cancellationToken">Cancels the load; transactions in flight may still be applied.</param>
    /// <returns>The number of nodes created and skipped.</returns>
    /// <exception cref="BulkLoadException">The load failed; the exception contains its progress. To continue, load the same nodes again with <see cref="ExistingNodes.SkipSame"/>.</exception>
    Task<BulkLoadProgress> BulkLoadAsync(
        IAsyncEnumerable<BulkNode> nodes, BulkLoadOptions? options = null, IProgress<BulkLoadProgress>? progress = null, CancellationToken cancellationToken = default);
}
