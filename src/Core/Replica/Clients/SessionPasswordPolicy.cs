using System.Text;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Decides which session passwords are accepted and issued. ZooKeeper accepts only its own passwords, so a session can move to a ZooKeeper ensemble only
/// if its client has such a password. The policy is stored in the node <c>/zookeeper/trees</c>, so all servers change it at the same transaction. Only the
/// administrator can change that node.
/// </summary>
/// <remarks>
/// The administrator first lets all servers accept ZooKeeper's passwords, and only then lets the servers issue such passwords. Otherwise a
/// client that has just received such a password could connect to a server that refuses it, and lose its session.
/// </remarks>
internal sealed class SessionPasswordPolicy(ReplicaOptions options, ReplicaState state)
{
    private readonly bool _hasPolicy = options.Tree == SystemPaths.RootTree;

    /// <summary>Whether a client's password is valid for its session. For a session that ZooKeeper has created, ZooKeeper's password is valid too.</summary>
    public bool Accepts(long sessionId, ReadOnlySpan<byte> password) =>
        SessionPassword.Matches(KeyOf(sessionId), sessionId, password)
        || (!state.PairSessionKey.IsEmpty && SessionPassword.Matches(state.PairSessionKey.Span, sessionId, password))
        || ((Current != ZooKeeperPasswordUse.Refused || state.Sessions.IsImported(sessionId)) && ZooKeeperSessionPassword.Matches(sessionId, password));

    /// <summary>Writes the password for a client.</summary>
    public void Derive(long sessionId, Span<byte> password)
    {
        // ZooKeeper's leader still answers clients for a moment after the switch. It would report a session with
        // another password as expired.
        var keepsPassword = state.Sessions.IsImported(sessionId) && !state.IssuesPairPasswords;
        if (keepsPassword || Current == ZooKeeperPasswordUse.Issued)
        {
            ZooKeeperSessionPassword.Derive(sessionId, password);
        }
        else
        {
            var key = state.IssuesPairPasswords ? state.PairSessionKey.Span : KeyOf(sessionId);
            SessionPassword.Derive(key, sessionId, password);
        }
    }

    private ReadOnlySpan<byte> KeyOf(long sessionId) =>
        options.IsSecretGuessable && SessionKey.Find(state.Tree, sessionId) is { IsEmpty: false } key
            ? key
            : options.Secret.Span;

    private ZooKeeperPasswordUse Current => _hasPolicy && state.Tree.TryFind(SystemPaths.Trees, out var node) ? ZooKeeperPasswords.Parse(node.Data) : ZooKeeperPasswordUse.Refused;
}

/// <summary>
/// Reads and writes the policy for ZooKeeper's session passwords (<see cref="ZooKeeperPasswordUse"/>), which is stored in <c>/zookeeper/trees</c>.
/// </summary>
internal static class ZooKeeperPasswords
{
    private const string Accept = "accept ZooKeeper's session passwords";
    private const string Issue = "issue ZooKeeper's session passwords";
    private const string Replace = "replace ZooKeeper's session passwords";

    /// <summary>The path of the node that stores the policy.</summary>
    public static string Path => Encoding.ASCII.GetString(SystemPaths.Trees);

    /// <summary>Returns the data to store.</summary>
    public static byte[] Format(ZooKeeperPasswordUse use) => Encoding.ASCII.GetBytes(use switch
    {
        ZooKeeperPasswordUse.Accepted => Accept,
        ZooKeeperPasswordUse.Issued => Issue,
        ZooKeeperPasswordUse.Replaced => Replace,
        _ => string.Empty,
    });

    /// <summary>Reads the stored data. Unknown data means that these passwords are refused.</summary>
    public static ZooKeeperPasswordUse Parse(ReadOnlySpan<byte> data) =>
        data.IsEmpty ? ZooKeeperPasswordUse.Refused
        : Is(data, Issue) ? ZooKeeperPasswordUse.Issued
        : Is(data, Accept) ? ZooKeeperPasswordUse.Accepted
        : Is(data, Replace) ? ZooKeeperPasswordUse.Replaced
        : ZooKeeperPasswordUse.Refused;

    private static bool Is(ReadOnlySpan<byte> data, string text) => data.Length == text.Length && Ascii.Equals(data, text);
}

/// <summary>How servers use ZooKeeper's session passwords.</summary>
internal enum ZooKeeperPasswordUse
{
    /// <summary>Only passwords of this ensemble are valid.</summary>
    Refused = 0,

    /// <summary>Passwords of this ensemble and of ZooKeeper are valid. Clients get a password of this ensemble.</summary>
    Accepted = 1,

    /// <summary>Both kinds of passwords are valid. Clients get ZooKeeper's password. Connected clients must reconnect when this value is set.</summary>
    Issued = 2,

    /// <summary>Both kinds of passwords are valid. Clients get a password of this ensemble. Connected clients must reconnect when this value is set.</summary>
    Replaced = 3,
}
