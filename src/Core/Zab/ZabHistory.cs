using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The state that survives a change of role: the end of the log and how far it is durable, committed and applied, the epochs, and the configurations
/// in force. Only this class emits disk effects and delivers transactions to the application, so that memory and log cannot diverge.
/// </summary>
internal sealed class ZabHistory
{
    private readonly ZabOptions _options;
    private readonly IZabApplication _application;
    private readonly PendingDiskWrites _disk;
    private readonly EmptyReason _emptyReason;
    private long _installToken;

    public ZabHistory(QuorumConfiguration configuration, ZabOptions options, RecoveredHistory recovered, IZabApplication application)
    {
        Check(recovered, application);
        _options = options;
        _application = application;
        Probe = new HashProbe(application);
        _disk = new PendingDiskWrites(recovered.LastLogged);
        AcceptedEpoch = recovered.AcceptedEpoch;
        CurrentEpoch = recovered.CurrentEpoch;
        OldestLogged = recovered.OldestLogged;
        IsLost = recovered.IsLost;
        Id = recovered.Id;
        Loss = recovered.Loss;
        _emptyReason = recovered.EmptyReason;
        Configurations = new ActiveConfigurations(configuration);
        RecentLog = new RecentTxnLog(recovered.LastLogged);
        if (recovered.Recent.Count > 0)
        {
            Fill(recovered.Recent);
        }

        Configurations.Recover(application.Configuration);
    }

    public Epoch AcceptedEpoch { get; private set; }

    public Epoch CurrentEpoch { get; private set; }

    /// <summary>
    /// Whether this server has lost transactions that it acknowledged. It becomes false when the server enters an epoch, because the whole history of
    /// that epoch is then on its disk.
    /// </summary>
    public bool IsLost { get; private set; }

    public HistoryId Id { get; private set; }

    public LossRecord Loss { get; private set; }

    public HistoryOrigin Origin =>
        new(Id, LastLogged != Zxid.Zero, CurrentEpoch == Epoch.None ? _emptyReason : EmptyReason.Unknown)
        {
            Evidence = LacksIdentity ? Evidence.Noted : HistoryId.None,
        };

    /// <summary>The origin for a leader. In a pair, the tree may name the identity of the other ensemble.</summary>
    public HistoryOrigin ReportedOrigin => LacksIdentity && Evidence.OfPair is var ofPair && ofPair != HistoryId.None
        ? Origin with { Evidence = ofPair }
        : Origin;

    public OriginEvidence Evidence => _application.FindEvidence();

    public Zxid LastLogged => RecentLog.Last;

    public Zxid LastCommitted { get; private set; }

    public Zxid LastApplied => _application.LastApplied;

    public Zxid LastDurable => _disk.Durable;

    /// <summary>
    /// The lowest zxid after which the log can be read, and to which it can be truncated. The log on disk may begin later, if
    /// it was purged after this server started.
    /// </summary>
    public Zxid OldestLogged { get; private set; }

    public long LastToken => _disk.LastIssued;

    public RecentTxnLog RecentLog { get; }

    public HashProbe Probe { get; }

    public ActiveConfigurations Configurations { get; }

    public int UncommittedCount => RecentLog.Count - RecentLog.IndexAfter(LastCommitted);

    /// <summary>Whether unapplied transactions are only on disk. Then only a restart can apply them.</summary>
    public bool IsReloadNeeded => RecentLog.Before > LastApplied;

    private bool LacksIdentity => Id == HistoryId.None && LastLogged != Zxid.Zero;

    public bool IsDurable(long token) => _disk.Persisted >= token;

    public bool IsDiskIdle => _disk.IsDrained;

    public long ConfirmedToken => _disk.Persisted;

    /// <summary>Whether a received snapshot is being written, which may take much longer than other writes.</summary>
    public bool IsInstalling => !IsDurable(_installToken);

    public void Confirm(long token) => _disk.Confirm(token);

    /// <summary>Records that the log was purged up to a zxid.</summary>
    public void SetLogStart(Zxid start) => OldestLogged = start > OldestLogged && start <= LastLogged ? start : OldestLogged;

    /// <summary>Checks whether transactions may follow the log. Returns the problem, or null.</summary>
    public string? FindAppendProblem(IReadOnlyList<Txn> txns)
    {
        var last = LastLogged;
        for (var i = 0; i < txns.Count; i++)
        {
            var txn = txns[i];
            if (!last.IsDirectlyBefore(txn.Zxid))
            {
                return $"gap: {txn.Zxid} does not directly follow {last}";
            }

            if (txn.Zxid.Epoch > AcceptedEpoch)
            {
                return $"{txn.Zxid} is of a later epoch than the accepted one, {AcceptedEpoch}";
            }

            if (txn.Kind == TxnKind.Reconfiguration)
            {
                try
                {
                    ActiveConfigurations.Read(txn);
                }
                catch (FormatException e)
                {
                    return $"{txn.Zxid} contains no valid configuration: {e.Message}";
                }
            }

            last = txn.Zxid;
        }

        return null;
    }

    public void Append(IReadOnlyList<Txn> txns, List<Effect> effects)
    {
        for (var i = 0; i < txns.Count; i++)
        {
            var previous = LastLogged;
            Invariant.That(previous.IsDirectlyBefore(txns[i].Zxid), $"{txns[i].Zxid} would leave a gap in the log after {previous}");
            RecentLog.Add(txns[i]);
            Configurations.OnAppended(txns[i], previous);
        }

        effects.Add(new ZabEffect.Append(txns, _disk.Issue(LastLogged)));
    }

    /// <summary>Truncates the log.</summary>
    /// <returns>Whether the application has applied truncated transactions. Only a restart can then make its state match the log.</returns>
    public bool Truncate(Zxid keepUpTo, List<Effect> effects)
    {
        Invariant.That(keepUpTo >= LastCommitted, $"truncating the log after {keepUpTo} would lose transactions committed up to {LastCommitted}");
        Invariant.That(keepUpTo >= OldestLogged, $"the log begins after {OldestLogged} and cannot be truncated after {keepUpTo}");
        RecentLog.CutAfter(keepUpTo);
        Configurations.Cut(keepUpTo);
        _disk.Cut(keepUpTo);
        effects.Add(new ZabEffect.TruncateLog(keepUpTo, _disk.Issue(keepUpTo)));
        return _application.LastApplied > keepUpTo;
    }

    /// <summary>Replaces the state and the log with the leader's snapshot, when all of that has arrived.</summary>
    /// <exception cref="FormatException">The state is incomplete. Nothing has changed.</exception>
    public void Install(Zxid zxid, Action<Zxid> replaceState, List<Effect> effects)
    {
        Invariant.That(zxid >= LastCommitted, $"a state at {zxid} would lose transactions committed up to {LastCommitted}");
        replaceState(zxid);
        Invariant.That(_application.LastApplied == zxid, $"the application is at {_application.LastApplied} after a state at {zxid} was restored");
        RecentLog.Reset(zxid);
        Configurations.Replace(_application.CommittedConfiguration, _application.Configuration);
        OldestLogged = zxid;
        _disk.Replace();
        _installToken = _disk.Issue(zxid);
        effects.Add(new ZabEffect.CommitSnapshotInstall(zxid, _installToken));
    }

    /// <summary>Stores the identity of the history, unless this server has it already.</summary>
    /// <param name="id">The identity.</param>
    /// <param name="effects">Receives the effects.</param>
    /// <param name="isProven">Whether the leader knows that transactions without an identity belong to it.</param>
    public void Identify(HistoryId id, List<Effect> effects, bool isProven = false)
    {
        Invariant.That(MayAdopt(id, isProven), $"transactions of history {Id} would become part of history {id}");
        if (id != Id)
        {
            Id = id;
            effects.Add(new ZabEffect.WriteHistoryId(id, _disk.Issue(LastLogged)));
        }
    }

    /// <summary>Whether <see cref="Identify"/> is permitted.</summary>
    public bool MayAdopt(HistoryId id, bool isProven) => (isProven && LacksIdentity) || !Origin.ConflictsWith(id);

    public void StoreLoss(LossRecord loss, List<Effect> effects)
    {
        Loss = loss;
        effects.Add(new ZabEffect.WriteLoss(loss, _disk.Issue(LastLogged)));
    }

    public long AcceptEpoch(Epoch epoch, List<Effect> effects)
    {
        Invariant.That(epoch > AcceptedEpoch, $"epoch {epoch} does not exceed the accepted one, {AcceptedEpoch}");
        AcceptedEpoch = epoch;
        var token = _disk.Issue(LastLogged);
        effects.Add(new ZabEffect.WriteAcceptedEpoch(epoch, token));
        return token;
    }

    /// <summary>Enters an epoch after its history is durable on this server.</summary>
    public long EnterEpoch(Epoch epoch, List<Effect> effects)
    {
        Invariant.That(epoch > CurrentEpoch && epoch <= AcceptedEpoch, $"epoch {epoch} must lie above {CurrentEpoch} and not above {AcceptedEpoch}");
        if (Loss.Stage == LossStage.Abandoned)
        {
            // The next load must keep the leader's history.
            StoreLoss(Loss with { Stage = LossStage.Recorded }, effects);
        }

        CurrentEpoch = epoch;
        IsLost = false;
        var token = _disk.Issue(LastLogged);
        effects.Add(new ZabEffect.WriteCurrentEpoch(epoch, token));
        return token;
    }

    /// <summary>Commits everything up to a zxid and delivers the transactions that are not applied yet.</summary>
    /// <returns>Whether the committed configuration has changed.</returns>
    public bool Commit(Zxid upTo, Now now, List<Effect> effects)
    {
        Invariant.That(upTo <= LastLogged, $"commit of {upTo}, but the log ends with {LastLogged}");
        if (upTo <= LastCommitted)
        {
            return false;
        }

        LastCommitted = upTo;
        Apply(upTo, now, effects);
        return Configurations.Commit(upTo);
    }

    /// <summary>
    /// On a witness that receives a long history: applies the transactions that are on its disk, so that they can be removed from memory. Like the transactions
    /// that are replayed at startup, they may turn out to be uncommitted. A truncation then makes the witness restart.
    /// </summary>
    public void ApplyUncommitted(Zxid upTo, Now now, List<Effect> effects) => Apply(upTo < LastDurable ? upTo : LastDurable, now, effects);

    /// <summary>
    /// Removes old transactions from memory. Only durable transactions are removed, so that a slow learner can get them from the log. They must also be
    /// applied, unless <paramref name="unapplied"/> is true.
    /// </summary>
    /// <param name="generous">Whether a learner is catching up. Then only the size is limited, not the number.</param>
    /// <param name="needed">The last transaction that all serving learners have been sent, if later ones are deferred; else null.</param>
    /// <param name="unapplied">Whether to remove transactions that are not applied, too: see <see cref="IsReloadNeeded"/>.</param>
    public void Trim(bool generous, Zxid? needed, bool unapplied)
    {
        var limit = LastDurable < LastApplied || unapplied ? LastDurable : LastApplied;
        if (needed < limit)
        {
            limit = needed.Value;
        }

        while (RecentLog.Count > 0
            && RecentLog[0].Zxid <= limit
            && (RecentLog.Bytes > _options.RecentBytes || (!generous && RecentLog.Count > _options.RecentTxns)))
        {
            RecentLog.DropFirst();
        }
    }

    private void Apply(Zxid upTo, Now now, List<Effect> effects)
    {
        Invariant.That(!IsReloadNeeded, $"{LastApplied} is applied, but the log in memory begins after {RecentLog.Before}");
        for (var i = RecentLog.IndexAfter(_application.LastApplied); i < RecentLog.Count && RecentLog[i].Zxid <= upTo; i++)
        {
            _application.Deliver(RecentLog[i], now, effects);
            Invariant.That(
                _application.LastApplied == RecentLog[i].Zxid, $"the application is at {_application.LastApplied} after {RecentLog[i].Zxid} was delivered");
            Probe.OnApplied(RecentLog[i].Zxid);
        }
    }

    private static void Check(RecoveredHistory recovered, IZabApplication application)
    {
        Invariant.That(
            recovered.CurrentEpoch <= recovered.AcceptedEpoch,
            $"the current epoch {recovered.CurrentEpoch} exceeds the accepted one, {recovered.AcceptedEpoch}: an epoch file is older than the other");
        Invariant.That(
            !recovered.IsLost || (recovered.CurrentEpoch == Epoch.None && recovered.LastLogged == Zxid.Zero),
            $"a history that is lost ends with {recovered.LastLogged} in epoch {recovered.CurrentEpoch}");
        Invariant.That(
            recovered.LastLogged.Epoch <= recovered.AcceptedEpoch,
            $"the log ends with {recovered.LastLogged}, after the accepted epoch {recovered.AcceptedEpoch}: the epoch file is older than the log");
        Invariant.That(
            recovered.OldestLogged <= recovered.LastLogged,
            $"the log begins after {recovered.OldestLogged} but ends with {recovered.LastLogged}");
        Invariant.That(
            application.LastApplied == recovered.LastLogged,
            $"the application has applied up to {application.LastApplied}, but the log ends with {recovered.LastLogged}");
        Invariant.That(
            recovered.Recent.Count == 0 || recovered.Recent[^1].Zxid == recovered.LastLogged,
            $"the recent transactions do not end with the log's last, {recovered.LastLogged}");
    }

    private void Fill(IReadOnlyList<Txn> recent)
    {
        // The predecessor of a zxid can be computed only within an epoch. So if the list begins with the first transaction of an epoch, that transaction is
        // dropped and serves as the known predecessor of the next transaction.
        var first = recent[0].Zxid;
        var skip = first.Counter == 1 ? 1 : 0;
        RecentLog.Reset(skip == 1 ? first : new Zxid(first.Value - 1));
        Configurations.OnAppended(recent[0], new Zxid(first.Value - 1));
        for (var i = skip; i < recent.Count; i++)
        {
            var previous = LastLogged;
            Invariant.That(previous.IsDirectlyBefore(recent[i].Zxid), $"the recent transactions leave a gap between {previous} and {recent[i].Zxid}");
            RecentLog.Add(recent[i]);
            if (i > 0)
            {
                Configurations.OnAppended(recent[i], previous);
            }
        }
    }

    /// <summary>
    /// Tracks the disk effects in progress, in order, and the durable end of the log. A confirmation always refers to the log as it is now, so it never marks
    /// a transaction as durable that was truncated in the meantime. The effects of an earlier role precede all effects of later roles.
    /// </summary>
    private sealed class PendingDiskWrites(Zxid durable)
    {
        private readonly Queue<(long Token, Zxid Last)> _pending = new();

        /// <summary>The token of the last effect.</summary>
        public long LastIssued { get; private set; }

        /// <summary>Everything up to this token is durable.</summary>
        public long Persisted { get; private set; }

        /// <summary>The last durable zxid of the present log.</summary>
        public Zxid Durable { get; private set; } = durable;

        public bool IsDrained => Persisted == LastIssued;

        /// <summary>Adds an effect after which the log ends with <paramref name="last"/>.</summary>
        /// <returns>The token of the effect.</returns>
        public long Issue(Zxid last)
        {
            _pending.Enqueue((++LastIssued, last));
            return LastIssued;
        }

        public void Confirm(long token)
        {
            Invariant.That(token <= LastIssued, $"the host confirms disk token {token}, but the last one given is {LastIssued}");
            while (_pending.TryPeek(out var next) && next.Token <= token)
            {
                Durable = _pending.Dequeue().Last;
            }

            Persisted = Math.Max(Persisted, token);
        }

        /// <summary>Handles a truncation: effects in progress no longer confirm anything above <paramref name="keepUpTo"/>.</summary>
        public void Cut(Zxid keepUpTo)
        {
            for (var i = _pending.Count; i > 0; i--)
            {
                var (token, last) = _pending.Dequeue();
                _pending.Enqueue((token, last > keepUpTo ? keepUpTo : last));
            }

            Durable = Durable > keepUpTo ? keepUpTo : Durable;
        }

        /// <summary>Handles a replacement of the log: nothing of the new log is durable until its own effect is confirmed.</summary>
        public void Replace()
        {
            for (var i = _pending.Count; i > 0; i--)
            {
                _pending.Enqueue((_pending.Dequeue().Token, Zxid.Zero));
            }

            Durable = Zxid.Zero;
        }
    }
}

/// <summary>The data that a server finds on its disk when it starts.</summary>
/// <param name="AcceptedEpoch">The last epoch that it promised to a prospective leader.</param>
/// <param name="CurrentEpoch">The last epoch for which it made the history durable; at most <paramref name="AcceptedEpoch"/>.</param>
/// <param name="LastLogged">The last zxid in its log, or of its snapshot if the log is empty.</param>
/// <param name="OldestLogged">The lowest zxid after which the log can be read and to which it can be truncated. The log contains all transactions
/// with a greater zxid, and the state at this zxid can be rebuilt from a snapshot that began at it or before. <see cref="Zxid.Zero"/> if the log is
/// complete.</param>
/// <param name="Recent">The newest transactions of the log, in order, ending with <paramref name="LastLogged"/>; may be empty.</param>
/// <param name="IsLost">Whether this server has lost transactions that it acknowledged. It is excluded from every quorum until it has received a
/// whole history from a leader that was established without it. <paramref name="AcceptedEpoch"/> stays valid.</param>
internal sealed record RecoveredHistory(
    Epoch AcceptedEpoch,
    Epoch CurrentEpoch,
    Zxid LastLogged,
    Zxid OldestLogged,
    IReadOnlyList<Txn> Recent,
    bool IsLost = false)
{
    /// <summary>The identity of the history, if the server has stored one.</summary>
    public HistoryId Id { get; init; }

    /// <summary>Why the server has no data. Ignored if it has entered an epoch.</summary>
    public EmptyReason EmptyReason { get; init; }

    /// <summary>The servers for whose history this one had stopped; empty if it had not.</summary>
    public IReadOnlyList<StoredRival> Rivals { get; init; } = [];

    /// <summary>The last loss that the server has stored.</summary>
    internal LossRecord Loss { get; init; }
}
