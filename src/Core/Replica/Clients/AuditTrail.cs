using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Records the changes that this server's clients have requested, once their outcome is known. The requests are well-formed: they were validated on arrival.
/// </summary>
/// <remarks>
/// <para>
/// A multi has a line for each part, or one line (multiOperation) if it has failed. A failure is not logged if its
/// connection has closed. The address of an Orleans client is unknown, and is logged as 255.255.255.255. A standby also
/// logs the changes that it copies.
/// </para>
/// <para>
/// The coordinator tree logs the operation transaction: with result=invoked for the submission of a transaction without
/// a tree, and with result=failure for an abort, or an invalid or forbidden participant. The log tree of a grain or
/// database logs resolveCommit and resolveAbort. It also logs the commit, without a user, unless the coordinator runs
/// in the same leadership.
/// </para>
/// </remarks>
internal sealed class AuditTrail(ReplicaOptions options, ReplicaState state, RecentTxnLog recent)
{
    public const string EphemeralDeletion = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

    /// <summary>The operation of the commit of a grain or database.</summary>
    public const string Commit = "transaction";

    private readonly AuditBacklog _backlog = new(options, recent, state.LastApplied);
    private readonly List<AuditEntry> _noted = [];
    private int _restores = state.Restores;
    private int _notedBefore;
    private Zxid _zxid;

    /// <summary>Call it before a transaction is applied.</summary>
    public void Begin(Txn txn, in TxnHeader header)
    {
        DropReplaced();
        (_zxid, _notedBefore) = (txn.Zxid, _noted.Count);
        if (header.Type == OpCode.CommitFinish)
        {
            NoteCommitted(txn.Payload.Span, state.TransactionRecordTable);
        }
    }

    /// <summary>Call it after the transaction is answered. Keeps the entries that this server has not logged.</summary>
    /// <param name="txn">The transaction.</param>
    /// <param name="header">Its header.</param>
    /// <param name="leads">Whether this server leads.</param>
    /// <param name="isOwn">Whether a client of this server has requested it. It may have disconnected since.</param>
    public void End(Txn txn, in TxnHeader header, bool leads, bool isOwn)
    {
        var noted = _noted.Count - _notedBefore;
        if (state.IsWitness || (noted > 0 && (leads || header.Type != OpCode.CommitFinish)))
        {
            return;
        }

        var entries = noted > 0 ? _noted.GetRange(_notedBefore, noted) : AuditBacklog.EntriesOf(txn);
        _noted.RemoveRange(_notedBefore, noted);
        foreach (var entry in entries)
        {
            // The coordinator logs a commit with its caller. Only one of this leadership is known to be alive.
            if (leads && entry.Operation == Commit && TransactionId.TryParse(entry.Transaction, out var id)
                && (id.Home != options.Tree || id.Incarnation != txn.Zxid.Epoch.Value))
            {
                _noted.Add(entry);
            }
            else
            {
                _backlog.Add(entry, header.Time, isDue: isOwn && header.Type != OpCode.CloseSession);
            }
        }
    }

    /// <inheritdoc cref="AuditBacklog.Repeat"/>
    public void Repeat(Zxid proposed)
    {
        DropReplaced();
        _backlog.Repeat(proposed);
    }

    /// <summary>Records a client's request when its transaction is applied.</summary>
    public void Note(ConnectedClient client, in PendingReply request, AppliedChangeHandler applied)
    {
        var caller = EntryOf(client.SessionId, client.Credentials);
        var done = applied.Error == ErrorCode.Ok;
        var answer = new JuteReader(applied.Body.Written);
        if (request.Type != OpCode.Multi)
        {
            var reader = new JuteReader(request.Body.Span);
            if (request.HasKeeperWrites)
            {
                done = done && ClickHouseReplies.ErrorOf(applied.Body.Written) is null;
                if (!done || ClickHouseReplies.SkipChanges(ref answer))
                {
                    Note(caller, request.Type, ref reader, default, done);
                }

                return;
            }

            try
            {
                var path = done && request.Type.IsCreate() ? answer.ReadBuffer() : default;
                Note(caller, request.Type, ref reader, path, done);
            }
            catch (JuteFormatException)
            {
                // Only the leader parses these requests, and it turns a malformed one into an error transaction.
                Add(caller, "malformedRequest", null, null, null, done: false);
            }

            return;
        }

        if (!done || MultiHeader.Read(ref answer) is { Type: OpCode.Error, Done: false })
        {
            Add(caller, "multiOperation", null, null, null, done: false);
            return;
        }

        answer = new JuteReader(applied.Body.Written);
        var parts = new JuteReader(request.Body.Span);
        while (MultiHeader.Read(ref parts) is { Done: false, Type: var type })
        {
            if (WriteRequestFormat.IsKeeperWrite(type))
            {
                if (ClickHouseReplies.SkipChanges(ref answer))
                {
                    Note(caller, type, ref parts, default, done: true);
                }
                else
                {
                    WriteRequestFormat.Skip(type, ref parts);
                }

                continue;
            }

            MultiHeader.Read(ref answer);
            var created = type.IsCreate() ? answer.ReadBuffer() : default;
            Note(caller, type, ref parts, created, done: true);
            if (type == OpCode.SetData || (type.IsCreate() && type != OpCode.Create))
            {
                Stat.Read(ref answer);
            }
        }
    }

    /// <summary>
    /// Records the changes that a distributed transaction makes in this tree. Call it just before they are applied,
    /// because that removes the operations from the prepared record.
    /// </summary>
    /// <param name="finish">The committed <see cref="OpCode.CommitFinish"/>. After an abort it has no changes.</param>
    /// <param name="records">The tree's records. The prepared record contains the caller's identities.</param>
    private void NoteCommitted(ReadOnlySpan<byte> finish, TransactionRecordTable records)
    {
        var applied = new TxnReader(finish);
        if (!applied.MoveNext(out var key)
            || records.Find(TransactionRecordCodec.DecodeKey(key.Data.ToArray())) is not { IsFinished: false } role
            || !role.Records().Any(r => r is TransactionRecord.Decided { Decision: Decision.Commit })
            || TreeResourceManager.PreparedOf(role) is not { } prepared)
        {
            return;
        }

        var operations = TreeOperations.Decode(prepared.Redo);
        var caller = AuditEntry.OfTransaction(operations.Who, role.Key.Id, role.Key.Role.Participant.Name);
        var parts = new JuteReader(operations.List.Span);
        while (MultiHeader.Read(ref parts) is { Done: false, Type: var type })
        {
            Note(caller, type, ref parts, type.IsCreate() ? NextCreated(ref applied) : default, done: true);
        }
    }

    /// <summary>Creates an entry that has only the fields of the caller.</summary>
    public static AuditEntry EntryOf(long session, Credentials caller) =>
        new(session, Users(caller), Address(caller), string.Empty, null, null, null, Succeeded: false);

    /// <summary>Records an ephemeral node that was deleted with its session.</summary>
    public void NoteEphemeral(long sessionId, ReadOnlySpan<byte> path) =>
        Add(EntryOf(sessionId, Credentials.None), EphemeralDeletion, path, null, null, done: true);

    /// <summary>Formats an ACL without its password hashes.</summary>
    public static string Text(AclList acl) =>
        string.Join(',', acl.Select(e => $"{e.Scheme}:{UserOf(e.Scheme, e.Id)}:{Letters(e.Permissions)}"));

    /// <summary>Appends the entries of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        foreach (var entry in _noted)
        {
            effects.Add(new ReplicaEffect.Audited(entry));
        }

        _noted.Clear();
        _backlog.Flush(effects);
    }

    private void DropReplaced()
    {
        if (_restores != state.Restores)
        {
            _restores = state.Restores;
            _backlog.Clear();
        }
    }

    private void Note(AuditEntry caller, OpCode type, ref JuteReader reader, ReadOnlySpan<byte> created, bool done)
    {
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.CreateIfNotExists:
                var create = CreateRequest.Read(ref reader, type);
                Add(caller, "create", created.IsEmpty ? create.Path : created, KindOf(create.Flags), null, done);
                break;
            case OpCode.Delete or OpCode.TryRemove:
                Add(caller, "delete", PathVersionRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.RemoveRecursive:
                Add(caller, "delete", PathLimitRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.SetData:
                Add(caller, "setData", SetDataRequest.Read(ref reader).Path, null, null, done);
                break;
            case OpCode.SetAcl:
                var setAcl = SetAclRequest.Read(ref reader);
                Add(caller, "setAcl", setAcl.Path, null, Text(setAcl.Acl), done);
                break;
            case OpCode.Reconfig:
                Add(caller, "reconfig", SystemPaths.Config, null, null, done);
                break;
            default:
                // Checks change nothing, so they are not recorded.
                WriteRequestFormat.Skip(type, ref reader);
                break;
        }
    }

    private void Add(
        AuditEntry caller, string operation, ReadOnlySpan<byte> path, string? kind, string? acl, bool done) =>
        _noted.Add(caller with
        {
            Operation = operation,
            Path = path.IsEmpty ? null : Encoding.UTF8.GetString(path),
            Kind = kind,
            Acl = acl,
            Succeeded = done,
            Zxid = _zxid,
        });

    /// <summary>Returns the final path of the next created node, which includes a sequence number.</summary>
    private static ReadOnlySpan<byte> NextCreated(scoped ref TxnReader applied)
    {
        while (applied.MoveNext(out var operation))
        {
            if (operation.Type.IsCreate())
            {
                return operation.Path;
            }
        }

        return default;
    }

    private static string KindOf(int flags) => (CreateMode)flags switch
    {
        CreateMode.Persistent or Placeholder.Mode or Placeholder.AncestorMode => "persistent",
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
internal sealed record AuditEntry(
    long SessionId, string User, string Address, string Operation, string? Path, string? Kind, string? Acl, bool Succeeded)
{
    /// <summary>The id of the distributed transaction that made the change, or null.</summary>
    public string? Transaction { get; init; }

    /// <summary>The participant of that transaction, or null.</summary>
    public string? Participant { get; init; }

    /// <summary>The session that the administrator has ended, as <c>TREE/ID</c>; or null.</summary>
    public string? Target { get; init; }

    /// <summary>The zxid of the change in its tree, which a repeated entry shares; zero without one.</summary>
    public Zxid Zxid { get; init; }

    /// <summary>Whether the operation has only begun.</summary>
    public bool IsInvoked { get; init; }

    /// <summary>Sets the user and the address from the record of a client, if there is one.</summary>
    public AuditEntry WithClient(SessionClient? client)
    {
        if (client is null || Operation == AuditTrail.EphemeralDeletion)
        {
            return this;
        }

        var address = client.Address ?? "255.255.255.255";
        var users = client.Identities.Select(identity => identity.Split(':', 2)[^1]).Prepend(address);
        return this with { User = string.Join(',', users), Address = address };
    }

    /// <summary>Creates an entry for an attempt to end another client's session.</summary>
    public static AuditEntry OfEndedSession(Credentials caller, string tree, long session, bool succeeded) =>
        AuditTrail.EntryOf(session: 0, caller) with
        {
            Operation = "endSession", Target = $"{tree}/0x{session:x}", Succeeded = succeeded,
        };

    /// <summary>Creates an entry for a distributed transaction. The caller sets the operation and the result.</summary>
    public static AuditEntry OfTransaction(Credentials caller, TransactionId id, string? participant) =>
        AuditTrail.EntryOf(session: 0, caller) with { Transaction = id.ToString(), Participant = participant };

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
        Append(text, "transaction", Transaction);
        Append(text, "participant", Participant);
        Append(text, "target", Target);
        Append(text, "result", IsInvoked ? "invoked" : Succeeded ? "success" : "failure");
        Append(text, "zxid", Zxid == Zxid.Zero ? null : $"0x{Zxid.Value:x}");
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
