using GrainKeeper.Common;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Errors;

/// <summary>An operation failed. Subclasses exist for the error codes that callers usually distinguish; all other codes use this class.</summary>
/// <param name="code">ZooKeeper's error code.</param>
/// <param name="message">A description of the error, with the path if one is involved.</param>
/// <param name="path">The path as the caller gave it, or null.</param>
/// <param name="inner">The cause, or null.</param>
public class GrainKeeperException(ErrorCode code, string message, string? path = null, Exception? inner = null)
    : Exception(message, inner), IFailure
{
    private const string DefaultAclRemedy =
        "An older leader also refuses a create without an ACL: upgrade the servers, or set DefaultAcl";

    private bool? _isNotApplied;

    /// <summary>ZooKeeper's error code.</summary>
    public ErrorCode Code { get; } = code;

    /// <summary>The path as the caller gave it, or null.</summary>
    public string? Path { get; } = path;

    /// <summary>Whether the operation certainly had no effect. Otherwise it may have one, even later.</summary>
    public bool IsNotApplied
    {
        get => _isNotApplied ?? !(IsOutcomeUnknown || Code == ErrorCode.MarshallingError);
        internal init => _isNotApplied = value;
    }

    /// <summary>
    /// Whether the cause can pass, so that a later attempt may succeed: an outage, a renewed session, overload, a
    /// full quota or a full server. Repeat a change only if it is idempotent, or <see cref="IsNotApplied"/> is true.
    /// </summary>
    public bool IsTransient { get; internal init; } = code
        is ErrorCode.ConnectionLoss or ErrorCode.OperationTimeout or ErrorCode.RequestTimeout or ErrorCode.NotReadOnly
        or ErrorCode.SessionExpired or ErrorCode.SessionMoved or ErrorCode.UnknownSession
        or ErrorCode.Throttled or ErrorCode.QuotaExceeded or ErrorCode.SystemError
        or ErrorCode.ReconfigInProgress or ErrorCode.NewConfigNoQuorum;

    /// <summary>
    /// Whether the operation may have been carried out, judging by the kind of error. It is also true for a write that
    /// was never sent, so prefer <see cref="IsNotApplied"/>.
    /// </summary>
    public virtual bool IsOutcomeUnknown => Code is ErrorCode.ConnectionLoss or ErrorCode.OperationTimeout or ErrorCode.RequestTimeout;

    /// <summary>Returns a copy for a call whose earlier attempt may have had an effect.</summary>
    internal GrainKeeperException AfterUnknownOutcome()
    {
        // The exception that has ended a session is shared by all of its calls.
        var copy = (GrainKeeperException)MemberwiseClone();
        copy._isNotApplied = false;
        return copy;
    }

    /// <summary>Creates the exception for an administrative request that has failed, perhaps halfway.</summary>
    internal static GrainKeeperException OfAdministration(string message, Exception? connectionError = null) =>
        new(ErrorCode.SystemError, message, null, connectionError)
        {
            IsNotApplied = false, IsTransient = connectionError is not null,
        };

    /// <summary>Adds the remedy to a reason that names the error InvalidAcl.</summary>
    internal static string WithAclRemedy(string reason) =>
        reason.Contains($": {ErrorCode.InvalidAcl}", StringComparison.Ordinal)
            ? $"{reason}. {DefaultAclRemedy}"
            : reason;

    /// <summary>Creates the exception for an error code.</summary>
    internal static GrainKeeperException Of(ErrorCode code, string operation, string? path)
    {
        var message = $"{operation}{(path is null ? string.Empty : " " + path)}: {ExplainParent(code, operation, path) ?? Explain(code)}";
        return WithMessage(code, message, path);
    }

    /// <summary>Creates the exception for a server's error code with a specific message.</summary>
    internal static GrainKeeperException WithMessage(ErrorCode code, string message, string? path = null) => code switch
    {
        ErrorCode.NoNode => new NoNodeException(message, path),
        ErrorCode.NodeExists => new NodeExistsException(message, path),
        ErrorCode.BadVersion => new BadVersionException(message, path),
        ErrorCode.NotEmpty => new NotEmptyException(message, path),
        ErrorCode.NoAuth => new NoAuthException(message, path),
        ErrorCode.NoChildrenForEphemerals => new NoChildrenForEphemeralsException(message, path),
        ErrorCode.InvalidAcl => new InvalidAclException(message, path),
        ErrorCode.AuthFailed => new AuthFailedException(message, path),
        ErrorCode.ConnectionLoss => new ConnectionLossException(message, path),
        ErrorCode.SessionExpired => new SessionExpiredException(message, path),
        ErrorCode.SessionMoved => new SessionMovedException(message, path),
        ErrorCode.OperationTimeout => new OperationTimeoutException(message, path) { IsNotApplied = true },
        ErrorCode.BadArguments => new BadArgumentsException(message, path),
        ErrorCode.Unimplemented => new UnimplementedException(message, path),
        ErrorCode.NoWatcher => new NoWatcherException(message, path),
        ErrorCode.NotReadOnly => new NotReadOnlyException(message, path),
        ErrorCode.QuotaExceeded => new QuotaExceededException(message, path),
        ErrorCode.Throttled => new ThrottledException(message, path),
        _ => new GrainKeeperException(code, message, path),
    };

    /// <returns>What is wrong with the parent of the given node; null when the error concerns the node itself.</returns>
    private static string? ExplainParent(ErrorCode code, string operation, string? path)
    {
        var slash = path?.TrimEnd('/').LastIndexOf('/') ?? -1;
        var parent = slash == 0 ? "/" : slash < 0 ? null : path![..slash];
        var creates = operation.StartsWith("create", StringComparison.Ordinal);
        return (code, creates) switch
        {
            _ when parent is null => null,
            (ErrorCode.NoNode, true) => $"its parent {parent} does not exist",
            (ErrorCode.NoChildrenForEphemerals, true) => $"its parent {parent} is ephemeral, and ephemeral nodes have no children",
            (ErrorCode.NoAuth, true) => $"this session's identities may not create children of {parent}",
            (ErrorCode.NoAuth, false) when operation.StartsWith("delete", StringComparison.Ordinal) => $"this session's identities may not delete children of {parent}",
            _ => null,
        };
    }

    private static string Explain(ErrorCode code) => code switch
    {
        ErrorCode.NoNode => "the node does not exist",
        ErrorCode.NodeExists => "the node exists already",
        ErrorCode.BadVersion => "the node has another version",
        ErrorCode.NotEmpty => "the node has children; delete them first",
        ErrorCode.NoAuth => "not allowed for this session's identities",
        ErrorCode.NoChildrenForEphemerals => "the parent is ephemeral, and ephemeral nodes have no children",
        ErrorCode.InvalidAcl => "the ACL is empty or not valid: 'auth' needs credentials, and 'inherit' needs a new "
            + $"node. {DefaultAclRemedy}",
        ErrorCode.AuthFailed => "the credentials were not accepted",
        ErrorCode.ConnectionLoss => "the connection was lost before the answer arrived; the operation may or may not have been carried out",
        ErrorCode.SessionExpired => "the session has expired; open a new one",
        ErrorCode.SessionMoved => "the session has been attached to another server",
        ErrorCode.OperationTimeout => "a transaction has locked the node for too long; try again later",
        ErrorCode.BadArguments => "an argument is not allowed",
        ErrorCode.Unimplemented => "the server does not know the operation, or it is not enabled. "
            + OldestRelease.Remedy,
        ErrorCode.NoWatcher => "there is no such watch",
        ErrorCode.NotReadOnly => "the server is read-only: it is cut off from a quorum",
        ErrorCode.QuotaExceeded => "a quota would be exceeded",
        ErrorCode.Throttled => "too many requests are waiting; try again later",
        ErrorCode.SystemError => "the servers have no memory left for more data; delete unused nodes, or add memory",
        ErrorCode.RuntimeInconsistency => "skipped, because an earlier operation failed",
        ErrorCode.ReconfigInProgress => "another reconfiguration is in progress",
        ErrorCode.NewConfigNoQuorum => "too few servers of the new list are connected to the leader and synchronized",
        ErrorCode.ReconfigDisabled => "reconfiguration is disabled on the servers (reconfigEnabled)",
        _ => $"error {(int)code} ({code})",
    };
}
