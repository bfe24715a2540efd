using System.Diagnostics;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>A follower or an observer of one leader. Both behave alike, but the leader sends an observer only committed transactions and does not count its acknowledgements.</summary>
/// <remarks>
/// <para>It handles the leader's messages in the order of its stages. A message that is out of place ends the channel.</para>
/// <list type="number">
/// <item><see cref="ZabPhase.Discovery"/>: it sends FOLLOWERINFO and waits for LEADERINFO. It makes the promise of the new epoch durable before it answers ACKEPOCH.</item>
/// <item><see cref="ZabPhase.Synchronization"/>: DIFF, TRUNC or SNAP bring its log to the leader's history. After NEWLEADER it first makes the
/// history durable, then the epoch, and only then acknowledges. So no quorum relies on a history that a crash could lose. Commits are remembered, but
/// not applied.</item>
/// <item><see cref="ZabPhase.Broadcast"/>, from UPTODATE on: it logs proposals and acknowledges them when they are durable. It applies what the
/// leader has committed. If it forms a quorum with the leader, it also applies what both have on disk (<see cref="CommitRule"/>).</item>
/// </list>
/// <para>It looks for another leader if this one is silent for too long (<see cref="AdaptiveLeaderTimeout"/>), closes the channel, or breaks the protocol.</para>
/// </remarks>
internal sealed class LearnerRole : PeerRole
{
    private readonly ServerId _leader;
    private readonly ZabChannel _channel;
    private readonly Epoch? _established;
    private readonly AdaptiveLeaderTimeout _leaderTimeout;
    private readonly HistorySource _historySource;
    private Stage _stage = Stage.AwaitingEpoch;
    private ReplicaRole _label;
    private bool _newlyAccepted;
    private long _awaitedToken;
    private long _identityToken = long.MaxValue;
    private SnapshotReceiver? _snapshot;
    private Zxid _historyEnd;
    private Zxid _committed;
    private Zxid _acked;
    private Zxid _durableAtLeader;
    private long _lastMessageAt;
    private long _progressAt;
    private long _nextTick;
    private string? _refusal;
    private LossRecord _leaderLoss;
    private bool _isLeaderUnresponsive;

    /// <param name="peer">This server.</param>
    /// <param name="leader">The leader to follow.</param>
    /// <param name="established">
    /// For a server that has lost its history: the only epoch that it may promise, because a quorum of other servers has the whole history of that epoch. Null for any other server.
    /// </param>
    public LearnerRole(ZabPeer peer, ServerId leader, Epoch? established = null)
        : base(peer)
    {
        _leader = leader;
        _established = established;
        _channel = new ZabChannel(leader, peer.NextChannel(leader));
        _leaderTimeout = new AdaptiveLeaderTimeout(peer.Options);
        _historySource = new HistorySource(peer, _channel);
        _label = LabelNow();
    }

    private enum Stage
    {
        AwaitingEpoch,
        MakingPromiseDurable,
        AwaitingSync,
        ReceivingLog,
        ReceivingSnapshot,
        MakingHistoryDurable,
        MakingEpochDurable,
        AwaitingUpToDate,
        Serving,
    }

    public override ReplicaRole Role => _label;

    public override ServerId? Leader => _leader;

    public override long? NextTick => _nextTick;

    public override ServerId? UnresponsiveLeader => _isLeaderUnresponsive ? _leader : null;

    /// <summary>
    /// Whether the connection to the leader broke just before the result of the election arrived, and the leader has
    /// sent nothing since. If it has crashed, no further loss is reported, so it gets only one heartbeat to answer.
    /// </summary>
    public bool DoubtsLeader { get; set; }

    /// <inheritdoc cref="ZabEffect.RoleChanged.ForeignLeader"/>
    public ServerId? ForeignLeader { get; private set; }

    public override void Enter(Now now, List<Effect> effects)
    {
        _lastMessageAt = _progressAt = now.Monotonic;
        _nextTick = now.Monotonic + Options.HeartbeatInterval;
        var info = new ZabMessage.FollowerInfo(
            History.AcceptedEpoch, _label == ReplicaRole.Observing, Peer.ReportedOrigin, Options.IsWitness);
        Send(info with { Branch = Peer.Branch }, effects);
    }

    public override void Exit(string reason, List<Effect> effects)
    {
        AbandonSnapshot(effects);
        Send(new ZabMessage.Leaving(reason), effects);
    }

    public override void MessageReceived(ServerId from, ZabEnvelope envelope, Now now, List<Effect> effects)
    {
        if (from != _leader || envelope.Channel != _channel.Number)
        {
            AnswerOtherServer(from, envelope, effects);
            return;
        }

        DoubtsLeader = false;
        if (_refusal is not null)
        {
            if (envelope.Message is ZabMessage.Leaving)
            {
                Peer.Leave(_refusal);
            }

            return;
        }

        switch (_channel.Receive(envelope))
        {
            case ZabChannel.SequenceCheck.Repeated:
                return;
            case ZabChannel.SequenceCheck.Gap:
                Peer.Leave(envelope.Message is ZabMessage.Leaving leaving ? $"server {_leader} leaves: {leaving.Reason}" : $"a message of server {_leader} was lost");
                return;
            case ZabChannel.SequenceCheck.Next:
                break;
            default:
                throw new UnreachableException();
        }

        if (_stage == Stage.Serving && Peer.IsPeerSilenceReliable(now))
        {
            _leaderTimeout.Record(now.Monotonic - _lastMessageAt, now.Monotonic);
        }

        _lastMessageAt = now.Monotonic;
        if (envelope.Message is not ZabMessage.Ping || IsWaitingForDisk || IsWaitingForWitness)
        {
            _progressAt = now.Monotonic;
        }

        Handle(envelope.Message, now, effects);
    }

    public override void MessageRejected(ServerId peer, string problem, Now now, List<Effect> effects)
    {
        if (peer == _leader)
        {
            LeaveForFault(problem, effects);
        }
    }

    public override void PeerLost(ServerId peer, Now now, List<Effect> effects)
    {
        if (peer == _leader)
        {
            _isLeaderUnresponsive = _stage == Stage.AwaitingEpoch;
            Peer.Leave($"the connection to the leader, server {_leader}, broke");
        }
    }

    public override void Persisted(Now now, List<Effect> effects)
    {
        _progressAt = now.Monotonic;
        if (History.IsDurable(_identityToken))
        {
            _identityToken = long.MaxValue;
            Send(new ZabMessage.AckHistoryInfo(), effects);
        }

        if (Options.IsWitness && _stage is Stage.ReceivingLog or Stage.MakingHistoryDurable && History.RecentLog.Bytes > Options.RecentBytes)
        {
            History.ApplyUncommitted(_stage == Stage.ReceivingLog ? History.LastLogged : _historyEnd, now, effects);
        }

        if (_stage == Stage.Serving || _stage == Stage.AwaitingUpToDate)
        {
            if (History.LastDurable > _acked)
            {
                _acked = History.LastDurable;
                Send(new ZabMessage.Ack(_acked), effects);
                CountWithLeader(now, effects);
            }

            return;
        }

        Proceed(now, effects);
    }

    public override void LogRead(ZabInput.LogRead answer, Now now, List<Effect> effects) => _historySource.OnLogRead(answer, effects);

    public override void StateHashed(ZabMessage.HashReport report, List<Effect> effects) => Send(report, effects);

    public override void PartialMessageReceived(ServerId from, Now now)
    {
        if (from == _leader)
        {
            _lastMessageAt = _progressAt = now.Monotonic;
        }
    }

    public override void Tick(Now now, List<Effect> effects)
    {
        _nextTick = now.Monotonic + Options.HeartbeatInterval;
        if (_refusal is not null)
        {
            Peer.Leave(_refusal);
        }

        if (!Peer.IsPeerSilenceReliable(now))
        {
            return;
        }

        var limit = _leaderTimeout.Timeout;
        if (_stage == Stage.Serving && now.Monotonic - _lastMessageAt <= limit)
        {
            _nextTick = Math.Min(_nextTick, _lastMessageAt + limit + 1);
        }

        if (_stage == Stage.Serving && now.Monotonic - _lastMessageAt > limit)
        {
            Peer.Leave($"the leader, server {_leader}, was silent for {now.Monotonic - _lastMessageAt} ms");
        }
        else if (DoubtsLeader)
        {
            Peer.Leave($"the connection to server {_leader} broke during its election, and it has not answered since");
        }
        else if (IsJoining && now.Monotonic - _lastMessageAt > LongestSilenceWhileJoining)
        {
            Peer.AbandonedTransfers += IsReceivingHistory ? 1 : 0;
            _isLeaderUnresponsive = true;
            Peer.Leave($"the elected server {_leader} was silent for {now.Monotonic - _lastMessageAt} ms");
        }
        else if (_stage != Stage.Serving && now.Monotonic - _progressAt > Options.InitTimeout)
        {
            Peer.Leave($"no progress with server {_leader} for {now.Monotonic - _progressAt} ms");
        }
    }

    /// <summary>Returns a role with a new channel to the same leader; null once it has sent its epoch.</summary>
    public LearnerRole? Reopen() => _stage == Stage.AwaitingEpoch ? new LearnerRole(Peer, _leader, _established) : null;

    /// <summary>Stops joining, so that a new leader does not wait for this server's disk.</summary>
    public void OnDiskStopped()
    {
        if (IsJoining && _label == ReplicaRole.Following && History.Configurations.IsQuorumWithout([Peer.Self]))
        {
            Peer.Leave("its disk hangs");
        }
    }

    public void SendApplication(ServerId to, ReadOnlyMemory<byte> payload, List<Effect> effects)
    {
        if (to == _leader && _stage == Stage.Serving)
        {
            Send(new ZabMessage.Application(payload), effects);
        }
    }

    /// <summary>Whether this learner does not serve yet, and its leader is not ZooKeeper's.</summary>
    private bool IsJoining => _stage != Stage.Serving && Peer.Configuration.Contains(_leader);

    private bool IsReceivingHistory => _stage is Stage.ReceivingLog or Stage.ReceivingSnapshot;

    /// <summary>In ms. A leader that sends a large history may be busy, so each further attempt waits longer.</summary>
    private long LongestSilenceWhileJoining => Peer.Application.IsStateReleased
        ? Options.InitTimeout
        : Options.JoinTimeout * (IsReceivingHistory ? 1L + Peer.AbandonedTransfers : 1);

    private bool IsWaitingForDisk => _stage is Stage.MakingPromiseDurable or Stage.MakingHistoryDurable or Stage.MakingEpochDurable;

    /// <summary>
    /// Whether the leader may have to fetch a long history from the witness before it synchronizes this learner. Heartbeats then count as progress, because a
    /// leader that makes no progress steps down by itself.
    /// </summary>
    private bool IsWaitingForWitness => _stage == Stage.AwaitingSync && Peer.Configuration.Participants.Any(Peer.Configuration.IsWitness);

    private ReplicaRole LabelNow() => History.Configurations.IsParticipant(Peer.Self) ? ReplicaRole.Following : ReplicaRole.Observing;

    private void LeaveForFault(string problem, List<Effect> effects)
    {
        effects.Add(new ZabEffect.PeerProtocolViolation(_leader, problem));
        Peer.Leave($"server {_leader} is at fault: {problem}");
    }

    private void Send(ZabMessage message, List<Effect> effects) => _channel.Send(message, effects);

    private void AnswerOtherServer(ServerId from, ZabEnvelope envelope, List<Effect> effects)
    {
        if (envelope is { Sequence: 0, Message: ZabMessage.FollowerInfo } && Peer.AdmitChannel(from, envelope.Channel))
        {
            Peer.Refuse(from, envelope, effects);
            if (from == _leader)
            {
                Peer.Leave($"server {_leader}, elected as leader, follows this server");
            }
        }
    }

    private void Handle(ZabMessage message, Now now, List<Effect> effects)
    {
        switch (message)
        {
            case ZabMessage.LeaderInfo m when _stage == Stage.AwaitingEpoch:
                OnLeaderInfo(m, now, effects);
                break;
            case ZabMessage.HistoryInfo m:
                OnHistoryInfo(m, effects);
                break;
            case ZabMessage.OtherBranch m:
                OnOtherBranch(m.Branch, effects);
                break;
            case ZabMessage.LossInfo({ Epoch: var first } loss) when Peer.Losses.IsOfOtherBranch(loss, effects):
                OnOtherBranch(new(first, first, first, Serves: false), effects);
                break;
            case ZabMessage.LossInfo m:
                Peer.Losses.Follow(_leaderLoss = m.Loss, effects);
                break;
            case ZabMessage.ConfigurationInfo m when _stage == Stage.AwaitingEpoch:
                OnConfigurationInfo(m);
                break;
            case ZabMessage.HistoryRequest m when _stage == Stage.AwaitingSync:
                _historySource.OnRequested(m.After, effects);
                break;
            case ZabMessage.SyncDiff when _stage == Stage.AwaitingSync:
                _stage = Stage.ReceivingLog;
                break;
            case ZabMessage.SyncTruncate m when _stage == Stage.AwaitingSync:
                OnTruncate(m, effects);
                break;
            case ZabMessage.SyncSnapshot m when _stage is Stage.AwaitingSync or Stage.ReceivingLog:
                OnSnapshot(m, effects);
                break;
            case ZabMessage.SnapshotChunk m when _stage == Stage.ReceivingSnapshot:
                OnChunk(m, effects);
                break;
            case ZabMessage.Proposals m when _stage is >= Stage.ReceivingLog and not Stage.ReceivingSnapshot:
                OnProposals(m, now, effects);
                break;
            case ZabMessage.NewLeader m when _stage == Stage.ReceivingLog:
                OnNewLeader(m, now, effects);
                break;
            case ZabMessage.UpToDate m when _stage == Stage.AwaitingUpToDate:
                OnUpToDate(m, now, effects);
                break;
            case ZabMessage.Commit m when _stage is >= Stage.MakingHistoryDurable:
                OnCommitted(m.UpTo, now, effects);
                break;
            case ZabMessage.Ack m when _stage == Stage.Serving:
                OnLeaderAck(m.UpTo, now, effects);
                break;
            case ZabMessage.Ping m:
                Send(new ZabMessage.Pong(Options.IsWitness ? History.OldestLogged : default), effects);
                if (_stage >= Stage.MakingHistoryDurable)
                {
                    OnCommitted(m.Committed, now, effects);
                }

                break;
            case ZabMessage.ConfirmLeadership m when _stage >= Stage.AwaitingUpToDate:
                Send(new ZabMessage.LeadershipConfirmed(m.Round), effects);
                break;
            case ZabMessage.Application m when _stage == Stage.Serving:
                OnApplication(m, now, effects);
                break;
            case ZabMessage.HashRequest m when _stage == Stage.Serving:
                History.Probe.Request(m.At);
                break;
            case ZabMessage.HashMismatch m when _stage == Stage.Serving:
                Peer.Exclude(m);
                break;
            case ZabMessage.Leaving m:
                Peer.Leave($"server {_leader} leaves: {m.Reason}");
                break;
            default:
                LeaveForFault($"{message.GetType().Name} is out of place in {_stage}", effects);
                break;
        }
    }

    private void OnHistoryInfo(ZabMessage.HistoryInfo m, List<Effect> effects)
    {
        if (History.MayAdopt(m.Id, m.IsProven))
        {
            History.Identify(m.Id, effects, m.IsProven);
            _identityToken = m is { Id.IsOriginal: true, IsEstablished: false } ? History.LastToken : long.MaxValue;
        }
        else if (!m.IsEstablished || !Peer.TryYieldTo(_leader, m.Id))
        {
            // Either history may still get a quorum. Leaving only at the next tick limits the rate of attempts.
            _refusal = $"server {_leader} has data of another origin (history {m.Id}, here {History.Id}): "
                + "start all voting servers, or run 'gk recover'";
            Peer.LeadershipObstacle = _refusal;
            ForeignLeader = m.IsEstablished ? _leader : null;
        }
    }

    private void OnOtherBranch(HistoryBranch branch, List<Effect> effects)
    {
        Peer.Survey.NoteBranch(_leader, branch);
        Peer.Losses.Recognize(branch.Loss, effects);
        Peer.CompareHistories();
        Peer.LeadershipObstacle = _refusal =
            $"a recovery separates this server from server {_leader}: start all voting servers, or run 'gk recover'";
    }

    private void OnConfigurationInfo(ZabMessage.ConfigurationInfo m)
    {
        if (m.Version != Peer.Configuration.Version)
        {
            // One of the two servers soon learns the newer list. Leaving at the next tick limits the rate of attempts.
            _refusal = $"server {_leader} has the server list {m.Version}, but this one {Peer.Configuration.Version}";
        }
    }

    private void OnLeaderInfo(ZabMessage.LeaderInfo m, Now now, List<Effect> effects)
    {
        if (m.NewEpoch < History.AcceptedEpoch)
        {
            Peer.Leave($"server {_leader} proposes epoch {m.NewEpoch}, but {History.AcceptedEpoch} was accepted before");
            return;
        }

        if (_established is { } epoch && epoch != m.NewEpoch)
        {
            // The leader has since started a later epoch. It would count this server's promise and empty log toward its quorum, although the history is lost.
            Peer.Leave($"server {_leader} proposes epoch {m.NewEpoch}, but this server has lost its history and may follow only epoch {epoch}");
            return;
        }

        _newlyAccepted = m.NewEpoch > History.AcceptedEpoch;
        if (_newlyAccepted && !Peer.Application.MayPromise(m.NewEpoch))
        {
            Peer.Leave($"server {_leader} proposes epoch {m.NewEpoch}, which this server may not promise");
            return;
        }

        if (_newlyAccepted)
        {
            History.AcceptEpoch(m.NewEpoch, effects);
        }

        // A leader without a loss has sent no record.
        Peer.Losses.Follow(_leaderLoss, effects);

        // Promise and history may be reported only when they are durable, including the disk effects of earlier roles.
        _awaitedToken = History.LastToken;
        _stage = Stage.MakingPromiseDurable;
        Proceed(now, effects);
    }

    private void OnTruncate(ZabMessage.SyncTruncate m, List<Effect> effects)
    {
        if (m.KeepUpTo > History.LastLogged || m.KeepUpTo < History.OldestLogged || m.KeepUpTo < History.LastCommitted)
        {
            LeaveForFault(
                $"it asks to truncate after {m.KeepUpTo}, but the log reaches from {History.OldestLogged} to {History.LastLogged} and is committed up to "
                    + $"{History.LastCommitted}",
                effects);
            return;
        }

        _stage = Stage.ReceivingLog;
        if (History.Truncate(m.KeepUpTo, effects))
        {
            Peer.Restart($"transactions after {m.KeepUpTo} were applied but are not in the history of the leader, server {_leader}", effects);
        }
    }

    private void OnSnapshot(ZabMessage.SyncSnapshot m, List<Effect> effects)
    {
        if (m.Zxid < History.LastCommitted || m.Zxid.Epoch > History.AcceptedEpoch)
        {
            LeaveForFault(
                $"it sends a state at {m.Zxid}, but transactions are committed up to {History.LastCommitted} and the epoch is {History.AcceptedEpoch}", effects);
            return;
        }

        _snapshot = new SnapshotReceiver(m.Zxid, Peer.Application.BeginRestore());
        _stage = Stage.ReceivingSnapshot;
        effects.Add(new ZabEffect.BeginSnapshotInstall(m.Zxid));
    }

    private void OnApplication(ZabMessage.Application m, Now now, List<Effect> effects)
    {
        try
        {
            Peer.Application.MessageReceived(_leader, m.Payload, now, effects);
        }
        catch (FormatException e)
        {
            LeaveForFault(e.Message, effects);
        }
    }

    private void OnChunk(ZabMessage.SnapshotChunk m, List<Effect> effects)
    {
        var snapshot = _snapshot!;
        if (!snapshot.TryWrite(m, out var problem))
        {
            LeaveForFault($"the state it sent is damaged: {problem}", effects);
            return;
        }

        effects.Add(new ZabEffect.SnapshotInstallChunk(m.Data));
        Send(new ZabMessage.SnapshotChunkReceived(m.Index), effects);
        if (!m.Last)
        {
            return;
        }

        try
        {
            History.Install(snapshot.Zxid, snapshot.Writer.Complete, effects);
        }
        catch (FormatException e)
        {
            LeaveForFault($"the state it sent is not complete: {e.Message}", effects);
            return;
        }

        _snapshot = null;
        _stage = Stage.ReceivingLog;
    }

    private void AbandonSnapshot(List<Effect> effects)
    {
        if (_snapshot is not null)
        {
            _snapshot = null;
            effects.Add(new ZabEffect.AbandonSnapshotInstall());
        }
    }

    private void OnProposals(ZabMessage.Proposals m, Now now, List<Effect> effects)
    {
        if (History.FindAppendProblem(m.Txns) is { } refusal)
        {
            LeaveForFault($"its proposals are refused: {refusal}", effects);
            return;
        }

        History.Append(m.Txns, effects);
        if (_stage >= Stage.MakingHistoryDurable)
        {
            OnCommitted(m.Committed, now, effects);
        }
    }

    private void OnNewLeader(ZabMessage.NewLeader m, Now now, List<Effect> effects)
    {
        if (m.Epoch != History.AcceptedEpoch || m.LastZxid != History.LastLogged)
        {
            LeaveForFault($"its history ends with {m.LastZxid} in epoch {m.Epoch}, but {History.LastLogged} in epoch {History.AcceptedEpoch} has arrived", effects);
            return;
        }

        _historyEnd = m.LastZxid;
        _awaitedToken = History.LastToken;
        _stage = Stage.MakingHistoryDurable;
        Proceed(now, effects);
    }

    /// <summary>
    /// Continues when the data that the present stage needs is durable: first the history, then the epoch. The acknowledgement follows. So a server that
    /// crashes before both are durable does not count toward the quorum of the new epoch.
    /// </summary>
    private void Proceed(Now now, List<Effect> effects)
    {
        if (!IsWaitingForDisk || !History.IsDurable(_awaitedToken))
        {
            return;
        }

        if (_stage == Stage.MakingPromiseDurable)
        {
            _stage = Stage.AwaitingSync;
            Peer.Losses.Announce(_channel, effects);
            Send(new ZabMessage.AckEpoch(History.CurrentEpoch, History.LastLogged, History.OldestLogged, _newlyAccepted, History.AcceptedEpoch), effects);
            Peer.Become(this, ZabPhase.Synchronization, $"promised epoch {History.AcceptedEpoch} to server {_leader}", now, effects);
            return;
        }

        if (_stage == Stage.MakingHistoryDurable)
        {
            _stage = Stage.MakingEpochDurable;
            if (History.CurrentEpoch < History.AcceptedEpoch)
            {
                Peer.Losses.Enter(_leaderLoss, effects);
                _awaitedToken = History.EnterEpoch(History.AcceptedEpoch, effects);
                return;
            }
        }

        _stage = Stage.AwaitingUpToDate;
        _acked = History.LastDurable;
        Send(new ZabMessage.AckNewLeader(_acked), effects);
    }

    private void OnUpToDate(ZabMessage.UpToDate m, Now now, List<Effect> effects)
    {
        if (m.Committed < _historyEnd)
        {
            LeaveForFault($"it declares this server up to date at {m.Committed}, before {_historyEnd}", effects);
            return;
        }

        _stage = Stage.Serving;
        OnCommitted(m.Committed, now, effects);
        if (!Peer.IsLeaving)
        {
            Peer.Become(this, ZabPhase.Broadcast, $"up to date with server {_leader} at {m.Committed}", now, effects);
            Relabel(now, effects);
        }
    }

    /// <summary>Applies committed transactions. Before UPTODATE it only remembers the commit, because no client may see a state that lacks a part of the synchronized history.</summary>
    private void OnCommitted(Zxid upTo, Now now, List<Effect> effects)
    {
        if (upTo > History.LastLogged)
        {
            LeaveForFault($"it commits {upTo}, but the log ends with {History.LastLogged}", effects);
            return;
        }

        _committed = upTo > _committed ? upTo : _committed;
        if (_stage == Stage.Serving && History.Commit(_committed, now, effects) && Peer.Phase == ZabPhase.Broadcast)
        {
            Relabel(now, effects);
        }
    }

    private void OnLeaderAck(Zxid upTo, Now now, List<Effect> effects)
    {
        if (upTo > History.LastLogged)
        {
            LeaveForFault($"it acknowledges {upTo}, but the log ends with {History.LastLogged}", effects);
            return;
        }

        _durableAtLeader = upTo > _durableAtLeader ? upTo : _durableAtLeader;
        CountWithLeader(now, effects);
    }

    /// <summary>
    /// Commits the transactions that are durable both here and on the leader. The leader sends its acknowledgements only to a learner that forms a quorum with
    /// the leader, so these transactions are committed even if the leader has not counted them yet.
    /// </summary>
    private void CountWithLeader(Now now, List<Effect> effects)
    {
        var both = _durableAtLeader < History.LastDurable ? _durableAtLeader : History.LastDurable;
        if (both > _committed)
        {
            OnCommitted(both, now, effects);
        }
    }

    private void Relabel(Now now, List<Effect> effects)
    {
        var label = LabelNow();
        if (label != _label)
        {
            _label = label;
            Peer.Become(this, ZabPhase.Broadcast, $"configuration {Peer.Configuration.Version} makes this server {label}", now, effects);
        }
    }
}

/// <summary>
/// Adapts the time after which a silent leader is considered lost: three times the longest silence of the last 30 to 60 seconds. So a leader on a busy
/// machine gets more time than one that always sends its heartbeats punctually.
/// </summary>
/// <param name="options">Provides the heartbeat interval and the sync timeout, which the adapted timeout never exceeds.</param>
internal sealed class AdaptiveLeaderTimeout(ZabOptions options)
{
    private const int Period = 30_000;

    /// <summary>The initial period in ms during which the timeout is not adapted, because a new leader is busy with one-time work.</summary>
    private const int WarmUpTime = 3_000;

    private const int Factor = 3;

    private long _since = long.MaxValue;
    private long _periodSince;
    private long _longest;
    private long _longestBefore;

    /// <summary>The silence in ms after which the leader is considered lost.</summary>
    public long Timeout { get; private set; } = options.SyncTimeout;

    /// <summary>Records a message from the leader.</summary>
    /// <param name="silence">Milliseconds since the previous message.</param>
    /// <param name="now">The monotonic time in ms.</param>
    public void Record(long silence, long now)
    {
        if (!options.LearnsSilence)
        {
            return;
        }

        if (_since == long.MaxValue)
        {
            _since = _periodSince = now;
        }

        var isLonger = silence > _longest;
        _longest = isLonger ? silence : _longest;
        var isOver = now - _periodSince >= Period;
        if (isOver)
        {
            (_longestBefore, _longest, _periodSince) = (_longest, 0, now);
        }

        if ((isLonger || isOver || Timeout == options.SyncTimeout) && now - _since >= WarmUpTime)
        {
            // At least three and a half heartbeat intervals, so that one heartbeat may be lost and the next may be late.
            var min = options.HeartbeatInterval * 7L / 2;
            Timeout = Math.Min(options.SyncTimeout, Math.Max(min, Factor * Math.Max(_longest, _longestBefore)));
        }
    }
}

/// <summary>Receives a state from the leader and builds it beside the present one.</summary>
internal sealed class SnapshotReceiver(Zxid zxid, IStateWriter writer)
{
    private int _next;

    public Zxid Zxid { get; } = zxid;

    public IStateWriter Writer { get; } = writer;

    public bool TryWrite(ZabMessage.SnapshotChunk chunk, out string problem)
    {
        if (chunk.Index != _next)
        {
            problem = $"chunk {chunk.Index} arrived instead of {_next}";
            return false;
        }

        try
        {
            Writer.Write(chunk.Data.Span);
        }
        catch (FormatException e)
        {
            problem = e.Message;
            return false;
        }

        _next++;
        problem = "";
        return true;
    }
}
