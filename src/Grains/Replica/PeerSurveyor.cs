using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Asks each connected server what it has of the tree, until the core knows that both have one history. A healthy
/// ensemble therefore sends no queries. Each load of the replica has its own instance, used by the event loop only.
/// </summary>
internal sealed class PeerSurveyor(
    TreeContext context, ReplicaCore core, InputQueue<object> queue, Action<ReplicaInput> step)
{
    private const int FirstPause = 25;
    private const int LongestPause = 1_000;

    private readonly Dictionary<ServerId, PeerQuery> _queries = [];

    /// <summary>Reports the servers that have connected or disconnected since the last call.</summary>
    public void OnPeersChanged()
    {
        foreach (var ended in _queries.Values.Where(q => q.Down.IsCancellationRequested).ToList())
        {
            _queries.Remove(ended.Peer);
            Report(ended.Peer, null);
        }

        var known = context.Ensemble.Quorum.Members.Select(m => m.Id).Union(context.Silos.All.Select(s => s.Key));
        foreach (var peer in known.Where(p => p != context.Self && !_queries.ContainsKey(p)))
        {
            if (context.Liveness.DownToken(peer) is { IsCancellationRequested: false } down)
            {
                Report(peer, new ReplicaSummary(peer, ReplicaCondition.Unknown));
                _ = AskAsync(_queries[peer] = new PeerQuery(peer, down));
            }
        }
    }

    /// <summary>Passes an answer to the core, unless it belongs to an earlier connection or load.</summary>
    public void OnAnswered(PeerQuery query, ReplicaSummary summary)
    {
        if (_queries.GetValueOrDefault(query.Peer) != query || query.Down.IsCancellationRequested)
        {
            return;
        }

        Report(query.Peer, summary);
        if (core.NeedsSurvey(query.Peer))
        {
            query.Pause = Math.Clamp(2 * query.Pause, FirstPause, LongestPause);
            _ = AskAsync(query);
        }
    }

    private void Report(ServerId peer, ReplicaSummary? summary) => step(new ReplicaInput.Zab(
        new ZabInput.PeerSurveyed(peer, summary) { IsElsewhere = context.Ensemble.Loss.IsElsewhere(peer) }));

    private async Task AskAsync(PeerQuery query)
    {
        await Task.Delay(query.Pause).ConfigureAwait(ConfigureAwaitOptions.ForceYielding);

        // During a migration, the servers replace their root trees one after another.
        var summary = context.OutsideLeader is { IsActive: true }
            ? new ReplicaSummary(query.Peer, ReplicaCondition.Unknown)
            : await EnsembleStatusPoll.SummarizeAsync(context, query.Peer);
        queue.Add(new ReplicaEvent.PeerAnswered(query, summary));
    }
}

/// <summary>The queries to a peer during one connection.</summary>
internal sealed class PeerQuery(ServerId peer, CancellationToken down)
{
    public ServerId Peer => peer;

    public CancellationToken Down => down;

    /// <summary>The time in ms before the next query.</summary>
    public int Pause { get; set; }
}
