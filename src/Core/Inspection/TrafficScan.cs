using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Inspection;

/// <summary>Sums up the sampled operations of this server's clients during the last minute.</summary>
internal sealed class TrafficScan : TreeScan
{
    private readonly TrafficSamplers _samplers;
    private readonly ReplicaState _state;
    private readonly long _now;
    private readonly List<TrafficRow> _rows = [];

    internal TrafficScan(ReplicaState state, Credentials caller, TrafficSamplers samplers, long now)
        : base(state.Tree, caller) => (_state, _samplers, _now) = (state, samplers, now);

    /// <summary>Returns the busiest clients and paths.</summary>
    public TrafficReport GetResult(TrafficOrder order, int limit)
    {
        var samples = _rows.GroupBy(TrafficReport.KeyOfClient).Select(Confirmed);
        var clients = samples.Select(rows => TrafficRow.Sum(rows) with
        {
            Path = TrafficReport.Fold(rows).MaxBy(p => p.Rank(order))?.Path,
            Client = rows.MaxBy(r => r.Client!.Order)!.Client,
            EndedSessions = rows.Where(r => r.EndedSessions > 0).DistinctBy(r => r.Client!.Session).Count(),
        });
        return TrafficReport.Merge([new(TrafficRow.Sum(_rows), [.. clients], [.. _rows])], order, limit);
    }

    private protected override IEnumerable<int> Run()
    {
        var (last, elapsed) = Math.DivRem(_now, TrafficSampler.PeriodLength);
        foreach (var sampler in new[] { _samplers.Reads, _samplers.Writes, _samplers.Events })
        {
            for (var age = 0; age < TrafficSampler.Periods; age++)
            {
                // Only a part of the oldest period lies within the minute.
                var share = age < TrafficSampler.Periods - 1 ? 1 : 1 - ((double)elapsed / TrafficSampler.PeriodLength);
                foreach (var (client, path, bytes, count) in sampler.Read(last - age))
                {
                    _rows.Add(new TrafficRow(
                        sampler == _samplers.Reads ? share * count : 0,
                        sampler == _samplers.Writes ? share * count : 0,
                        share * count * bytes,
                        sampler == _samplers.Events ? share * count : 0,
                        path is [] ? null : VisiblePart(path),
                        client,
                        _state.Sessions.Contains(client.Session) ? 0 : 1));
                    if (Spend(4 * CostOfNode))
                    {
                        yield return Pause;
                    }
                }
            }
        }
    }

    /// <summary>Counts a client's only sample of a kind once. In a flood it could stand for thousands.</summary>
    private static List<TrafficRow> Confirmed(IEnumerable<TrafficRow> samples) =>
    [
        .. from kind in samples.GroupBy(s => (s.Reads > 0, s.Writes > 0))
           from s in kind
           let n = kind.Count() > 1 ? 1 : Math.Max(1, s.Reads + s.Writes + s.Events)
           select s with { Reads = s.Reads / n, Writes = s.Writes / n, Bytes = s.Bytes / n, Events = s.Events / n },
    ];

    private string VisiblePart(ReadOnlySpan<byte> path)
    {
        var known = path.Length < TrafficSampler.MaxPath ? path : path[..path.LastIndexOf((byte)'/')];
        var visible = known[..Visibility.VisibleLength(_state, known)];
        return visible.Length == path.Length ? TextOf(path) : TextOf(visible).TrimEnd('/') + "/*";
    }
}
