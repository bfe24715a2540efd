using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Opens sessions: creates a new one by a transaction, or attaches an existing one by its password and with the leader's consent.</summary>
/// <remarks>
/// <para>
/// The server holds a connect request for up to 100 ms to reach the client's last zxid, or 1 s to find a leader. Then
/// the connection closes, and the client tries the next server. A client whose session has ended receives session 0,
/// timeout 0 and a zero password.
/// </para>
/// <para>
/// A session's nodes can outlast the decision to end it if it is revoked or large, or if a transaction has locked one
/// of them. An expiry is reported despite them only if the password is wrong, if a promotion or restore has lost what a
/// .NET client relies on, or if a server that is cut off does not know the session.
/// </para>
/// <para>
/// The state knows where its last 32 epochs have ended. A client's zxid after such an end was lost. If the lost history
/// had elections, the new one uses the same epochs again, so a zxid that it has reached by then proves nothing.
/// </para>
/// </remarks>
internal sealed class SessionOpener(
    ReplicaOptions options, ReplicaState state, ConnectedClients connections, SessionIdGenerator ids,
    RollbackEvidence evidence)
{
    /// <summary>The elections that a rollback is assumed to undo at most. A drill skips more epochs.</summary>
    private const int LostElections = 100;

    private readonly SessionPasswordPolicy _passwords = new(options, state);
    private readonly Epoch _loaded = state.LastApplied.Epoch;

    /// <summary>Whether read-only clients may read what a standby server has copied.</summary>
    private bool OffersCopy => state.LastApplied > Zxid.Zero && state.Tree.IsExact;

    /// <summary>The clients that a standby server refuses although they accept read-only sessions.</summary>
    public ClickHouseFilter ClickHouse { get; } = new();

    /// <summary>Handles a client's ConnectRequest.</summary>
    /// <param name="client">The client.</param>
    /// <param name="frame">The request.</param>
    /// <param name="leader">The leader; null while the ensemble has none. Without a leader the client gets a read-only session if it accepts one and the server offers such sessions. Otherwise the client waits.</param>
    /// <param name="now">The time.</param>
    /// <param name="isStandby">Whether the replica follows another ensemble.</param>
    /// <param name="offersReads">Whether a standby offers read-only sessions even if <see cref="OffersCopy"/> is false.</param>
    /// <returns>Whether the session is open now.</returns>
    public bool Begin(ConnectedClient client, ReadOnlyMemory<byte> frame, LeaderLink? leader, Now now, bool isStandby = false, bool offersReads = false)
    {
        ConnectRequest request;
        try
        {
            var reader = new JuteReader(frame.Span);
            request = ConnectRequest.Read(ref reader);
        }
        catch (JuteFormatException e)
        {
            connections.Close(client, "malformed ConnectRequest: " + e.Message);
            return false;
        }

        client.RequestedReadOnly = request.ReadOnly;
        client.ConnectRequest = frame;
        if (isStandby && !(request.ReadOnly == true && request.SessionId == 0 && (request.Password.SequenceEqual(StandbySession.Password) || ((OffersCopy || offersReads) && ClickHouse.Admit(client)))))
        {
            // The client gets no answer, so it keeps its session and tries another server.
            connections.Close(
                client,
                "this server follows another ensemble, and serves no clients yet; try another server",
                CloseCause.Unavailable);
            return false;
        }

        if (leader is null && !((options.ReadOnlyMode || isStandby) && request.ReadOnly == true))
        {
            connections.AwaitLeader(client, now.Monotonic);
            return false;
        }

        if (request.LastZxidSeen > state.LastApplied.Value)
        {
            // A client that has just left another server may arrive before the changes that it has seen there.
            connections.AwaitChanges(client, request.LastZxidSeen, now.Monotonic);
            if (request.SessionId != 0 && _passwords.Accepts(request.SessionId, request.Password))
            {
                leader?.Confirm(client);
            }

            return false;
        }

        client.Phase = ClientPhase.Establishing;
        if (request.SessionId == 0)
        {
            return BeginNew(client, Clamp(request.Timeout), leader);
        }

        if (!_passwords.Accepts(request.SessionId, request.Password))
        {
            Refuse(client, "the session's password is wrong");
            return false;
        }

        if (state.IsCutOff(new Zxid(request.LastZxidSeen)) || evidence.HasEnded(request.SessionId))
        {
            NoteLoss(client, request.SessionId, new Zxid(request.LastZxidSeen), state.LastApplied.Epoch);
            ExpireAfterLoss(client, request.SessionId);
            return false;
        }

        client.SessionId = request.SessionId;
        client.Timeout = Clamp(request.Timeout);
        if (leader is not null)
        {
            // The leader only checks which server has the session. After the attach it would accept late requests of
            // an abandoned connection again, although the client may have written elsewhere since.
            if (!LacksNumbering(client))
            {
                CloseEarlierConnection(client);
            }

            leader.Attach(client.Id, client.SessionId);
            return client.Phase == ClientPhase.Open;
        }

        if (!state.Sessions.TryGetTimeout(client.SessionId, out var timeout))
        {
            Refuse(client, "the session has expired", CloseCause.Unavailable);
            return false;
        }

        OpenReadOnly(client, timeout);
        return true;
    }

    /// <summary>
    /// Called for a client that waits for changes, when this server has applied everything that was committed before
    /// that client connected. If the client has seen more, no server of this history has it.
    /// </summary>
    /// <param name="client">The client. It has shown the password of its session.</param>
    /// <param name="epoch">The epoch of the leader.</param>
    public void OnCaughtUp(ConnectedClient client, Epoch epoch)
    {
        // In a pair, later epochs may be those of the other ensemble, where the session continues.
        var seen = new Zxid(client.LastZxidSeen);
        if (seen <= state.LastApplied || (state.Standby is not null && seen.Epoch > epoch))
        {
            return;
        }

        // Without its session, these servers may belong to another history. The client must then try other servers.
        var reader = new JuteReader(client.ConnectRequest.Span);
        var session = ConnectRequest.Read(ref reader).SessionId;
        NoteLoss(client, session, seen, epoch);
        if (seen.Epoch < epoch || state.Sessions.Contains(session) || evidence.HasEnded(session))
        {
            evidence.End(session);
            ExpireAfterLoss(client, session);
        }
    }

    /// <summary>Handles the leader's answer to <see cref="LeaderLink.Attach"/>.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">Its timeout in ms; 0 when the session has expired.</param>
    /// <param name="leader">The leader.</param>
    /// <returns>The client when its session is open now; else null.</returns>
    public ConnectedClient? OnAttached(ConnectionId connection, long sessionId, int timeout, LeaderLink leader)
    {
        if (connections.Find(connection) is not { Phase: ClientPhase.Establishing } client || client.SessionId != sessionId)
        {
            return null;
        }

        if (timeout == 0)
        {
            // This server may lack the session's last nodes, or their deletion. The leader refuses a sync without a
            // session as expired, and that outcome takes effect here when all earlier proposals are applied.
            leader.Submit(client, new WriteRequest(0, 0, OpCode.Sync, client.Credentials, default));
            return null;
        }

        if (LacksNumbering(client))
        {
            // The session numbers its writes, but this client does not. Its request numbers would collide with the session's write numbers, and the client
            // would get the cached replies to other writes.
            connections.Close(client, "the session belongs to a client that numbers its writes");
            return null;
        }

        if (client.Timeout != timeout || !leader.IsAlone)
        {
            // The renewal shows all servers that the session's other connections are abandoned (see ConnectionHold).
            // The log must have the new timeout before the client relies on it: the next leader uses the timeout in the log.
            SubmitTimeout(client, leader, WriteRequest.Renewal);
            return null;
        }

        client.Timeout = timeout;
        Open(client);
        return client;
    }

    /// <summary>
    /// Whether a client may learn that its session has expired. It then opens a new one, in which the lock recipes of
    /// kazoo and Curator would take a remaining node for their own. Until then it is disconnected without an answer.
    /// </summary>
    public bool MayReportExpiry(long session) => state.Tree.EphemeralsOf(session).Count == 0;

    /// <summary>Disconnects a client whose session the leader has refused to create or to attach.</summary>
    public void OnRefused(ConnectedClient client, ErrorCode error)
    {
        // After a loss of history, the .NET client must stop at once. It never uses the nodes of an earlier session.
        if (error == ErrorCode.SessionExpired
            && (MayReportExpiry(client.SessionId) || ProgramTransactions.MayBeRolledBack(state, client.SessionId)))
        {
            Refuse(client, "the session has expired", CloseCause.Unavailable);
        }
        else if (error == ErrorCode.SessionExpired)
        {
            connections.Close(client, "the session is ending, and still has nodes", CloseCause.Unavailable);
        }
        else
        {
            connections.Close(client, $"the leader refused the session: {error}");
        }
    }

    /// <summary>
    /// Opens the session and sends the ConnectResponse. Call it when the session's timeout is in the log, or when no leader can change the timeout.
    /// </summary>
    public void Open(ConnectedClient client)
    {
        CloseEarlierConnection(client);
        client.Phase = ClientPhase.Open;
        client.ConnectRequest = default;
        connections.Bind(client);
        connections.Identify(client, state.LastApplied);
        Span<byte> password = stackalloc byte[SessionPassword.Length];
        _passwords.Derive(client.SessionId, password);
        Respond(client, client.Timeout, client.SessionId, password);
    }

    /// <summary>
    /// A read-only client may have seen proposals that were never committed, so it proves nothing. Nor does an unknown
    /// session: its password is also valid if a drill or a deleted tree has opened it. But these have other epochs.
    /// </summary>
    private void NoteLoss(ConnectedClient client, long session, Zxid seen, Epoch present)
    {
        var isOfOwnEpoch = seen.Epoch < present
            && (seen.Epoch == state.LastApplied.Epoch || state.EpochEnds.Any(end => end.Last.Epoch == seen.Epoch));
        var followsFiles = _loaded != Epoch.None && seen.Epoch.Value - _loaded.Value is >= 0 and <= LostElections;
        if (client.RequestedReadOnly != true && (isOfOwnEpoch || followsFiles || state.Sessions.Contains(session)))
        {
            evidence.NoteClient(session, seen);
        }
    }

    /// <summary>Refuses a session whose client may believe that it holds a lock which does not exist here.</summary>
    private void ExpireAfterLoss(ConnectedClient client, long session)
    {
        const string Reason = "the client has seen changes that this ensemble has lost: its session has expired";
        if (client.ReplyCacheSize > 0 || MayReportExpiry(session))
        {
            Refuse(client, Reason);
        }
        else
        {
            connections.Close(client, Reason, CloseCause.Unavailable);
        }
    }

    private bool LacksNumbering(ConnectedClient client) =>
        client.ReplyCacheSize == 0 && state.ReplyCache.Contains(client.SessionId);

    private void CloseEarlierConnection(ConnectedClient client)
    {
        if (connections.FindSession(client.SessionId) is { } old)
        {
            connections.Close(old, "its client has connected again", CloseCause.Routine);
        }
    }

    private bool BeginNew(ConnectedClient client, int timeout, LeaderLink? leader)
    {
        client.SessionId = ids.Next(state.Sessions, state.Standby?.IsSecond);
        client.Timeout = timeout;
        if (leader is null)
        {
            OpenReadOnly(client, timeout);
            return true;
        }

        SubmitTimeout(client, leader, 0, client.ReplyCacheSize);
        return false;
    }

    private static void SubmitTimeout(ConnectedClient client, LeaderLink leader, int cxid, int replyCacheSize = 0)
    {
        var body = new byte[replyCacheSize > 0 ? 2 * sizeof(int) : sizeof(int)];
        BinaryPrimitives.WriteInt32BigEndian(body, client.Timeout);
        if (replyCacheSize > 0)
        {
            BinaryPrimitives.WriteInt32BigEndian(body.AsSpan(sizeof(int)), replyCacheSize);
        }

        leader.Submit(client, new WriteRequest(client.SessionId, cxid, OpCode.CreateSession, client.Credentials, body));
    }

    private void OpenReadOnly(ConnectedClient client, int timeout)
    {
        client.IsReadOnly = true;
        client.Timeout = timeout;
        Open(client);
    }

    private void Refuse(ConnectedClient client, string reason, CloseCause cause = CloseCause.Refused)
    {
        Span<byte> nothing = stackalloc byte[SessionPassword.Length];
        nothing.Clear();
        Respond(client, 0, 0, nothing);
        connections.Close(client, reason, cause);
    }

    private void Respond(ConnectedClient client, int timeout, long sessionId, ReadOnlySpan<byte> password)
    {
        var output = connections.BeginFrame(client, out var start);
        bool? readOnly = client.RequestedReadOnly is null ? null : client.IsReadOnly;
        new ConnectResponse(state.ReplyCache.CapacityOf(sessionId), timeout, sessionId, password, readOnly).Write(new JuteWriter(output));
        ConnectedClients.EndFrame(output, start);
    }

    private int Clamp(int timeout) => Math.Clamp(
        timeout, options.MinSessionTimeout ?? options.TickTime * 2, options.MaxSessionTimeout ?? options.TickTime * 20);
}

/// <summary>
/// Keeps ClickHouse off a server that follows another ensemble. ClickHouse always accepts a read-only session, and would keep that session although it
/// cannot write. Its ConnectRequest looks like that of any read-only client, so the filter recognizes ClickHouse by its first read. That connection is
/// closed, and further connections from the same address are refused at once, which makes ClickHouse try the next server.
/// </summary>
internal sealed class ClickHouseFilter
{
    /// <summary>The maximum number of remembered addresses. Beyond it the set is cleared, and the clients must be recognized again.</summary>
    private const int MaxAddresses = 10_000;

    private readonly HashSet<string> _addresses = [];

    /// <summary>Whether a client may get a read-only session. If it may be ClickHouse, <see cref="Recognizes"/> checks its reads from now on.</summary>
    public bool Admit(ConnectedClient client)
    {
        client.MayBeClickHouse = !client.IsNative && client.ReplyCacheSize == 0;
        return !client.MayBeClickHouse || !_addresses.Contains(AddressOf(client));
    }

    /// <summary>Whether a read shows that an admitted client is ClickHouse.</summary>
    /// <exception cref="JuteFormatException">The request is malformed.</exception>
    public bool Recognizes(ConnectedClient client, OpCode type, JuteReader reader)
    {
        if (type != OpCode.GetData || !ClickHouseFeatures.IsPath(PathWatchRequest.Read(ref reader).Path))
        {
            return false;
        }

        if (_addresses.Count == MaxAddresses)
        {
            _addresses.Clear();
        }

        _addresses.Add(AddressOf(client));
        return true;
    }

    private static string AddressOf(ConnectedClient client) => client.Credentials.Identities is [{ Scheme: AuthSchemes.Ip } first, ..] ? first.Id : string.Empty;
}

/// <summary>The read-only sessions with which an administrator's tool reads a server that follows another ensemble.</summary>
internal static class StandbySession
{
    /// <summary>What the tool sends instead of a password. It is no secret: ACLs apply as to any client.</summary>
    public static ReadOnlySpan<byte> Password => "compare the copy"u8;
}
