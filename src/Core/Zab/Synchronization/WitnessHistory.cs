using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Fetches missing transactions from the witness. Runs on an elected leader before it enters its epoch. The witness may have the most recent history of the quorum, but cannot lead.
/// </summary>
/// <remarks>
/// <para>
/// The leader requests the transactions after its own last one, in batches. If the witness does not have that last
/// transaction, another leader has replaced the end of this server's log, so this server truncates its log first.
/// </para>
/// <para>
/// The witness's promise counts only when this server has the witness's whole history on disk. This server continues without the witness in three cases.
/// First, the other servers that promise the epoch form a quorum: the log with which this server was elected then contains all committed transactions.
/// Second, the witness no longer has the transactions. Third, the witness disconnects and the remaining servers form a quorum.
/// </para>
/// <para>
/// However, this server never continues without the witness if it has truncated its own log or must reload its state. The same applies if another server that
/// has promised the epoch has a more recent history than this server had at its election.
/// </para>
/// </remarks>
internal sealed class WitnessHistory(ZabPeer peer, EpochNegotiation choice)
{
    private readonly (Epoch Epoch, Zxid Last) _initial = (peer.History.CurrentEpoch, peer.History.LastLogged);
    private State _state;
    private (Epoch, Zxid) _longestCounted;
    private bool _isTruncated;
    private Zxid _asked;
    private Zxid _scanned;

    private enum State
    {
        Unused,
        Receiving,

        /// <summary>This server searches its own log for the last transaction that precedes the log's last epoch.</summary>
        Scanning,
        Writing,
        Complete,
    }

    /// <summary>Whether transactions are missing, or not on disk yet.</summary>
    public bool IsPending => _state is State.Receiving or State.Scanning or State.Writing;

    /// <summary>The epoch and the last zxid of this server's history. While <see cref="IsPending"/>, the values that it will have afterwards.</summary>
    public (Epoch Epoch, Zxid Last) End { get; private set; } = (peer.History.CurrentEpoch, peer.History.LastLogged);

    /// <summary>The witness, once its history is needed.</summary>
    public LearnerProgress? Witness { get; private set; }

    /// <summary>The id of the read of this server's own log in progress, or 0.</summary>
    public long ReadId { get; private set; }

    private ZabHistory History => peer.History;

    private bool IsDispensable => !_isTruncated && !History.IsReloadNeeded && _longestCounted.CompareTo(_initial) <= 0;

    /// <summary>Records the history of a server whose promise counts.</summary>
    public void Count(Epoch epoch, Zxid last) => _longestCounted = (epoch, last).CompareTo(_longestCounted) > 0 ? (epoch, last) : _longestCounted;

    /// <summary>Starts to fetch the history of a witness that is ahead of this server.</summary>
    public void Begin(LearnerProgress witness, ZabMessage.AckEpoch m, List<Effect> effects)
    {
        if (Witness is not null)
        {
            peer.Leave($"witness {witness.Id} has more history, up to {m.LastZxid}, than witness {Witness.Id}");
            return;
        }

        (Witness, End) = (witness, (m.CurrentEpoch, m.LastZxid));
        witness.IsHistoryNeeded = true;
        Continue(effects);
    }

    /// <summary>Handles an answer of the witness.</summary>
    /// <returns>A description of the error if the witness's answer is invalid; otherwise null.</returns>
    public string? OnPart(ZabMessage.HistoryPart m, List<Effect> effects)
    {
        if (_state == State.Complete)
        {
            // This server has since decided to continue without the witness.
            return null;
        }

        if (_state != State.Receiving || m.Common > _asked || (m.Txns.Count > 0 && (m.Common < _asked || m.Txns[^1].Zxid > End.Last)))
        {
            return $"it sends {m.Txns.Count} transactions after {m.Common}, but those from {_asked} to {End.Last} were requested";
        }

        if (m.Common < _asked)
        {
            FindCommon(m.Common, effects);
            return null;
        }

        if (m.Txns.Count == 0)
        {
            Abandon($"witness {Witness!.Id} has dropped transactions after {_asked}, which this server lacks: start a server that has them");
            return null;
        }

        if (History.FindAppendProblem(m.Txns) is { } problem)
        {
            return problem;
        }

        History.Append(m.Txns, effects);
        Continue(effects);
        return null;
    }

    /// <summary>Handles the result of a read of this server's own log.</summary>
    public void OnLogRead(IReadOnlyList<Txn>? txns, List<Effect> effects)
    {
        ReadId = 0;
        if (txns is null)
        {
            Abandon($"this server's log does not reach back to the last transaction that it has in common with witness {Witness!.Id}");
        }
        else if (txns.Count > 0)
        {
            _scanned = txns[^1].Zxid;
            Scan(effects);
        }
        else
        {
            Truncate(_scanned, effects);
        }
    }

    /// <summary>Counts the witness's promise once this server has the witness's whole history on disk.</summary>
    /// <returns>Whether this call has counted the promise.</returns>
    public bool TryComplete(List<Effect> effects)
    {
        if (_state != State.Writing || !History.IsDiskIdle)
        {
            return false;
        }

        if (History.IsReloadNeeded)
        {
            peer.Restart($"it has taken transactions up to {History.LastLogged} from witness {Witness!.Id}, and applies them before it leads", effects);
            return false;
        }

        Finish();
        choice.Promise(Witness!.Id);
        return true;
    }

    /// <summary>Called when a quorum has promised the epoch. If the witness's promise does not count yet, continues without the witness where that is safe.</summary>
    /// <returns>Whether this server has all transactions that it needs, on its disk.</returns>
    public bool TrySettle()
    {
        if (IsPending && History.IsDiskIdle && IsDispensable)
        {
            Omit();
        }

        return Witness is null || (!IsPending && History.IsDiskIdle);
    }

    /// <summary>Handles the loss of the witness while its history is needed.</summary>
    /// <param name="isQuorumLeft">Whether this server and the other learners are a quorum.</param>
    public void OnDisconnected(bool isQuorumLeft)
    {
        if (isQuorumLeft && IsDispensable)
        {
            Omit();
        }
        else
        {
            peer.Leave($"witness {Witness!.Id} has disconnected before this server had taken its history");
        }
    }

    private void Continue(List<Effect> effects)
    {
        // Logs with the same last transaction are equal.
        if (History.LastLogged == End.Last)
        {
            _state = State.Writing;
            return;
        }

        _state = State.Receiving;
        _asked = History.LastLogged;
        Witness!.Channel.Send(new ZabMessage.HistoryRequest(_asked), effects);
    }

    /// <summary>Truncates this server's log to the last transaction that the witness's history also contains.</summary>
    /// <param name="common">The last common zxid, or a zxid with counter 0 if the witness has no transaction of that epoch.</param>
    /// <param name="effects">Receives the effects.</param>
    private void FindCommon(Zxid common, List<Effect> effects)
    {
        if (common.Counter > 0)
        {
            Truncate(common, effects);
        }
        else if (common >= History.RecentLog.Before)
        {
            Truncate(History.RecentLog.FloorOf(common), effects);
        }
        else
        {
            _state = State.Scanning;
            _scanned = History.OldestLogged;
            Scan(effects);
        }
    }

    private void Scan(List<Effect> effects)
    {
        ReadId = peer.NextRequest();
        effects.Add(new ZabEffect.ReadLog(ReadId, _scanned, Zxid.Of(_asked.Epoch, 0), peer.Options.MaxBatchBytes));
    }

    private void Truncate(Zxid keepUpTo, List<Effect> effects)
    {
        if (keepUpTo < History.OldestLogged || keepUpTo < History.LastCommitted)
        {
            Abandon($"this server's log cannot be truncated after {keepUpTo}, the last transaction that it has in common with witness {Witness!.Id}");
            return;
        }

        if (History.LastLogged.Epoch > End.Epoch)
        {
            // A quorum has entered that later epoch, so these transactions may be committed.
            Abandon($"witness {Witness!.Id} has missed epoch {History.LastLogged.Epoch}: start a server that has it");
            return;
        }

        _isTruncated = true;
        if (History.Truncate(keepUpTo, effects))
        {
            peer.Restart($"transactions after {keepUpTo} were applied but are not in the history of witness {Witness!.Id}", effects);
        }
        else
        {
            Continue(effects);
        }
    }

    private void Abandon(string obstacle)
    {
        peer.LeadershipObstacle = obstacle;
        peer.IsBehindWitness = true;
        if (IsDispensable)
        {
            choice.Obstacle = obstacle;
            Omit();
        }
        else
        {
            peer.Leave(obstacle);
        }
    }

    private void Omit()
    {
        Finish();
        End = (History.CurrentEpoch, History.LastLogged);
    }

    private void Finish()
    {
        _state = State.Complete;
        ReadId = 0;
        Witness!.IsHistoryNeeded = false;
    }
}

/// <summary>On a witness: reads its log for an elected leader that lacks transactions. Nothing is kept between two requests.</summary>
internal sealed class HistorySource(ZabPeer peer, ZabChannel channel)
{
    private Zxid _after;
    private LogSearch? _search;
    private long _readId;

    private ZabHistory History => peer.History;

    public void OnRequested(Zxid after, List<Effect> effects)
    {
        _after = after;
        _search = after > History.OldestLogged ? new LogSearch(after, History.OldestLogged) : null;
        Read(effects);
    }

    public void OnLogRead(ZabInput.LogRead answer, List<Effect> effects)
    {
        if (answer.RequestId != _readId)
        {
            return;
        }

        if (_search is not null && answer.Txns is not null)
        {
            if (_search.Continue(answer.Txns) is not { } common)
            {
                Read(effects);
                return;
            }

            _search = null;

            // A copied state may end at counter 0. The search then proves nothing about the transactions before it.
            if (common == _after && common.Counter > 0)
            {
                Read(effects);
                return;
            }

            channel.Send(new ZabMessage.HistoryPart(common, []), effects);
            return;
        }

        // The transactions are null if the log was purged in the meantime. The leader then gets an empty answer.
        channel.Send(new ZabMessage.HistoryPart(_after, answer.Txns ?? []), effects);
    }

    private void Read(List<Effect> effects)
    {
        _readId = peer.NextRequest();
        effects.Add(_search?.Next(_readId) ?? new ZabEffect.ReadLog(_readId, _after, History.LastLogged, peer.Options.MaxBatchBytes));
    }
}
