using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// On the leader: decides when servers without data may be part of a quorum. Such a server cannot know whether it is
/// new, or has lost transactions that it acknowledged and epochs that it promised.
/// </summary>
/// <remarks>
/// A quorum of promises ends discovery in three cases. No server has a trace of a history, so the ensemble is new. Or
/// the servers with data include a member of every quorum, so they have everything that was committed. Or all voters
/// have promised, so no better history exists. An empty voter that joins later is synchronized only after a quorum
/// without it has confirmed the leader, because it may have promised a later epoch to another leader.
/// </remarks>
internal sealed class EmptyVoters
{
    private readonly ZabPeer _peer;
    private readonly EpochNegotiation _choice;
    private readonly SortedSet<ServerId> _empty = [];
    private readonly HashSet<ServerId> _lossAccepted = [];
    private ServerId? _emptyWitness;
    private bool _historyExists;
    private bool _epochExists;

    public EmptyVoters(ZabPeer peer, EpochNegotiation choice)
    {
        (_peer, _choice) = (peer, choice);
        NoteOrigin(peer.History.Origin);
        NoteHistory(peer.Self, peer.History.Origin, peer.CurrentEpoch, peer.LastLogged);
    }

    /// <summary>Whether no server has reported a transaction, or an epoch that it has entered.</summary>
    public bool IsFirstEpoch => !_epochExists;

    /// <summary>Whether the promises so far leave open that another voter has more committed transactions.</summary>
    public bool NeedsMorePromises =>
        _historyExists
        && _empty.Count > 0
        && !HaveAllCommits([.. _choice.Promised.Except(_empty)])
        && Missing.Any();

    /// <summary>Whether a quorum may have committed transactions that none of the promising servers has.</summary>
    public bool MayHaveLostHistory =>
        _historyExists
        && _empty.Count + _lossAccepted.Count > 0
        && !_peer.History.Configurations.MeetsEveryQuorum([.. _choice.Promised.Except(_empty).Except(_lossAccepted)]);

    private IEnumerable<ServerId> Missing =>
        _peer.History.Configurations.Voters.Except(_choice.Promised).Where(v => v != _emptyWitness);

    /// <summary>Records what a server has reported when it joined.</summary>
    public void NoteOrigin(HistoryOrigin? origin) => _historyExists |= origin is { } known
        && (known.Id != HistoryId.None || known.HasTransactions || known.EmptyReason == EmptyReason.JoinedLater);

    /// <summary>Records the history that a server has reported with its promise.</summary>
    /// <returns>Whether the server is a voter that may have lost its data.</returns>
    public bool NoteHistory(ServerId server, HistoryOrigin? origin, Epoch current, Zxid last)
    {
        _historyExists |= last != Zxid.Zero;
        _epochExists |= last != Zxid.Zero || current != Epoch.None;
        _empty.Remove(server);
        if (current == Epoch.None && origin?.EmptyReason == EmptyReason.LossAccepted)
        {
            _lossAccepted.Add(server);
            return false;
        }

        return _peer.Options.ChecksOrigin
            && current == Epoch.None
            && origin?.EmptyReason != EmptyReason.NothingToRecover
            && _peer.History.Configurations.IsParticipant(server)
            && _empty.Add(server);
    }

    /// <summary>Records that the witness has no log. It never promises an epoch that is not established.</summary>
    public void NoteEmptyWitness(ServerId witness) => _emptyWitness = witness;

    /// <summary>During discovery: reports the voters for which this leader waits, if a quorum is not enough.</summary>
    public void ReportWait(List<Effect> effects)
    {
        if (!_choice.IsPromisedByQuorum() || !NeedsMorePromises)
        {
            return;
        }

        ServerId[] missing = [.. Missing];
        var reason = _choice.Obstacle
            ?? $"server {string.Join(", ", _empty)} has no data and may have lost writes that only server "
            + $"{string.Join(", ", missing)} has: start all voting servers. If one is lost permanently, "
            + "see accept-loss (docs/use/operations.md)";
        _peer.LeadershipObstacle = reason;
        _peer.AwaitsVoters = true;
        var witness = missing is [var only] && _peer.Configuration.IsWitness(only) ? only : (ServerId?)null;
        effects.Add(new ZabEffect.VotersAwaited(reason, witness, _peer.AcceptedEpoch));
    }

    /// <summary>
    /// Under an adopted list, the last commits may be those of the previous list. Only a whole quorum is known to
    /// include a member of each of its quorums.
    /// </summary>
    private bool HaveAllCommits(ServerId[] withData) =>
        _peer.Options.AdoptsConfigurations && _peer.Configuration.Version != Zxid.Zero
            ? _peer.Configuration.IsQuorum(withData)
            : _peer.History.Configurations.MeetsEveryQuorum(withData);
}
