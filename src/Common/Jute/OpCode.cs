namespace GrainKeeper.Core.Jute;

/// <summary>
/// ZooKeeper's operation codes (ZooDefs.OpCode), for requests and as transaction types. Codes below −20 are GrainKeeper's own transaction types,
/// which are never sent; codes from 10,001 are GrainKeeper's own requests.
/// </summary>
public enum OpCode
{
    /// <summary>In a transaction: a failed request that has used a zxid.</summary>
    Error = -1,

    /// <summary>GrainKeeper extension, only in transactions: changes which of two ensembles is active, and which is its standby.</summary>
    StandbyChange = -25,

    /// <summary>GrainKeeper extension, only in transactions: changes nothing. Its commit confirms the leadership.</summary>
    CommitBarrier = -24,

    /// <summary>GrainKeeper extension, only in transactions: a tree applies a prepared transaction, with the operations that follow, or releases its locks.</summary>
    CommitFinish = -23,

    /// <summary>GrainKeeper extension, only in transactions: removes the records of one role in an atomic commit.</summary>
    CommitForget = -22,

    /// <summary>GrainKeeper extension, only in transactions: adds a record of one role in an atomic commit.</summary>
    CommitRecord = -21,

    /// <summary>Close the session. The leader also creates this request itself when a session expires.</summary>
    CloseSession = -11,

    /// <summary>Internal: a session is created.</summary>
    CreateSession = -10,

    /// <summary>ZooKeeper's code for a watch notification; never sent by clients. The server also uses it as a placeholder for "no request".</summary>
    Notification = 0,

    /// <summary>Create a node and return its path.</summary>
    Create = 1,

    /// <summary>Delete a node.</summary>
    Delete = 2,

    /// <summary>Get the stat of a node.</summary>
    Exists = 3,

    /// <summary>Get the data of a node.</summary>
    GetData = 4,

    /// <summary>Replace the data of a node.</summary>
    SetData = 5,

    /// <summary>Get the ACL of a node.</summary>
    GetAcl = 6,

    /// <summary>Replace the ACL of a node.</summary>
    SetAcl = 7,

    /// <summary>Get the names of the children.</summary>
    GetChildren = 8,

    /// <summary>Flush the channel from the leader to this server.</summary>
    Sync = 9,

    /// <summary>Keep the session alive.</summary>
    Ping = 11,

    /// <summary>Get the names of the children and the stat of the node.</summary>
    GetChildren2 = 12,

    /// <summary>Check a version, only within a multi.</summary>
    Check = 13,

    /// <summary>Apply several changes atomically.</summary>
    Multi = 14,

    /// <summary>Create a node and return its path and stat.</summary>
    Create2 = 15,

    /// <summary>Change the configuration.</summary>
    Reconfig = 16,

    /// <summary>Check whether a watch exists.</summary>
    CheckWatches = 17,

    /// <summary>Remove watches.</summary>
    RemoveWatches = 18,

    /// <summary>Create a container.</summary>
    CreateContainer = 19,

    /// <summary>Internal: delete an empty container or an expired TTL node.</summary>
    DeleteContainer = 20,

    /// <summary>Create a node with a time to live.</summary>
    CreateTtl = 21,

    /// <summary>Perform several reads.</summary>
    MultiRead = 22,

    /// <summary>Authenticate.</summary>
    Auth = 100,

    /// <summary>Set the watches of a reconnecting client.</summary>
    SetWatches = 101,

    /// <summary>Send a SASL token.</summary>
    Sasl = 102,

    /// <summary>Get the ephemeral nodes of the session.</summary>
    GetEphemerals = 103,

    /// <summary>Get the number of all descendants.</summary>
    GetAllChildrenNumber = 104,

    /// <summary>Set the watches of a reconnecting client, including persistent ones.</summary>
    SetWatches2 = 105,

    /// <summary>Add a persistent watch.</summary>
    AddWatch = 106,

    /// <summary>Get the identities of the connection.</summary>
    WhoAmI = 107,

    /// <summary>ClickHouse Keeper: get the names of all, the persistent or the ephemeral children, and the stat of the node.</summary>
    FilteredList = 500,

    /// <summary>ClickHouse Keeper: check that a node does not exist.</summary>
    CheckNotExists = 501,

    /// <summary>ClickHouse Keeper: create a node unless it exists.</summary>
    CreateIfNotExists = 502,

    /// <summary>ClickHouse Keeper: delete a node with all its descendants.</summary>
    RemoveRecursive = 503,

    /// <summary>ClickHouse Keeper: check the version and the stat of a node.</summary>
    CheckStat = 504,

    /// <summary>ClickHouse Keeper: delete a node if it exists, has the version and has no children.</summary>
    TryRemove = 505,

    /// <summary>ClickHouse Keeper: like <see cref="FilteredList"/>, with the stat and the data of each child.</summary>
    FilteredListWithStatsAndData = 506,

    /// <summary>ClickHouse Keeper: get the paths of a limited number of descendants.</summary>
    ListRecursive = 507,

    /// <summary>GrainKeeper extension: set persistent watches and get the events since a transaction.</summary>
    ResumeWatches = 10_001,

    /// <summary>GrainKeeper extension: get a limited number of child names, sorted, after a given one.</summary>
    GetChildrenPage = 10_002,

    /// <summary>GrainKeeper extension: get a limited number of descendant paths, sorted, after a given one.</summary>
    GetSubtreePage = 10_003,

    /// <summary>GrainKeeper extension: get data, ACL, stat, kind and time to live of a node.</summary>
    GetNode = 10_004,

    /// <summary>GrainKeeper extension: get a limited number of changes of a node from the server's log.</summary>
    GetHistory = 10_005,

    /// <summary>
    /// GrainKeeper extension: get the id of the server and its view of the ensemble. This code and all later ones are used on connections without a
    /// session.
    /// </summary>
    GetServerInfo = 10_101,

    /// <summary>Get the status of a server in a tree.</summary>
    GetServerStatus = 10_102,

    /// <summary>Allocate an id for a transaction.</summary>
    AllotTransaction = 10_111,

    /// <summary>Run a transaction.</summary>
    SubmitTransaction = 10_112,

    /// <summary>Get the outcome of a transaction.</summary>
    AskTransaction = 10_113,

    /// <summary>Commit or abort manually for a participant that is in doubt about the outcome of a transaction.</summary>
    ResolveTransaction = 10_114,

    /// <summary>Get the transactions in which a server hosts a role: coordinator, participant, acceptor or leader.</summary>
    ListTransactions = 10_121,

    /// <summary>Get the unfinished transactions in a server's logs.</summary>
    ListLoggedTransactions = 10_122,

    /// <summary>Get the events of a transaction on a server.</summary>
    ShowTransaction = 10_123,

    /// <summary>Get the databases that a server knows.</summary>
    ListDatabases = 10_124,

    /// <summary>Transfer the leadership of a tree to another server.</summary>
    HandOver = 10_131,

    /// <summary>Find a consistent cut of several trees.</summary>
    FindMoment = 10_132,

    /// <summary>Begin, continue or end a migration from ZooKeeper, or get its status.</summary>
    Migrate = 10_133,

    /// <summary>Change a pair of an active and a standby ensemble, or get its state.</summary>
    ManageStandby = 10_134,

    /// <summary>Send a request from one ensemble of an active/standby pair to a replica of a tree in the other ensemble.</summary>
    AskStandby = 10_135,

    /// <summary>Send an order of <c>gk recover</c> or <c>gk init</c> to one replica.</summary>
    Recover = 10_140,

    /// <summary>Get the locks, load, sessions or sizes of a tree.</summary>
    Inspect = 10_150,

    /// <summary>End a session of another client.</summary>
    EndSession = 10_151,
}

/// <summary>Classifies operation codes.</summary>
internal static class OpCodeExtensions
{
    public static bool IsCreate(this OpCode type) => type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl;
}
