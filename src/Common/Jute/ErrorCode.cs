namespace GrainKeeper.Core.Jute;

/// <summary>ZooKeeper's error codes (KeeperException.Code).</summary>
public enum ErrorCode
{
    /// <summary>No error.</summary>
    Ok = 0,

    /// <summary>An error in the server.</summary>
    SystemError = -1,

    /// <summary>The result of the later operations in a failed multi.</summary>
    RuntimeInconsistency = -2,

    /// <summary>Data on disk or wire is inconsistent.</summary>
    DataInconsistency = -3,

    /// <summary>The connection was lost, and the outcome is unknown.</summary>
    ConnectionLoss = -4,

    /// <summary>Encoding or decoding failed.</summary>
    MarshallingError = -5,

    /// <summary>The operation is unknown or disabled.</summary>
    Unimplemented = -6,

    /// <summary>An operation took too long.</summary>
    OperationTimeout = -7,

    /// <summary>An argument is invalid.</summary>
    BadArguments = -8,

    /// <summary>No quorum of the new configuration is connected.</summary>
    NewConfigNoQuorum = -13,

    /// <summary>Another reconfiguration is in progress.</summary>
    ReconfigInProgress = -14,

    /// <summary>The leader does not know the session.</summary>
    UnknownSession = -12,

    /// <summary>The node does not exist.</summary>
    NoNode = -101,

    /// <summary>Permission denied.</summary>
    NoAuth = -102,

    /// <summary>The version does not match.</summary>
    BadVersion = -103,

    /// <summary>Ephemeral nodes have no children.</summary>
    NoChildrenForEphemerals = -108,

    /// <summary>The node already exists.</summary>
    NodeExists = -110,

    /// <summary>The node has children.</summary>
    NotEmpty = -111,

    /// <summary>The session has expired.</summary>
    SessionExpired = -112,

    /// <summary>A watch callback is invalid.</summary>
    InvalidCallback = -113,

    /// <summary>The ACL is invalid.</summary>
    InvalidAcl = -114,

    /// <summary>Authentication failed.</summary>
    AuthFailed = -115,

    /// <summary>The session is closing.</summary>
    Closing = -116,

    /// <summary>Nothing to process.</summary>
    Nothing = -117,

    /// <summary>The session has moved to another server.</summary>
    SessionMoved = -118,

    /// <summary>The server is read-only.</summary>
    NotReadOnly = -119,

    /// <summary>A local session cannot create ephemeral nodes.</summary>
    EphemeralOnLocalSession = -120,

    /// <summary>The watch does not exist.</summary>
    NoWatcher = -121,

    /// <summary>A request took too long in the server.</summary>
    RequestTimeout = -122,

    /// <summary>Reconfiguration is disabled.</summary>
    ReconfigDisabled = -123,

    /// <summary>The session was closed because SASL is required.</summary>
    SessionClosedRequireSaslAuth = -124,

    /// <summary>A quota is exceeded.</summary>
    QuotaExceeded = -125,

    /// <summary>The server is overloaded; try later.</summary>
    Throttled = -127,
}
