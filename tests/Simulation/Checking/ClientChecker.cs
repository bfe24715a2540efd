using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tree;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks what clients observe. An acknowledged write is in the committed sequence with the model's result. A read returns exactly the state at the
/// zxid in its reply. The zxids of a session never decrease. After a sync the server has everything that was committed before it. A watch reports the first change after it
/// was set, once, and before any reply that includes that change. A linearizable read includes everything that was committed on any server before it was sent.
/// </summary>
internal sealed class ClientChecker(BroadcastChecker broadcast, TreeModel model, RequestRegistry registry, CommitOrderChecker judge) : IClientListener
{
    private readonly Dictionary<ConnectionId, Epoch> _epochs = [];
    private readonly HashSet<long> _askedToClose = [];
    private readonly Dictionary<long, SimClient> _owners = [];

    /// <summary>The number of successful writes.</summary>
    public int AcknowledgedWrites { get; private set; }

    /// <summary>The number of completed writes that were sent more than once.</summary>
    public int RepeatsAnswered { get; private set; }

    /// <summary>The number of completed reads.</summary>
    public int Reads { get; private set; }

    /// <summary>The number of linearizable reads among them.</summary>
    public int LinearizableReads { get; private set; }

    /// <summary>The number of watch events.</summary>
    public int Events { get; private set; }

    /// <summary>The number of requests that failed because of their session.</summary>
    public int SessionErrors { get; private set; }

    /// <inheritdoc/>
    public void Attached(SimClient client, long session, bool isNew, int timeout)
    {
        _owners[session] = client;
        if (!model.Sessions.TryGetValue(session, out var known))
        {
            throw new PropertyViolatedException("sessions are committed", $"{client.Name} received session {session:x}, which is not committed");
        }

        if (known.Timeout != timeout && (client.TimeoutsAsked.Count == 1 || !client.TimeoutsAsked.Contains(known.Timeout)))
        {
            throw new PropertyViolatedException("sessions are committed", $"{client.Name} received a timeout of {timeout} ms for session {session:x}, the log has {known.Timeout}");
        }

        if (!isNew && client.Session != session)
        {
            throw new PropertyViolatedException("session order", $"{client.Name} requested session {client.Session:x} and received {session:x}");
        }
    }

    /// <inheritdoc/>
    public void Expired(SimClient client)
    {
        // A client may learn of the expiry before a transaction has closed the session, as in ZooKeeper. The cases are:
        // - The leader has decided to close the session. If that leader fails, the next one makes the same decision later.
        // - A leader with too many outstanding requests has made this decision, but cannot propose it yet.
        // - A leader that is unaware of its replacement does not know the sessions that its successor has opened (seed 1710).
        var opened = model.Sessions.GetValueOrDefault(client.Session)?.Opened.Epoch ?? Epoch.None;
        var decided = _epochs[client.Connection!.Value] < opened || judge.IsClosing(client.Session)
            || _askedToClose.Contains(client.Session)
            || client.Silence >= judge.Shortest(client.TimeoutsAsked.Append(client.Timeout).Min());
        if (client.Session != 0 && model.Sessions[client.Session].Closed is null && !decided)
        {
            throw new PropertyViolatedException("sessions expire only after their timeout", $"{client.Name} received the expiry of session {client.Session:x}, which no transaction contains");
        }

        if (client.Session != 0 && _epochs[client.Connection.Value] >= opened
            && model.OwnedBy(client.Session) is [var node, ..])
        {
            throw new PropertyViolatedException(
                "an expired session has no nodes",
                $"{client.Name} received the expiry of session {client.Session:x}, which still owns {node}");
        }
    }

    /// <inheritdoc/>
    public void Invoked(SimClient client, ClientRequest request)
    {
        request.CommittedBefore = broadcast.LastCommitted;
        if (request.Type == OpCode.CloseSession)
        {
            _askedToClose.Add(request.Session);
        }

        registry.Add(request);
    }

    /// <summary>Checks that the client of a session which expires now no longer trusts its locks.</summary>
    public void SessionExpired(long session)
    {
        if (_owners.GetValueOrDefault(session) is { Connected: true } client && client.Session == session
            && !_askedToClose.Contains(session) && client.Silence < (client.TimeoutsAsked.Min() * 2L / 3) - 100)
        {
            throw new PropertyViolatedException(
                "no client trusts a lock that was given away",
                $"session {session:x} expires, but {client.Name} has received a frame {client.Silence} ms ago");
        }
    }

    /// <summary>Records the epoch in which a server sends data to a client.</summary>
    public void Answers(ConnectionId connection, Epoch epoch) => _epochs[connection] = epoch;

    /// <inheritdoc/>
    public void Replied(SimClient client, Zxid zxid, ErrorCode error, ClientRequest? request)
    {
        // The reply to a resent request has its original zxid, even if the client has seen later zxids since.
        if (zxid < client.LastSeen && request is not { SentAgain: true })
        {
            throw new PropertyViolatedException("session order", $"{client.Name} saw {client.LastSeen} and then {zxid} in the answer to {request?.ToString() ?? "a ping"}");
        }

        if (!broadcast.WasCommitted(zxid) && zxid.Counter != 0)
        {
            throw new PropertyViolatedException("only committed state is shown", $"{client.Name} saw {zxid}, which is not committed, in the answer to {request?.ToString() ?? "a ping"}");
        }

        CheckNoMissedEvent(client, zxid);
        if (request is null)
        {
            return;
        }

        if (error is ErrorCode.SessionExpired or ErrorCode.SessionMoved or ErrorCode.Closing or ErrorCode.ConnectionLoss or ErrorCode.Throttled)
        {
            SessionErrors++;
            if (request is { IsWrite: true, SentAgain: false } && judge.ResultOf(request) is { Error: ErrorCode.Ok } done)
            {
                throw new PropertyViolatedException("answers match the executed operations", $"{client.Name} received {error} for {request}, which was executed at {done.Zxid}");
            }
        }
        else if (request.IsWrite)
        {
            CheckWrite(client, zxid, error, request);
        }
        else if (request.Type == OpCode.Sync)
        {
            CheckSync(client, zxid, request);
        }
        else
        {
            CheckRead(client, zxid, error, request);
        }
    }

    /// <inheritdoc/>
    public void WatchesSet(SimClient client, Zxid zxid)
    {
        // The protocol cannot report a node that was created and deleted between two connections: the watch then simply remains.
        foreach (var (path, watch) in client.Watches.Data.ToArray())
        {
            if (watch is { OnAbsent: true, Rearmed: true } && model.FindAt(path, zxid) is null)
            {
                client.Watches.Data[path] = watch with { Since = zxid };
            }
        }
    }

    /// <inheritdoc/>
    public void Notified(SimClient client, WatchEventType type, string path)
    {
        Events++;
        var ofChildren = type == WatchEventType.NodeChildrenChanged;
        var reported = false;
        if (!ofChildren && client.Watches.Data.Remove(path, out var data))
        {
            reported = true;
            CheckEvent(client, type, path, data, model.FirstDataChange(path, data.Since));
        }

        if ((ofChildren || type == WatchEventType.NodeDeleted) && client.Watches.Children.Remove(path, out var children))
        {
            reported = true;
            CheckEvent(client, type, path, children, model.FirstChildChange(path, children.Since));
        }

        if (!reported)
        {
            throw new PropertyViolatedException("a watch fires at most once", $"{client.Name} received {type} of {path} without having a watch for it");
        }
    }

    private static void CheckEvent(SimClient client, WatchEventType type, string path, WatchEntry watch, NodeChange? change)
    {
        if (change is null)
        {
            throw new PropertyViolatedException("watches report real changes", $"{client.Name} received {type} of {path}, but nothing changed since {watch.Since}");
        }

        if (!watch.Rearmed && change.Value.Type != type)
        {
            throw new PropertyViolatedException("watches report real changes", $"{client.Name} received {type} of {path}; the first change since {watch.Since} was {change.Value.Type} at {change.Value.Zxid}");
        }
    }

    private void CheckNoMissedEvent(SimClient client, Zxid zxid)
    {
        foreach (var (path, watch) in client.Watches.Data)
        {
            RequireReported(client, zxid, path, watch, model.FirstDataChange(path, watch.Since));
        }

        foreach (var (path, watch) in client.Watches.Children)
        {
            RequireReported(client, zxid, path, watch, model.FirstChildChange(path, watch.Since));
        }
    }

    private static void RequireReported(SimClient client, Zxid zxid, string path, WatchEntry watch, NodeChange? change)
    {
        if (change is { } missed && missed.Zxid <= zxid)
        {
            throw new PropertyViolatedException("a watch event precedes replies that show its change", $"{client.Name} received a reply at {zxid} and no event: {path} has {missed.Type} at {missed.Zxid}, its watch was set at {watch.Since}");
        }
    }

    private void CheckWrite(SimClient client, Zxid zxid, ErrorCode error, ClientRequest request)
    {
        if (judge.ResultOf(request) is not { } expected)
        {
            throw new PropertyViolatedException("no acknowledged write is lost", $"{client.Name} got {error} at {zxid} for {request}, which is not in the committed sequence");
        }

        if (expected.Zxid != zxid)
        {
            throw new PropertyViolatedException("answers match the executed operations", $"{client.Name} got {zxid} for {request}, which was committed at {expected.Zxid}");
        }

        RepeatsAnswered += request.SentAgain ? 1 : 0;
        AcknowledgedWrites += request.Outcome == Outcome.Ok ? 1 : 0;
        if (request.Type == OpCode.Multi)
        {
            var same = error == ErrorCode.Ok && request.PartResults.Count == expected.Parts.Count
                && request.PartResults.Zip(expected.Parts).All(p => Same(p.First, p.Second));
            Require(same, client, request, string.Join(", ", request.PartResults), string.Join(", ", expected.Parts));
        }
        else if (expected.Error != ErrorCode.Ok)
        {
            Require(error == expected.Error, client, request, error, expected.Error);
        }
        else
        {
            Require(error == ErrorCode.Ok && Same(request.Result, expected.Parts[0]), client, request, request.Result, expected.Parts[0]);
        }
    }

    // A leader that is unaware of its replacement cannot know what its successor has committed. So the check is skipped for connections of an earlier epoch.
    // ZooKeeper has the same limitation.
    private void CheckSync(SimClient client, Zxid zxid, ClientRequest request)
    {
        if (zxid < request.CommittedBefore && _epochs[client.Connection!.Value] >= request.CommittedBefore.Epoch)
        {
            throw new PropertyViolatedException("sync catches up", $"{client.Name} got {zxid} for {request}, before which {request.CommittedBefore} was committed");
        }
    }

    private void CheckRead(SimClient client, Zxid zxid, ErrorCode error, ClientRequest request)
    {
        Reads++;
        if (client.KeptResults == 0)
        {
            judge.Answered(request);
        }

        if (request.Linearizable)
        {
            LinearizableReads++;
            if (zxid < request.CommittedBefore)
            {
                throw new PropertyViolatedException("linearizable reads", $"{client.Name} got {zxid} for {request}, before which {request.CommittedBefore} was committed");
            }
        }

        var node = model.FindAt(request.Path, zxid);
        if (node is null)
        {
            Require(error == ErrorCode.NoNode, client, request, error, ErrorCode.NoNode);
            if (request.Watch && request.Type == OpCode.Exists)
            {
                client.Watches.Add(children: false, request.Path, zxid, onAbsent: true);
            }

            return;
        }

        if (request.Type != OpCode.Exists && !node.Acl.Allows(client.Number, Permissions.Read))
        {
            Require(error == ErrorCode.NoAuth, client, request, error, ErrorCode.NoAuth);
            return;
        }

        Require(error == ErrorCode.Ok, client, request, error, ErrorCode.Ok);
        var isRoot = request.Path == "/";
        Require(isRoot || request.Result.Stat is null || request.Result.Stat == node.Stat, client, request, request.Result.Stat, node.Stat);
        var ofChildren = request.Type is OpCode.GetChildren or OpCode.GetChildren2;
        if (ofChildren)
        {
            if (!request.Children.SequenceEqual(node.Children, StringComparer.Ordinal))
            {
                Require(false, client, request, string.Join(", ", request.Children), string.Join(", ", node.Children));
            }
        }
        else if (request.Type == OpCode.GetData)
        {
            Require(request.ReadValue == node.Value, client, request, request.ReadValue, node.Value);
        }

        if (request.Watch)
        {
            client.Watches.Add(ofChildren, request.Path, zxid, onAbsent: false);
        }
    }

    private static bool Same(PartResult seen, PartResult expected) =>
        seen.Type == expected.Type && seen.Error == expected.Error && seen.Path == expected.Path && (seen.Stat is null) == (expected.Stat is null)
        && (seen.Stat is null || seen.Stat == expected.Stat);

    private static void Require(bool condition, SimClient client, ClientRequest request, object? seen, object? expected)
    {
        if (!condition)
        {
            throw new PropertyViolatedException("answers match the executed operations", $"{client.Name} sent {request} and received at {request.ReplyZxid}: {seen}; expected: {expected}");
        }
    }
}
