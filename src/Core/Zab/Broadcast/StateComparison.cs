using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>On the leader: compares the hashes of the servers' states, and excludes servers that differ.</summary>
/// <remarks>
/// In each round the leader names its last proposal, which no server has passed yet. Each server reports its hash when
/// it has applied exactly that transaction. A server is excluded only if a quorum has reported one other hash, so the
/// remaining servers are a quorum. Witnesses have no state, so they are not asked.
/// </remarks>
internal sealed class StateComparison(ZabPeer peer, LearnerTable learners)
{
    /// <summary>The minimum time in ms between two rounds, unless a learner has joined.</summary>
    private const int Interval = 1_000;

    /// <summary>The time in ms after which a round ends without the missing reports.</summary>
    private const int MaxRoundTime = 10_000;

    private readonly SortedDictionary<ServerId, ulong> _hashes = [];
    private readonly HashSet<ServerId> _awaited = [];
    private Zxid _at;
    private long _begunAt;
    private bool _isConclusive;

    /// <summary>A difference that the last round has found without a quorum for any hash, or null.</summary>
    public string? Undecided { get; private set; }

    /// <summary>Begins a round if one is due. An idle ensemble sends nothing once all hashes are known.</summary>
    public void Tick(Now now, List<Effect> effects)
    {
        if (peer.Phase != ZabPhase.Broadcast || peer.IsLeaving || peer.Application.StateHash is null || !IsDue(now))
        {
            return;
        }

        EndRound();
        (_at, _begunAt, _isConclusive) = (peer.LastProposed, now.Monotonic, true);
        _hashes.Clear();
        _awaited.Add(peer.Self);
        peer.History.Probe.Request(_at);
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i] is var link && CanReport(link))
            {
                link.WasAskedForHash = true;
                _awaited.Add(link.Id);
                link.Channel.Send(new ZabMessage.HashRequest(_at), effects);
            }
        }
    }

    /// <summary>Handles the report of a learner, or of the leader itself.</summary>
    public void OnReport(ServerId server, ZabMessage.HashReport report, List<Effect> effects)
    {
        if (report.At != _at || !_awaited.Remove(server))
        {
            return;
        }

        if (report.Hash is { } hash)
        {
            _hashes[server] = hash;
            ExcludeMinority(effects);
        }
        else
        {
            _isConclusive = false;
        }

        if (_awaited.Count == 0)
        {
            EndRound();
        }
    }

    private static bool CanReport(LearnerProgress link) =>
        link is { State: LearnerProgress.Stage.UpToDate, IsWitness: false };

    private bool IsDue(Now now)
    {
        var (isAnyAsked, isAnyAwaited, isAnyNew) = (false, _awaited.Contains(peer.Self), false);
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i] is var link && CanReport(link))
            {
                isAnyAsked |= link.WasAskedForHash;
                isAnyAwaited |= link.WasAskedForHash && _awaited.Contains(link.Id);
                isAnyNew |= !link.WasAskedForHash;
            }
        }

        var isOutdated = _at != peer.LastProposed || !_isConclusive || _awaited.Count > 0;
        var pause = isAnyAwaited ? MaxRoundTime : Interval;
        return isAnyNew || (isAnyAsked && isOutdated && now.Monotonic - _begunAt >= pause);
    }

    private void ExcludeMinority(List<Effect> effects)
    {
        var groups = _hashes.GroupBy(h => h.Value, h => h.Key).ToList();
        if (groups.Count == 1 || groups.Find(g => peer.History.Configurations.IsQuorum([.. g])) is not { } majority)
        {
            return;
        }

        foreach (var server in groups.Where(g => g != majority).SelectMany(g => g))
        {
            var verdict = new ZabMessage.HashMismatch(_at, _hashes[server], majority.Key);
            _hashes.Remove(server);
            if (server == peer.Self)
            {
                peer.Exclude(verdict);
            }
            else if (learners.TryGet(server, out var link) && link.WasAskedForHash)
            {
                // A learner that has joined again since its report may have another state. It is compared again.
                link.Channel.Send(verdict, effects);
            }
        }
    }

    private void EndRound()
    {
        _awaited.Clear();
        if (_hashes.Values.Distinct().Count() > 1)
        {
            // The zxid and the hashes are omitted, so that the text stays the same while the difference lasts.
            var groups = _hashes.GroupBy(h => h.Value, h => h.Key).Select(g => string.Join(", ", g));
            Undecided = $"the data of server {string.Join(" differs from that of server ", groups)}, and no quorum "
                + "agrees, so all continue to serve. Start the missing servers, or decide which data to keep "
                + "(docs/use/recovery.md)";
        }
        else if (_isConclusive)
        {
            Undecided = null;
        }
    }
}

/// <summary>Takes the hash of the application's state when a given transaction is the last one applied.</summary>
internal sealed class HashProbe(IZabApplication application)
{
    private Zxid? _at;
    private ZabMessage.HashReport? _report;

    /// <summary>Replaces an earlier request.</summary>
    /// <param name="at">The transaction; null only cancels the earlier request.</param>
    public void Request(Zxid? at)
    {
        (_at, _report) = (at, null);
        OnApplied(application.LastApplied);
    }

    public void OnApplied(Zxid zxid)
    {
        if (zxid == _at)
        {
            (_at, _report) = (null, new ZabMessage.HashReport(zxid, application.StateHash));
        }
    }

    /// <summary>Returns the result once, or null.</summary>
    public ZabMessage.HashReport? Take()
    {
        var report = _report;
        _report = null;
        return report;
    }
}
