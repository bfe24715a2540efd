using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks ZAB's properties (DSN 2011, section III) after every step, against everything that the servers have passed to their disks. It stores the committed
/// sequence of the run, and the predecessor of each transaction at its leader. Every log must agree with both.
/// </summary>
/// <remarks>
/// The sequence only grows, except when the operator declares a loss, or a standby commits a copy of the other
/// ensemble's state.
/// The properties are integrity, total order, agreement, local and global primary order, and primary integrity. A
/// committed transaction is on the disks of a quorum, and in the log of every later leader. An epoch has one leader; a
/// quorum has promised it, and has stored its history before it serves.
/// </remarks>
internal sealed class BroadcastChecker(EventLoop loop, QuorumConfiguration configuration)
{
    private readonly Dictionary<QuorumConfiguration, QuorumRule> _rules = new(ReferenceEqualityComparer.Instance);
    private readonly Dictionary<ServerId, ServerView> _views = [];
    private readonly Dictionary<Zxid, ProposedTxn> _proposed = [];
    private readonly Dictionary<Epoch, (ServerId Server, int Core)> _leaders = [];
    private readonly Dictionary<Zxid, int> _places = [];
    private readonly List<CommittedTxn> _committed = [];
    private readonly Dictionary<Epoch, Zxid> _ends = [];
    private readonly Dictionary<Zxid, ProposedTxn> _everCommitted = [];
    private readonly Dictionary<Zxid, Epoch> _copiedIn = [];
    private readonly HashSet<ProposedTxn> _copiedStates = [];
    private readonly HashSet<(ServerId, Epoch)> _promises = [];
    private readonly List<ServerId> _holders = [];
    private QuorumConfiguration? _committedIn;
    private Zxid _inherited;

    /// <summary>Raised when the end of <see cref="Sequence"/> was removed.</summary>
    public event Action? Shortened;

    /// <summary>The checker of the other ensemble of a pair, whose committed transactions a leader may copy.</summary>
    public BroadcastChecker? Source { get; set; }

    /// <summary>Raised for the epoch of each established leader.</summary>
    public event Action<Epoch>? Established;

    /// <summary>Raised for each transaction when its leader proposes it.</summary>
    public event Action<ServerId, Txn>? Proposed;

    /// <summary>Raised for each transaction when the first server commits it, in order.</summary>
    public event Action<CommittedTxn>? Committed;

    /// <summary>The committed sequence.</summary>
    public IReadOnlyList<CommittedTxn> Sequence => _committed;

    /// <summary>The last committed transaction.</summary>
    public Zxid LastCommitted => _committed.Count > 0 ? _committed[^1].Txn.Zxid : Zxid.Zero;

    /// <summary>The number of epochs with an established leader.</summary>
    public int Epochs => _leaders.Count;

    /// <summary>The number of truncated logs.</summary>
    public int Truncations { get; private set; }

    /// <summary>The number of installed snapshots.</summary>
    public int Installs { get; private set; }

    /// <summary>The number of times that the witness has sent a leader committed transactions.</summary>
    public int TakenFromWitness { get; private set; }

    /// <summary>Whether the transaction is in the committed sequence.</summary>
    public bool IsCommitted(Zxid zxid) => zxid == Zxid.Zero || _places.ContainsKey(zxid);

    /// <summary>Whether the transaction was ever committed here, even if it was lost later.</summary>
    public bool WasCommitted(Zxid zxid) => zxid <= _inherited || _everCommitted.ContainsKey(zxid);

    /// <summary>Before the first start: accepts an existing history, as one transaction without a payload.</summary>
    public void Inherit(Zxid last)
    {
        _inherited = last;
        Commit(new ProposedTxn(new Txn(last, TxnKind.Application, default), null, default), last.Epoch);
    }

    /// <summary>Called when the operator gives up everything but the history that ends with a transaction.</summary>
    public void DeclareLoss(Zxid kept)
    {
        var last = _proposed.GetValueOrDefault(kept);
        while (last is not null && !IsInSequence(last))
        {
            last = last.Parent;
        }

        _committedIn = null;
        Shorten(last);
    }

    /// <summary>Called when a server that is down has got other data, whose epochs may be lower.</summary>
    public void DiskReplaced(ServerId server) => _views.Remove(server);

    /// <summary>Called when a server has started from its disk.</summary>
    public void Started(ICheckedServer server)
    {
        var view = View(server.Id);
        view.Log.Load(server.Image);
        view.Core = server.Core;
        view.Up = true;
        view.Committed = Zxid.Zero;
        view.Leading = null;
        view.EndedDiscovery = null;
        Require(server.Image.CurrentEpoch <= server.Image.AcceptedEpoch, "epochs", server.Id, $"came back with current epoch {server.Image.CurrentEpoch} beyond accepted {server.Image.AcceptedEpoch}");
        Require(server.Image.Last.Epoch <= server.Image.AcceptedEpoch, "epochs", server.Id, $"came back with {server.Image.Last} beyond its accepted epoch {server.Image.AcceptedEpoch}");
    }

    /// <summary>Called when a server has lost its memory.</summary>
    public void Stopped(ServerId server) => View(server).Up = false;

    /// <summary>Checks a step of a replica.</summary>
    public void Stepped(ICheckedServer server, ReplicaStatus status, IReadOnlyList<Effect> effects)
    {
        var view = View(server.Id);
        view.Led = view.Leading;
        CheckPromise(server, view, status);
        CheckLeader(server, view, status);
        for (var i = 0; i < effects.Count; i++)
        {
            if (effects[i] is ZabEffect effect)
            {
                CheckEffect(server, view, effect);
            }
        }

        CheckCommit(server, view, status);
        CheckServing(server, status);
        Require(status.AcceptedEpoch >= view.Accepted, "epochs", server.Id, $"accepted epoch fell from {view.Accepted} to {status.AcceptedEpoch}");
        Require(status.CurrentEpoch >= view.Current, "epochs", server.Id, $"current epoch fell from {view.Current} to {status.CurrentEpoch}");
        Require(status.CurrentEpoch <= status.AcceptedEpoch, "epochs", server.Id, $"current epoch {status.CurrentEpoch} beyond accepted {status.AcceptedEpoch}");
        var rebuilds = status.LastApplied > status.LastLogged && effects.Any(e => e is ZabEffect.Restart);
        Require(rebuilds || status.LastApplied <= status.LastLogged, "one apply path", server.Id, $"applied {status.LastApplied} beyond its log {status.LastLogged}");
    }

    /// <summary>Checks a server's durable data after a change.</summary>
    public void DiskChanged(ICheckedServer server)
    {
        var view = View(server.Id);
        view.Accepted = server.Image.IsReplaced ? Epoch.None : view.Accepted;
        Require(server.Image.AcceptedEpoch >= view.Accepted, "epochs", server.Id, $"its accepted epoch on disk fell from {view.Accepted} to {server.Image.AcceptedEpoch}");
        Require(server.Image.CurrentEpoch >= view.Current || server.Image.Lost is not null, "epochs", server.Id, $"its current epoch on disk fell from {view.Current} to {server.Image.CurrentEpoch}");
        if (server.Image.AcceptedEpoch > view.Accepted)
        {
            _promises.Add((server.Id, server.Image.AcceptedEpoch));
        }

        view.Accepted = server.Image.AcceptedEpoch;
        view.Current = server.Image.CurrentEpoch;
        RequireDurable(server.Id);
    }

    /// <summary>The servers whose disks count for quorums; set before the run.</summary>
    public IReadOnlyList<ICheckedServer> Disks { get; set; } = [];

    private static void Require(bool condition, string property, ServerId server, [System.Runtime.CompilerServices.InterpolatedStringHandlerArgument(nameof(condition))] ref InvariantMessage message)
    {
        if (!condition)
        {
            throw new PropertyViolatedException(property, $"server {server} {message.ToString()}");
        }
    }

    private ServerView View(ServerId id)
    {
        if (!_views.TryGetValue(id, out var view))
        {
            _views.Add(id, view = new ServerView());
        }

        return view;
    }

    private void CheckPromise(ICheckedServer server, ServerView view, ReplicaStatus status)
    {
        var ended = status.Role == ReplicaRole.Leading && status.Phase != ZabPhase.Discovery;
        if (ended && view.EndedDiscovery != status.CurrentEpoch)
        {
            RequirePromises(server, status.CurrentEpoch);
        }

        view.EndedDiscovery = ended ? status.CurrentEpoch : null;
    }

    private void RequirePromises(ICheckedServer server, Epoch epoch)
    {
        var promised = Disks.Where(d => d.Image.AcceptedEpoch >= epoch || Acknowledged(d).AcceptedEpoch >= epoch
            || _promises.Contains((d.Id, epoch))).Select(d => d.Id).ToList();
        Require(
            RuleOf(server.ReplicaQuorum).IsQuorum(promised), "promises are durable", server.Id,
            $"ends discovery of epoch {epoch}, which only {string.Join(", ", promised)} have durably promised");
    }

    private void CheckServing(ICheckedServer server, ReplicaStatus status)
    {
        if (status.Phase == ZabPhase.Broadcast)
        {
            Require(status.LastApplied == status.LastCommitted, "serves all committed data", server.Id, $"serves with {status.LastApplied} applied and {status.LastCommitted} committed");
            var needed = LastCommittedBefore(status.CurrentEpoch);
            Require(status.LastCommitted >= needed, "serves all committed data", server.Id, $"serves in epoch {status.CurrentEpoch} with {status.LastCommitted}, but {needed} was committed before");
        }
    }

    private void CheckLeader(ICheckedServer server, ServerView view, ReplicaStatus status)
    {
        if (status.Role != ReplicaRole.Leading || status.Phase != ZabPhase.Broadcast)
        {
            view.Leading = null;
            return;
        }

        if (view.Leading != status.CurrentEpoch)
        {
            CheckNewLeader(server, view, status.CurrentEpoch);
        }
    }

    private void CheckNewLeader(ICheckedServer server, ServerView view, Epoch epoch)
    {
        view.Leading = epoch;
        var me = (server.Id, server.Core);
        Require(_leaders.TryAdd(epoch, me) || _leaders[epoch] == me, "one leader per epoch", server.Id, $"leads epoch {epoch}, which server {_leaders[epoch].Server} led");
        var needed = LastCommittedBefore(epoch);
        Require(view.Log.Contains(needed), "leader has all committed", server.Id, $"leads epoch {epoch} without {needed} which is committed; its log ends at {view.Log.Last}");
        var last = view.Log.Last;
        var ready = Disks.Where(d => Acknowledged(d) is var image && image.CurrentEpoch >= epoch && (image.Covers(last) || image.CurrentEpoch > epoch)).Select(d => d.Id).ToList();
        Established?.Invoke(epoch);
        Require(
            RuleOf(server.ReplicaQuorum).IsQuorum(ready), "epoch durable before serving", server.Id,
            $"leads epoch {epoch} from {last} on, but only servers {string.Join(", ", ready)} have made both durable");
    }

    // A slow leader may be established after a later epoch has started. It only needs the transactions committed before its own epoch.
    private Zxid LastCommittedBefore(Epoch epoch)
    {
        if (_committed.Count == 0 || _committed[^1].Epoch < epoch)
        {
            return LastCommitted;
        }

        if (_ends.TryGetValue(epoch, out var known))
        {
            return known;
        }

        var i = _committed.Count - 1;
        while (i >= 0 && _committed[i].Epoch >= epoch)
        {
            i--;
        }

        return _ends[epoch] = i >= 0 ? _committed[i].Txn.Zxid : Zxid.Zero;
    }

    private void CheckEffect(ICheckedServer server, ServerView view, ZabEffect effect)
    {
        switch (effect)
        {
            case ZabEffect.Append append:
                CheckToken(server, view, append.Token);
                foreach (var txn in append.Txns)
                {
                    CheckAppend(server, view, txn);
                }

                break;
            case ZabEffect.TruncateLog truncate:
                CheckToken(server, view, truncate.Token);
                Truncations++;
                Require(view.Log.Contains(truncate.KeepUpTo), "truncation", server.Id, $"truncates its log after {truncate.KeepUpTo}, which it does not have");
                CheckLoss(server, view, truncate.KeepUpTo, "truncates its log");
                view.Log.Truncate(truncate.KeepUpTo);
                break;
            case ZabEffect.CommitSnapshotInstall install:
                CheckToken(server, view, install.Token);
                Installs++;
                CheckLoss(server, view, install.Zxid, "installs a received state");
                if (view.Led is not null && Source?._everCommitted.GetValueOrDefault(install.Zxid) is { } copied)
                {
                    _copiedStates.Add(_proposed[install.Zxid] = copied);
                }

                Require(
                    install.Zxid <= _inherited || _proposed.ContainsKey(install.Zxid), "integrity", server.Id,
                    $"installs a state at {install.Zxid}, which no leader proposed");
                view.Log.Install(install.Zxid);
                break;
            case ZabEffect.WriteAcceptedEpoch accepted:
                CheckToken(server, view, accepted.Token);
                break;
            case ZabEffect.WriteLoss loss:
                CheckToken(server, view, loss.Token);
                break;
            case ZabEffect.WriteHistoryId history:
                CheckToken(server, view, history.Token);
                var isOnly = IsOnly(history.Id, view.Log.Last);
                Require(isOnly, "a history has one identity", server.Id, $"stores a second one, {history.Id}");
                break;
            case ZabEffect.WriteCurrentEpoch current:
                CheckToken(server, view, current.Token);
                break;
            case ZabEffect.Send { Envelope.Message: ZabMessage.HistoryPart { Txns: [var first, ..] } }:
                TakenFromWitness += IsCommitted(first.Zxid) ? 1 : 0;
                break;
            default:
                break;
        }
    }

    private bool IsOnly(HistoryId id, Zxid last) => Disks.All(d => MayCoexist(d.Image, id, last));

    /// <summary>A history that has begun without its first leader's identity adopts it as not original.</summary>
    private static bool MayCoexist(DiskImage other, HistoryId id, Zxid last) =>
        other.HistoryId == HistoryId.None || other.HistoryId == id
        || (other.HistoryId == id.WithOriginal(!id.IsOriginal) && (id.IsOriginal ? last : other.Last) == Zxid.Zero);

    private static void CheckToken(ICheckedServer server, ServerView view, long token)
    {
        Require(server.Core != view.TokenCore || token > view.Token, "disk tokens grow", server.Id, $"used token {token} after {view.Token}");
        view.TokenCore = server.Core;
        view.Token = token;
    }

    private void CheckAppend(ICheckedServer server, ServerView view, Txn txn)
    {
        var previous = view.Log.Last;
        Require(previous.IsDirectlyBefore(txn.Zxid), "local primary order", server.Id, $"logs {txn.Zxid} after {previous}");
        if ((view.Leading ?? view.Led) > txn.Zxid.Epoch
            && Source?._everCommitted.GetValueOrDefault(txn.Zxid) is { } copied)
        {
            _proposed[txn.Zxid] = copied;
            var epoch = (view.Leading ?? view.Led).GetValueOrDefault();
            _copiedIn[txn.Zxid] = Epoch.Max(epoch, _copiedIn.GetValueOrDefault(txn.Zxid));
        }

        if (txn.Zxid <= _inherited)
        {
            // The simulation that has written it has checked it.
        }
        else if (_proposed.TryGetValue(txn.Zxid, out var known))
        {
            Require(
                AreSame(known.Txn, txn) || (Source is not null && AreSame(StandbyTranslation.Of(known.Txn), txn)),
                "integrity", server.Id, $"logs {txn.Zxid} with other bytes than server {known.Proposer} proposed");
            Require(known.Previous == previous, "total order", server.Id, $"logs {txn.Zxid} after {previous}; its leader had {known.Previous} before it");
        }
        else
        {
            var leads = view.Leading == txn.Zxid.Epoch || view.Led == txn.Zxid.Epoch;
            Require(leads, "primary integrity", server.Id, $"logs {txn.Zxid}, which no leader proposed, and does not lead its epoch");
            _proposed.Add(txn.Zxid, new ProposedTxn(txn, _proposed.GetValueOrDefault(previous), server.Id));
            Proposed?.Invoke(server.Id, txn);
        }

        view.Log.Append(txn.Zxid);
    }

    private void CheckLoss(ICheckedServer server, ServerView view, Zxid keep, string what)
    {
        var lost = view.Log.FirstAfter(keep);
        if (lost < view.Log.Zxids.Count && !IsAbandonedCopy(server, view, view.Log.Zxids[lost]))
        {
            var first = view.Log.Zxids[lost];
            Require(!_places.ContainsKey(first), "committed transactions are never truncated", server.Id, $"{what} at {keep} and so loses {first}, which is committed");
        }
    }

    /// <summary>
    /// A standby's leader copies a transaction again, with the same zxid, if the copy of an earlier leader has reached
    /// no quorum. A server that has not entered the new epoch has no part in that commit, and may drop its old copy.
    /// </summary>
    private bool IsAbandonedCopy(ICheckedServer server, ServerView view, Zxid zxid) =>
        _copiedIn.TryGetValue(zxid, out var epoch) && Acknowledged(server).CurrentEpoch < epoch
        && view.Committed < zxid && _places.TryGetValue(zxid, out var place) && epoch <= _committed[place].Epoch;

    private void CheckCommit(ICheckedServer server, ServerView view, ReplicaStatus status)
    {
        var now = status.LastCommitted;
        if (now == view.Committed)
        {
            return;
        }

        Require(now > view.Committed, "commits never fall", server.Id, $"had committed {view.Committed} and now {now}");
        view.Committed = now;
        Require(view.Log.Contains(now), "agreement", server.Id, $"commits {now}, which is not in its log that ends at {view.Log.Last}");
        if (now <= LastCommitted)
        {
            Require(
                WasCommitted(now) || now.Counter == 0, "agreement", server.Id,
                $"commits {now}, which the ensemble skipped on its way to {LastCommitted}");
            return;
        }

        Require(view.Log.Contains(LastCommitted), "agreement", server.Id, $"commits {now} without {LastCommitted}, which is committed");
        var chain = new Stack<ProposedTxn>();
        var common = _proposed[now];
        for (; common is not null && !IsInSequence(common); common = common.Parent)
        {
            chain.Push(common);
        }

        if (chain.Peek() is var first && first.Previous != LastCommitted)
        {
            Require(
                chain.Any(_copiedStates.Contains), "total order", server.Id,
                $"commits {first.Txn.Zxid} after {LastCommitted}; its leader had {first.Previous} before it");
            Shorten(common);
        }

        while (chain.TryPop(out var txn))
        {
            var isCopied = Source?._everCommitted.GetValueOrDefault(txn.Txn.Zxid) == txn;
            Commit(txn, isCopied ? status.CurrentEpoch : txn.Txn.Zxid.Epoch);
        }

        // Once a list has committed something, the quorums of earlier lists no longer count.
        var used = server.ReplicaQuorum ?? configuration;
        _committedIn = _committedIn?.Version > used.Version ? _committedIn : used;
        RequireDurable(server.Id);
    }

    private static bool AreSame(Txn a, Txn b) => a.Kind == b.Kind && a.Payload.Span.SequenceEqual(b.Payload.Span);

    private bool IsInSequence(ProposedTxn txn) =>
        _places.TryGetValue(txn.Txn.Zxid, out var place) && ReferenceEquals(_committed[place].Txn, txn.Txn);

    private void Commit(ProposedTxn txn, Epoch epoch)
    {
        _places.Add(txn.Txn.Zxid, _committed.Count);
        _everCommitted[txn.Txn.Zxid] = _proposed[txn.Txn.Zxid] = txn;
        _committed.Add(new CommittedTxn(txn.Txn, loop.Now, epoch));
        Committed?.Invoke(_committed[^1]);
    }

    private void Shorten(ProposedTxn? last)
    {
        var count = last is null ? 0 : _places[last.Txn.Zxid] + 1;
        _committed[count..].ForEach(lost => _places.Remove(lost.Txn.Zxid));
        _committed.RemoveRange(count, _committed.Count - count);
        _ends.Clear();
        Shortened?.Invoke();
    }

    internal LogView LogOf(ServerId server) => View(server).Log;

    internal QuorumRule RuleOf(QuorumConfiguration? used) =>
        _rules.GetValueOrDefault(used ??= configuration) ?? (_rules[used] = new QuorumRule(used.Members));

    // The data that a disk had before it was damaged was acknowledged, so it counts towards a quorum. Data that is copied to the disk later counts
    // only when the copy is complete.
    private static DiskImage Acknowledged(ICheckedServer server) => server.Image.Lost ?? server.Image;

    private void RequireDurable(ServerId server)
    {
        _holders.Clear();
        for (var i = 0; i < Disks.Count; i++)
        {
            if (Acknowledged(Disks[i]).Covers(LastCommitted))
            {
                _holders.Add(Disks[i].Id);
            }
        }

        Require(
            _committedIn is null || RuleOf(_committedIn).IsQuorum(_holders), "committed is durable", server,
            $"made a change after which {LastCommitted} is durable only on servers {string.Join(", ", _holders)}");
    }

    private sealed class ServerView
    {
        public LogView Log { get; } = new();

        public bool Up { get; set; }

        public int Core { get; set; }

        public Zxid Committed { get; set; }

        public Epoch? Leading { get; set; }

        public Epoch? EndedDiscovery { get; set; }

        public Epoch? Led { get; set; }

        public Epoch Accepted { get; set; }

        public Epoch Current { get; set; }

        public int TokenCore { get; set; }

        public long Token { get; set; }
    }
}
