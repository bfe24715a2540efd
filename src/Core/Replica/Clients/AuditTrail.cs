using System.Globalization;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Records the changes that this server's clients have requested, once their outcome is known. The requests are well-formed: they were validated on arrival.
/// </summary>
internal sealed class AuditTrail
{
    private const string EphemeralDeletion = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
    private readonly List<Effect> _noted = [];

    /// <summary>Records a client's request when its transaction is applied.</summary>
    public void Note(ConnectedClient client, in PendingReply request, AppliedChangeHandler applied)
    {
        var done = applied.Error == ErrorCode.Ok;
        var answer = new JuteReader(applied.Body.Written);
        if (request.Type != OpCode.Multi)
        {
            var reader = new JuteReader(request.Body.Span);
            if (request.HasKeeperWrites)
            {
                done = done && KeeperReplies.ErrorOf(applied.Body.Written) is null;
                if (!done || KeeperReplies.SkipChanges(ref answer))
                {
                    Note(client, request.Type, ref reader, default, done);
                }

                return;
            }

            try
            {
                Note(client, request.Type, ref reader, done && request.Type.IsCreate() ? answer.ReadBuffer() : default, done);
            }
            catch (JuteFormatException)
            {
                // Only the leader parses these requests, and it turns a malformed one into an error transaction.
                Add(client, "malformedRequest", null, null, null, done: false);
            }

            return;
        }

        if (!done || MultiHeader.Read(ref answer) is { Type: OpCode.Error, Done: false })
        {
            Add(client, "multiOperation", null, null, null, done: false);
            return;
        }

        answer = new JuteReader(applied.Body.Written);
        var parts = new JuteReader(request.Body.Span);
        while (MultiHeader.Read(ref parts) is { Done: false, Type: var type })
        {
            if (WriteRequestFormat.IsKeeperWrite(type))
            {
                if (KeeperReplies.SkipChanges(ref answer))
                {
                    Note(client, type, ref parts, default, done: true);
                }
                else
                {
                    WriteRequestFormat.Skip(type, ref parts);
                }

                continue;
            }

            MultiHeader.Read(ref answer);
            var created = type.IsCreate() ? answer.ReadBuffer() : default;
            Note(client, type, ref parts, created, done: true);
            if (type == OpCode.SetData || (type.IsCreate() && type != OpCode.Create))
            {
                Stat.Read(ref answer);
            }
        }
    }

    /// <summary>Records an ephemeral node that was deleted with its session.</summary>
    public void NoteEphemeral(long sessionId, ReadOnlySpan<byte> path) => _noted.Add(new ReplicaEffect.Audited(
        new AuditEntry(sessionId, string.Empty, string.Empty, EphemeralDeletion, Encoding.UTF8.GetString(path), null, null, true)));

    /// <summary>Appends the entries of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_noted);
        _noted.Clear();
    }

    private void Note(ConnectedClient client, OpCode type, ref JuteReader reader, ReadOnlySpan<byte> created, bool done)
    {
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.CreateIfNotExists:
                var create = CreateRequest.Read(ref reader, type);
                Add(client, "create", created.IsEmpty ? create.Path : created, KindOf(create.Flags), null, done);
                break;
            case OpCode.Delete or OpCode.TryRemove:
                Add(client, "delete", PathVersionRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.RemoveRecursive:
                Add(client, "delete", PathLimitRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.SetData:
                Add(client, "setData", SetDataRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.SetAcl:
                var setAcl = SetAclRequest.Read(ref reader);
                Add(client, "setAcl", setAcl.Path, null, Text(setAcl.Acl), done);
                break;
            case OpCode.Reconfig:
                Add(client, "reconfig", SystemPaths.Config, null, null, done);
                break;
            default:
                // Checks change nothing, so they are not recorded.
                WriteRequestFormat.Skip(type, ref reader);
                break;
        }
    }

    private void Add(ConnectedClient client, string operation, ReadOnlySpan<byte> path, string? kind, string? acl, bool done) =>
        _noted.Add(new ReplicaEffect.Audited(new AuditEntry(
            client.SessionId, Users(client.Credentials), Address(client.Credentials), operation, path.IsEmpty ? null : Encoding.UTF8.GetString(path), kind, acl, done)));

    private static string KindOf(int flags) => (CreateMode)flags switch
    {
        CreateMode.Persistent => "persistent",
        CreateMode.Ephemeral => "ephemeral",
        CreateMode.PersistentSequential => "persistent_sequential",
        CreateMode.EphemeralSequential => "ephemeral_sequential",
        CreateMode.Container => "container",
        CreateMode.PersistentTtl => "persistent_with_ttl",
        CreateMode.PersistentSequentialTtl => "persistent_sequential_with_ttl",
        _ => "unknown",
    };

    private static string Users(Credentials caller)
    {
        var users = new List<string>();
        foreach (ref readonly var identity in caller.Identities)
        {
            users.Add(UserOf(identity.Scheme, identity.Id));
        }

        return string.Join(',', users);
    }

    private static string Address(Credentials caller)
    {
        foreach (ref readonly var identity in caller.Identities)
        {
            if (identity.Scheme == AuthSchemes.Ip)
            {
                return identity.Id;
            }
        }

        return string.Empty;
    }

    private static string Text(AclVector acl)
    {
        var entries = new List<string>();
        foreach (var item in acl)
        {
            var scheme = Encoding.UTF8.GetString(item.Scheme);
            entries.Add($"{scheme}:{UserOf(scheme, Encoding.UTF8.GetString(item.Id))}:{Letters((Permissions)item.Permissions)}");
        }

        return string.Join(',', entries);
    }

    // Password hashes must not appear in a log.
    private static string UserOf(string scheme, string id) => scheme == AuthSchemes.Digest && id.IndexOf(':', StringComparison.Ordinal) is >= 0 and var colon
        ? id[..colon]
        : scheme == AuthSchemes.Super ? AuthSchemes.Super : id;

    private static string Letters(Permissions permissions) => string.Concat(
        permissions.HasFlag(Permissions.Create) ? "c" : string.Empty,
        permissions.HasFlag(Permissions.Delete) ? "d" : string.Empty,
        permissions.HasFlag(Permissions.Read) ? "r" : string.Empty,
        permissions.HasFlag(Permissions.Write) ? "w" : string.Empty,
        permissions.HasFlag(Permissions.Admin) ? "a" : string.Empty);
}

/// <summary>
/// An entry of the audit log (<c>audit.enable</c>): a successful or refused change. The fields and their values are the same as in ZooKeeper.
/// </summary>
/// <param name="SessionId">The client's session.</param>
/// <param name="User">The identities of the connection, comma-separated. For a digest, only the user name.</param>
/// <param name="Address">The client's IP address.</param>
/// <param name="Operation">For example <c>create</c>.</param>
/// <param name="Path">The node; null for a multi that failed.</param>
/// <param name="Kind">The kind of a created node, or null.</param>
/// <param name="Acl">The ACL that was set, or null.</param>
/// <param name="Succeeded">Whether the change succeeded.</param>
public sealed record AuditEntry(
    long SessionId, string User, string Address, string Operation, string? Path, string? Kind, string? Acl, bool Succeeded)
{
    /// <summary>Formats the entry as a line of the log.</summary>
    public override string ToString()
    {
        var text = new StringBuilder();
        text.Append(CultureInfo.InvariantCulture, $"session=0x{SessionId:x}");
        Append(text, "user", User);
        Append(text, "ip", Address);
        Append(text, "operation", Operation);
        Append(text, "znode", Path);
        Append(text, "znode_type", Kind);
        Append(text, "acl", Acl);
        Append(text, "result", Succeeded ? "success" : "failure");
        return text.ToString();
    }

    // A refused path may contain any characters. Line breaks in it must not start a new entry.
    private static void Append(StringBuilder text, string key, string? value)
    {
        if (!string.IsNullOrEmpty(value))
        {
            text.Append('\t').Append(key).Append('=');
            foreach (var c in value)
            {
                text.Append(char.IsControl(c) ? '?' : c);
            }
        }
    }
}
