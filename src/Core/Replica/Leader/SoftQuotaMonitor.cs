using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Detects on the leader when a change leaves a subtree above a soft limit of its quota, and reports each exceeded
/// limit at most once in <see cref="Interval"/>.
/// </summary>
/// <param name="state">The state with the change applied.</param>
internal sealed class SoftQuotaMonitor(ReplicaState state)
{
    /// <summary>Milliseconds for which an exceeded limit is not reported again.</summary>
    internal const int Interval = 60_000;

    private const int MaxRemembered = 10_000;
    private readonly Dictionary<(string Path, bool IsBytes), long> _lastReported = [];
    private readonly List<(byte[] Path, bool Created)> _changed = [];
    private readonly List<Effect> _effects = [];

    /// <summary>Records that the current transaction creates a node or replaces its data.</summary>
    /// <param name="path">The node.</param>
    /// <param name="created">Whether the node is new. Otherwise only the number of bytes has changed.</param>
    public void Changed(ReadOnlySpan<byte> path, bool created)
    {
        if (!state.Tree.Quotas.IsEmpty)
        {
            _changed.Add((path.ToArray(), created));
        }
    }

    /// <summary>Checks the changed nodes. To be called when the transaction is applied and the usage of subtrees is up to date.</summary>
    /// <param name="now">Monotonic ms.</param>
    public void Check(long now)
    {
        foreach (var (path, created) in _changed)
        {
            Check(path, created, now);
        }

        _changed.Clear();
    }

    /// <summary>Appends the reports of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_effects);
        _effects.Clear();
    }

    private void Check(ReadOnlySpan<byte> path, bool created, long now)
    {
        var book = state.Tree.Quotas;
        var length = path.Length;
        while (book.TryFind(path, ref length, out var usage))
        {
            var top = path[..length];
            var limits = book.LimitsOf(top);
            if (created && limits.Count > -1 && usage.Count > limits.Count)
            {
                Report(top, isBytes: false, usage.Count, limits.Count, now);
            }

            if (limits.Bytes > -1 && usage.Bytes > limits.Bytes)
            {
                Report(top, isBytes: true, usage.Bytes, limits.Bytes, now);
            }

            length = top.LastIndexOf((byte)'/');
        }
    }

    private void Report(ReadOnlySpan<byte> top, bool isBytes, long used, long limit, long now)
    {
        var key = (Encoding.UTF8.GetString(top), isBytes);
        if (_lastReported.TryGetValue(key, out var reported) && now - reported < Interval)
        {
            return;
        }

        if (_lastReported.Count >= MaxRemembered)
        {
            _lastReported.Clear();
        }

        _lastReported[key] = now;
        _effects.Add(new ReplicaEffect.SoftQuotaExceeded(key.Item1, isBytes, used, limit));
    }
}
