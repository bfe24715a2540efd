using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Sessions;

/// <content>Processes frames from the server: answers, in the order of their requests, and events.</content>
internal sealed partial class ClientSession
{
    /// <returns>When the last answered request was sent; null if the frames contain no such answer.</returns>
    private long? ProcessFrames(SessionConnection sessionConnection, ReadOnlyMemory<byte> frames)
    {
        long? sentAt = null;
        while (FrameWriter.TryRead(ref frames, out var frame))
        {
            var reader = new JuteReader(frame.Span);
            var header = ReplyHeader.Read(ref reader);
            if (header.Xid == ReservedXid.Notification)
            {
                // Does not update the last zxid: the same transaction may still trigger events of other watches.
                Notify(ref reader, header.Zxid, sessionConnection.WithoutQuorum);
                continue;
            }

            if (header.Error == ErrorCode.SessionClosedRequireSaslAuth)
            {
                // Every other server would answer the same.
                throw new AuthFailedException("the servers accept only authenticated clients (enforce.auth.schemes): specify credentials of a scheme that they require");
            }

            if (header.Error == ErrorCode.SessionExpired && !sessionConnection.WithoutQuorum)
            {
                Lease.End();
            }

            // Replies to Auth and SetWatches must not advance the last zxid, because events of earlier changes may still
            // be missing. The client sends a ping after these requests, and the reply to that ping advances the zxid.
            if (!sessionConnection.WithoutQuorum && header.Xid is not (ReservedXid.Auth or ReservedXid.SetWatches))
            {
                UpdateLastZxid(header.Zxid);
                _oldestWatchedRead = long.MaxValue;
                _watchedWithoutQuorum.Clear();
            }

            switch (header.Xid)
            {
                case ReservedXid.Auth:
                    _identities.ProcessReply(header.Error);
                    break;
                case ReservedXid.Ping when sessionConnection.Pings.TryDequeue(out var pinged):
                    sentAt = pinged;
                    _answerAge?.Answered(pinged, frame.Span[ReplyHeader.Size..]);
                    break;
                case ReservedXid.Ping or ReservedXid.SetWatches:
                    break;
                case var _ when header.Error == ErrorCode.SessionMoved && _requests.ResendsAfterLoss:
                    // An abandoned connection attempt has reached another server after all. The request was not applied; the client sends it again after the next attachment.
                    throw new ServerConnectionException("the session has been attached to another server");
                default:
                    var source = new ReadSource(sessionConnection.Connection.Server, header.Zxid, sessionConnection.WithoutQuorum) { Age = _answerAge?.Current };
                    var request = _requests.DequeueAnswered(header.Xid);
                    sentAt = header.Error == ErrorCode.SessionMoved ? sentAt : request.SentAt;
                    Answered(request, header.Error, source, frame.Span[ReplyHeader.Size..]);
                    break;
            }
        }

        return sentAt;
    }

    private void Answered(PendingRequest request, ErrorCode error, ReadSource source, ReadOnlySpan<byte> body)
    {
        if (error == ErrorCode.SessionExpired && request is { IsWrite: true, Sends: > 1 })
        {
            // The error concerns only the last time the request was sent; an earlier send may have been applied.
            request.Fail(CreateUnknownOutcomeError(request, GrainKeeperException.Of(error, request.Type.ToString(), request.Path)));
            return;
        }

        if (source.WithoutQuorum && request.SetsWatch)
        {
            _oldestWatchedRead = Math.Min(_oldestWatchedRead, source.Zxid);
            _watchedWithoutQuorum.Add(Chroot.Node(request.Path!));
        }

        FreshReads.Answered(request, error);
        request.Complete(error, source, body);
    }

    private OutcomeUnknownException CreateUnknownOutcomeError(PendingRequest request, Exception reason) => new(
        $"the session ended before {request.Type} {request.Path} was answered, request {request.Xid} of session 0x{Id:x}: it was carried out once or not at all. If it was, its zxid is above 0x{LastZxid:x} ({reason.Message})",
        request.Type,
        request.Path,
        Id,
        request.Xid,
        LastZxid,
        reason)
    {
        IsTransient = reason.IsTransient,
    };

    private void UpdateLastZxid(long zxid)
    {
        if (zxid > LastZxid)
        {
            Interlocked.Exchange(ref _lastZxid, zxid);
        }
    }
}
