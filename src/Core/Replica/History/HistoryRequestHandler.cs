using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.History;

/// <summary>
/// Answers requests for the history of nodes, page by page, from the server's own log. The host reads and searches the
/// log, for two clients at a time. <see cref="Visibility"/> selects the changes.
/// </summary>
internal sealed class HistoryRequestHandler(ReplicaState state, ConnectedClients connections, bool skipAcl)
{
    private const int MaxConcurrentReads = 2;
    private const int MaxChanges = 10_000;

    private readonly Dictionary<long, ConnectedClient> _reading = [];
    private readonly Queue<(ConnectedClient Client, HistoryQuery Query)> _waiting = new();
    private readonly List<Effect> _effects = [];
    private long _last;

    /// <summary>Answers a request unless it must wait for the log.</summary>
    /// <returns>Whether it is answered.</returns>
    public bool TryAnswer(ConnectedClient client, in PendingReply pending)
    {
        if (client.PendingHistoryRead is { Page: null })
        {
            return false;
        }

        try
        {
            var reader = new JuteReader(pending.Body.Span);
            var request = HistoryRequest.Read(ref reader);
            if (client.PendingHistoryRead is { Page: { } page })
            {
                Answer(client, pending.Xid, page);
            }
            else
            {
                if (!new Visibility(client.Credentials, skipAcl).IsRefused(state.Tree, request.Path))
                {
                    RequestHistory(client, request);
                    return false;
                }

                connections.Send(client, new ReplyHeader(pending.Xid, state.LastApplied.Value, ErrorCode.NoAuth));
            }
        }
        catch (JuteFormatException)
        {
            connections.Send(client, new ReplyHeader(pending.Xid, state.LastApplied.Value, ErrorCode.MarshallingError));
        }

        client.PendingHistoryRead = null;
        return true;
    }

    /// <summary>The host has searched the log.</summary>
    /// <returns>The client that waits for this search; null when it has disconnected.</returns>
    public ConnectedClient? OnHistoryRead(HistoryPageBuilder page)
    {
        var known = _reading.Remove(page.RequestId, out var client);
        Invariant.That(known, $"history {page.RequestId} was not requested");
        ReadNext();
        if (client!.Phase == ClientPhase.Closed)
        {
            return null;
        }

        client.PendingHistoryRead!.Page = page;
        return client;
    }

    /// <summary>Appends the effects of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_effects);
        _effects.Clear();
    }

    private void RequestHistory(ConnectedClient client, in HistoryRequest request)
    {
        var upTo = request.UpTo > 0 && request.UpTo < state.LastApplied.Value ? new Zxid(request.UpTo) : state.LastApplied;
        client.PendingHistoryRead = new PendingHistoryRead();
        _waiting.Enqueue((client, new HistoryQuery(--_last, request.Path.ToArray(), request.IsRecursive, new Zxid(Math.Max(0, request.After)), upTo, Math.Clamp(request.Most, 1, MaxChanges))));
        ReadNext();
    }

    private void ReadNext()
    {
        while (_reading.Count < MaxConcurrentReads && _waiting.TryDequeue(out var next))
        {
            if (next.Client.Phase != ClientPhase.Closed)
            {
                _reading.Add(next.Query.RequestId, next.Client);
                _effects.Add(new ReplicaEffect.ReadHistory(next.Query));
            }
        }
    }

    private void Answer(ConnectedClient client, int xid, HistoryPageBuilder page)
    {
        var visibility = new Visibility(client.Credentials, skipAcl);
        var past = new PastVisibility(state, visibility);
        var (since, visible) = past.Filter(page);
        var output = connections.BeginFrame(client, out var start);
        var writer = new JuteWriter(output);
        new ReplyHeader(xid, state.LastApplied.Value, ErrorCode.Ok).Write(writer);
        writer.WriteLong(since.Value);
        writer.WriteLong(page.Position.Value);
        writer.WriteLong(state.LastApplied.Value);
        writer.WriteInt(visible.Count);
        foreach (var change in visible)
        {
            Write(writer, change);
        }

        writer.WriteBool(visibility.SeesAll);
        foreach (var change in visible)
        {
            writer.WriteInt(change.ParentSequence);
            writer.WriteBool(change.DataIsNull);
        }

        writer.WriteLong(past.LastWithheld.Value);
        writer.WriteLong(past.LastGap.Value);
        writer.WriteBool(!past.IsExhausted);
        foreach (var change in visible)
        {
            writer.WriteBool(past.MayHaveGaps(change.Path, page.Top.Length));
        }

        foreach (var change in visible)
        {
            writer.WriteBool(change.CreatesPlaceholder);
        }

        ConnectedClients.EndFrame(output, start);
    }

    private static void Write(JuteWriter writer, LoggedChange change)
    {
        writer.WriteLong(change.Zxid.Value);
        writer.WriteLong(change.Time);
        writer.WriteLong(change.SessionId);
        writer.WriteInt((int)change.Type);
        writer.WriteBuffer(change.Path.Span);
        writer.WriteBuffer(change.Data.Span);
        writer.WriteInt(change.Version);
        if (change.Acl is null)
        {
            writer.WriteInt(0);
        }
        else
        {
            AclJuteConverter.Write(writer, change.Acl);
        }

        writer.WriteInt((int)change.Kind);
        writer.WriteLong(change.TimeToLive);
    }
}

/// <summary>A client's pending request for history. It has no page until the host has searched the log.</summary>
internal sealed class PendingHistoryRead
{
    public HistoryPageBuilder? Page { get; set; }
}
