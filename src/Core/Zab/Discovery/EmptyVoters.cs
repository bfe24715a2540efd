using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// On the leader: decides when servers without data may be part of a quorum. Such a server cannot know whether it is
/// new, or has lost transactions that it acknowledged and epochs that it promised.
/// </summary>
/// <remarks>
/// A quorum of promises ends discovery if the servers with data include a member of every quorum, so they have
/// everything that was committed; or at the operator's order, when all connected voters have promised. Without
/// <see cref="ZabOptions.ExplicitFounding"/>, it also does if no server has a trace of a history. It does too when all
/// voters have promised, if none has a transaction, or if the copies are a quorum of the list under which they were
/// written; but never while another connected server has more data. An empty voter that joins later is synchronized
/// only after a quorum without it has confirmed the leader, because it may have promised a later epoch to another one.
/// <para>An entered epoch alone is no data, because a first start can be interrupted there. The list has only grown if
/// the copies are a quorum of the list in /zookeeper/config. A standalone server leaves that node empty, so its copy
/// suffices; an import to which no server has written does not. The leader still records a loss, because the copy could
/// be older than a growth.</para>
/// <para>The rules do not apply to a new tree, or after accept-loss. With more than three voters, they assume that
/// replacing a disk outlasts any discovery that involved it. If the tree adopts the root tree's list, the last commits
/// may be those of the previous list. The servers with data must then be a whole quorum, or all voters must
/// promise.</para>
/// </remarks>
internal sealed class EmptyVoters
{
    private const string OrderAdvice = ". That command needs a secret, and this ensemble has none: stop all servers, "
        + "set secretFile on each (docs/use/security.md#the-secret), start them, and pass gk the option --secret-file";

    private readonly ZabPeer _peer;
    private readonly EpochNegotiation _choice;
    private readonly SortedSet<ServerId> _empty = [];
    private readonly HashSet<ServerId> _lossAccepted = [];
    private ServerId? _emptyWitness;
    private bool _historyExists;
    private bool _epochExists;
    private bool _dataExists;

    public EmptyVoters(ZabPeer peer, EpochNegotiation choice)
    {
        (_peer, _choice) = (peer, choice);
        NoteOrigin(peer.History.Origin);
        NoteHistory(peer.Self, peer.History.Origin, peer.CurrentEpoch, peer.LastLogged);
    }

    /// <summary>Whether no server has reported a transaction, or an epoch that it has entered.</summary>
    public bool IsFirstEpoch => !_epochExists;

    /// <summary>Whether the promises so far leave open that another voter has more committed transactions.</summary>
    public bool NeedsMorePromises => _peer.IsOrderedToLead
        ? MayLackCommits && Missing.Any(IsAwaitedByOrder)
        : (MayLackCommits && (NeedsOrder || (_historyExists && Missing.Any()))) || FindPeerWithMore() is not null;

    /// <summary>Whether the operator has stated that the tree has had data.</summary>
    public bool IsLossStated => _peer.OwnOrder?.Lost > Epoch.None || _lossAccepted.Count > 0;

    /// <summary>Whether a quorum may have committed transactions that none of the promising servers has.</summary>
    public bool MayHaveLostHistory =>
        (_historyExists || IsLossStated)
        && _empty.Count + _lossAccepted.Count > 0
        && (_peer.OwnOrder is not { AreEmptyVotersNew: true } || _lossAccepted.Count > 0)
        && !_peer.History.Configurations.MeetsEveryQuorum([.. _choice.Promised.Except(_empty).Except(_lossAccepted)]);

    private bool MayLackCommits => _empty.Count > 0 && !HaveAllCommits([.. _choice.Promised.Except(_empty)]);

    private bool NeedsOrder => (_peer.Options.ExplicitFounding || (_dataExists && !HasOnlyGrown)) && !_peer.IsCopy();

    /// <summary>
    /// Whether the empty voters were added after the data was written. A transaction that is not applied yet may be
    /// the one that publishes a later list.
    /// </summary>
    private bool HasOnlyGrown => _peer.LastLogged != Zxid.Zero && _peer.LastLogged == _peer.History.LastApplied
        && _peer.Application.WasQuorum([.. _choice.Promised.Except(_empty)]);

    private IEnumerable<ServerId> Missing =>
        _peer.History.Configurations.Voters.Except(_choice.Promised).Where(v => v != _emptyWitness);

    /// <summary>Records what a server has reported when it joined.</summary>
    public void NoteOrigin(HistoryOrigin origin) => _historyExists |=
        origin.Id != HistoryId.None || origin.HasTransactions || origin.EmptyReason == EmptyReason.JoinedLater;

    /// <summary>Records the history that a server has reported with its promise.</summary>
    /// <returns>Whether the server is a voter that may have lost its data.</returns>
    public bool NoteHistory(ServerId server, HistoryOrigin origin, Epoch current, Zxid last)
    {
        _dataExists |= last != Zxid.Zero;
        _historyExists |= last != Zxid.Zero;
        _epochExists |= last != Zxid.Zero || current != Epoch.None;
        _empty.Remove(server);
        if (current == Epoch.None && origin.EmptyReason == EmptyReason.LossAccepted)
        {
            _lossAccepted.Add(server);
            return false;
        }

        return current == Epoch.None
            && origin.EmptyReason != EmptyReason.NothingToRecover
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
        var reason = _choice.Obstacle ?? DescribeWait(missing);
        _peer.LeadershipObstacle = reason;
        _peer.AwaitsVoters = true;
        var witness = missing is [var only] && _peer.Configuration.IsWitness(only) ? only : (ServerId?)null;
        effects.Add(new ZabEffect.VotersAwaited(reason, witness, _peer.AcceptedEpoch));
    }

    /// <summary>Returns a connected server outside the quorum that has, or may have, more data than this one.</summary>
    private ReplicaSummary? FindPeerWithMore()
    {
        var founds = _peer.CurrentEpoch == Epoch.None && _peer.LastLogged == Zxid.Zero;
        var counted = _choice.Promised.Where(_peer.History.Configurations.IsParticipant);
        return _lossAccepted.Count > 0 || !(founds || MayLackCommits) ? null : _peer.Survey.Connected
            .Where(other => !counted.Contains(other.Server))
            .FirstOrDefault(other => other.LastZxid > _peer.LastLogged || (founds && MayLackCommits
                && (other.Condition == ReplicaCondition.Unknown || other.ProvesHistory(_peer.Configuration))));
    }

    /// <summary>An order that accepts no loss needs all voters.</summary>
    private bool IsAwaitedByOrder(ServerId voter) =>
        _peer.Survey.Connected.Any(other => other.Server == voter) || _peer.OwnOrder!.AreEmptyVotersNew;

    private string DescribeWait(ServerId[] missing)
    {
        var advice = _peer.Options.TakesOrders ? null : OrderAdvice;
        var recover = $"'gk recover' (docs/use/recovery.md){advice}";
        var empty = string.Join(", ", _empty);
        return FindPeerWithMore() switch
        {
            _ when _peer.IsOrderedToLead =>
                $"server {string.Join(", ", missing.Where(IsAwaitedByOrder))} runs, but does not vote: "
                + "check its log, or stop it",
            { Condition: ReplicaCondition.Unknown } other => $"server {other.Server} has not reported its data yet",
            { } other => $"server {other.Server} has data that the voting servers lack: run {recover}",
            _ when !_historyExists && !_peer.Options.AdoptsConfigurations =>
                $"server {empty} has no data: run 'gk init' if the ensemble is new; otherwise mount the volumes, and "
                + $"start all servers. If all data is lost, run 'gk restore'{advice}",
            _ when missing.Length == 0 =>
                $"server {empty} has no data and may have lost writes: mount its volume, or run {recover}",
            _ => $"server {empty} has no data and may have lost writes that only server {string.Join(", ", missing)} "
                + $"has: start all voting servers. If one is lost permanently, run {recover}",
        };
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
