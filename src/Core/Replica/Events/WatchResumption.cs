using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Watches;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Events;

/// <summary>
/// Resumes a client's persistent watches from the last event that the client has seen on any server. Each reply contains a limited number of the missed
/// events. The watches are registered in the step that sends the last missed event, so no event is lost or sent twice. The events come from the
/// transactions in memory, or from the log on disk, which is read asynchronously for a few clients at a time.
/// </summary>
internal sealed class WatchResumption(ReplicaState state, RecentTxnLog recentLog, ConnectedClients connections, bool skipAcl)
{
    private const int MaxConcurrentReads = 8;
    private const int MaxLogBytes = 1024 * 1024;
    private const int MaxTxns = 10_000;
    private const int MaxEventBytes = 256 * 1024;

    private readonly Dictionary<long, ConnectedClient> _reading = [];
    private readonly Queue<ConnectedClient> _waiting = new();
    private readonly List<Effect> _effects = [];
    private long _lastRead;

    // After a large subtree is deleted, all its watchers ask for the events at the same time, page by page. So the result of the log read is cached in
    // _kept. It is released when _keptFor, the last client that needed another page, has finished or disconnected.
    private PendingLogRead? _kept;
    private ConnectedClient? _keptFor;

    /// <summary>Whether the log was read for this class, not for ZAB.</summary>
    public static bool IsOwnRead(ZabInput.LogRead read) => read.RequestId < 0;

    /// <summary>Answers a request unless it must wait for the log.</summary>
    /// <returns>Whether it is answered.</returns>
    public bool TryAnswer(ConnectedClient client, in PendingReply pending)
    {
        if (client.PendingLogRead is { IsDone: false })
        {
            return false;
        }

        try
        {
            var reader = new JuteReader(pending.Body.Span);
            var request = ResumeWatchesRequest.Read(ref reader);
            var reading = NeedsLog(client, request);
            if (reading is not null && _kept?.ContinuesAfter(reading.After) == true)
            {
                client.PendingLogRead = _kept;
            }
            else if (reading is not null)
            {
                client.PendingLogRead = reading;
                _waiting.Enqueue(client);
                ReadNext();
                return false;
            }

            var mayHide = reader.Remaining > 0 ? MayHideChanges(client, ref reader) : (bool?)null;
            client.SendsEventPositions = true;
            Answer(client, pending.Xid, request, mayHide);
        }
        catch (JuteFormatException)
        {
            connections.Send(client, new ReplyHeader(pending.Xid, state.LastApplied.Value, ErrorCode.MarshallingError));
        }

        client.PendingLogRead = null;
        return true;
    }

    /// <summary>The log has been read.</summary>
    /// <returns>The client that waits for this read; null when it has disconnected.</returns>
    public ConnectedClient? OnLogRead(ZabInput.LogRead read)
    {
        var known = _reading.Remove(read.RequestId, out var client);
        Invariant.That(known, $"read {read.RequestId} of the log was not requested");
        ReadNext();
        client!.PendingLogRead?.Complete(read.Txns);
        return client.Phase == ClientPhase.Closed ? null : client;
    }

    /// <summary>Appends the effects of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_effects);
        _effects.Clear();
        if (_keptFor is { Phase: ClientPhase.Closed })
        {
            (_kept, _keptFor) = (null, null);
        }
    }

    private void ReadNext()
    {
        while (_reading.Count < MaxConcurrentReads && _waiting.TryDequeue(out var client))
        {
            if (client is { Phase: not ClientPhase.Closed, PendingLogRead: { } reading })
            {
                _reading.Add(--_lastRead, client);
                _effects.Add(new ZabEffect.ReadLog(_lastRead, reading.After, reading.UpTo, MaxLogBytes));
            }
        }
    }

    private PendingLogRead? NeedsLog(ConnectedClient client, in ResumeWatchesRequest request)
    {
        if (client.PendingLogRead is not null || IsUpToDate(request) || IsUnknown(client, request))
        {
            return null;
        }

        var (behind, before) = (PositionOf(request).LastCompleteZxid, recentLog.Before);
        return behind < before ? new PendingLogRead(behind, before) : null;
    }

    private bool IsUpToDate(in ResumeWatchesRequest request) => request.Zxid < 0 || (PositionOf(request).LastCompleteZxid >= state.LastApplied && !IsCutOff(request));

    /// <summary>Whether the client has seen changes that were lost when a standby was promoted.</summary>
    private bool IsCutOff(in ResumeWatchesRequest request) => state.IsCutOff(new Zxid(request.Zxid))
        || (request.LatestZxid is > 0 and var latest && state.IsCutOff(new Zxid(latest)));

    /// <summary>Whether the request's position is not in this history, or its ACLs are no longer known. In the second case the client might get events that it must not see.</summary>
    private bool IsUnknown(ConnectedClient client, in ResumeWatchesRequest request) => IsCutOff(request)
        || (VisibilityOf(client) is { SeesAll: false } visibility
            && PositionOf(request).LastCompleteZxid < visibility.KnownSince(state));

    private Visibility VisibilityOf(ConnectedClient client) => new(client.Credentials, skipAcl);

    /// <summary>
    /// Reads the optional end of a request: a subtree and a zxid. Returns whether ACLs may hide later changes of that
    /// subtree from the client. Its history shows the same, but only by reading the log.
    /// </summary>
    private bool MayHideChanges(ConnectedClient client, ref JuteReader reader)
    {
        var top = reader.ReadBuffer();
        var (after, caller) = (new Zxid(reader.ReadLong()), VisibilityOf(client));
        return !caller.SeesAll && (after < caller.KnownSince(state) || caller.IsRefused(state.Tree, top)
            || state.AclHistory.MayHaveRefusedBelow(state.Tree, top, after, caller));
    }

    private void Answer(ConnectedClient client, int xid, in ResumeWatchesRequest request, bool? mayHideChanges)
    {
        var output = connections.BeginFrame(client, out var start);
        var writer = new JuteWriter(output);
        new ReplyHeader(xid, state.LastApplied.Value, ErrorCode.Ok).Write(writer);
        var head = output.Length;
        writer.WriteInt(0);
        writer.WriteLong(0);
        writer.WriteInt(0);
        writer.WriteInt(0);
        var replay = new EventReplay(
            request.Zxid < 0 ? WatchEventPosition.After(state.LastApplied) : PositionOf(request),
            new PastVisibility(state, VisibilityOf(client)),
            request.MostEvents,
            MaxEventBytes,
            output);
        var status = Replay(client, request, replay);
        status = replay.HasGap ? ResumeWatchesStatus.Lost : status;
        if (status is not { } reported || (reported != ResumeWatchesStatus.More && !Set(client, request)))
        {
            output.TruncateTo(start + sizeof(int));
            new ReplyHeader(xid, state.LastApplied.Value, ErrorCode.Throttled).Write(writer);
        }
        else
        {
            if (reported == ResumeWatchesStatus.Live)
            {
                replay.AdvanceTo(WatchEventPosition.After(state.LastApplied));
            }

            var position = reported == ResumeWatchesStatus.Lost ? WatchEventPosition.After(state.LastApplied) : replay.Position;
            BinaryPrimitives.WriteInt32BigEndian(output.At(head, sizeof(int)), (int)reported);
            BinaryPrimitives.WriteInt64BigEndian(output.At(head + 4, sizeof(long)), position.Zxid.Value);
            BinaryPrimitives.WriteInt32BigEndian(output.At(head + 12, sizeof(int)), position.Ordinal);
            BinaryPrimitives.WriteInt32BigEndian(output.At(head + 16, sizeof(int)), replay.Count);
            if (mayHideChanges is { } mayHide)
            {
                writer.WriteBool(mayHide);
            }
        }

        ConnectedClients.EndFrame(output, start);
    }

    /// <summary>Writes the events.</summary>
    /// <returns>The status for the reply; null when the request has more watches than a client may have.</returns>
    private ResumeWatchesStatus? Replay(ConnectedClient client, in ResumeWatchesRequest request, EventReplay replay)
    {
        if (IsUpToDate(request))
        {
            return ResumeWatchesStatus.Live;
        }

        if (IsUnknown(client, request) || client.PendingLogRead is { Txns: null })
        {
            return ResumeWatchesStatus.Lost;
        }

        if (!Add(replay, request.Persistent, WatchKind.Persistent) || !Add(replay, request.PersistentRecursive, WatchKind.PersistentRecursive))
        {
            return null;
        }

        if (client.PendingLogRead is { Txns: { } txns } reading)
        {
            var behind = PositionOf(request).LastCompleteZxid;
            for (var i = 0; i < txns.Count && !replay.IsFull; i++)
            {
                if (txns[i].Zxid > behind)
                {
                    replay.Replay(txns[i]);
                }
            }

            if (replay is { IsFull: true, HasGap: false })
            {
                (_kept, _keptFor) = (reading, client);
            }
            else if (_keptFor == client)
            {
                (_kept, _keptFor) = (null, null);
            }

            if (txns.Count == 0)
            {
                replay.AdvanceTo(WatchEventPosition.After(reading.UpTo));
            }

            return ResumeWatchesStatus.More;
        }

        return Recent(PositionOf(request).LastCompleteZxid, replay) ? ResumeWatchesStatus.Live : ResumeWatchesStatus.More;
    }

    /// <summary>Writes the events of the transactions in memory.</summary>
    /// <returns>Whether the events of all applied transactions are written.</returns>
    private bool Recent(Zxid behind, EventReplay replay)
    {
        var (count, bytes) = (0, 0L);
        for (var i = recentLog.IndexAfter(behind); i < recentLog.Count && recentLog[i].Zxid <= state.LastApplied; i++)
        {
            if (++count > MaxTxns || (bytes += RecentTxnLog.CostOf(recentLog[i])) > MaxLogBytes)
            {
                // The first transaction is included even above the limit: a single transaction never exceeds what a step may process.
                if (count > 1)
                {
                    return false;
                }
            }

            replay.Replay(recentLog[i]);
            if (replay.IsFull)
            {
                return false;
            }
        }

        return true;
    }

    private bool Set(ConnectedClient client, in ResumeWatchesRequest request) =>
        Set(client, request.Persistent, WatchKind.Persistent) && Set(client, request.PersistentRecursive, WatchKind.PersistentRecursive);

    private bool Set(ConnectedClient client, StringVector paths, WatchKind kind)
    {
        foreach (var path in paths)
        {
            if (connections.Watches.Add(client.Id.Value, path, kind) == WatchAddResult.LimitReached)
            {
                return false;
            }
        }

        return true;
    }

    private static bool Add(EventReplay replay, StringVector paths, WatchKind kind)
    {
        foreach (var path in paths)
        {
            if (!replay.Watch(path, kind))
            {
                return false;
            }
        }

        return true;
    }

    private static WatchEventPosition PositionOf(in ResumeWatchesRequest request) => new(new Zxid(request.Zxid), request.Ordinal);
}

/// <summary>A read of the log for a client's request.</summary>
/// <param name="after">The log is read after this transaction.</param>
/// <param name="upTo">The last transaction to read.</param>
internal sealed class PendingLogRead(Zxid after, Zxid upTo)
{
    public Zxid After => after;

    public Zxid UpTo => upTo;

    public bool IsDone { get; private set; }

    /// <summary>The transactions; null when the log begins later.</summary>
    public IReadOnlyList<Txn>? Txns { get; private set; }

    /// <summary>Whether the result of this read has the transactions that directly follow <paramref name="zxid"/>.</summary>
    public bool ContinuesAfter(Zxid zxid) => after <= zxid && Txns is [.., var last] && zxid < last.Zxid;

    public void Complete(IReadOnlyList<Txn>? txns) => (IsDone, Txns) = (true, txns);
}
