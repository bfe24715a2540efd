using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Tracks the quorum configurations in force: the committed configuration, and the configuration of each reconfiguration that is logged but not yet
/// committed. A quorum is needed in all of them. A configuration is added when its transaction is appended, is removed when that transaction is truncated,
/// and becomes the committed configuration when that transaction is committed.
/// </summary>
/// <remarks>
/// Servers outside all active lists may follow, but are excluded from all quorums. They cannot end a leadership by a
/// higher accepted epoch: they are rejected until a later epoch. A leader that does not know whether its last
/// reconfiguration is committed needs quorums of both lists.
/// </remarks>
internal sealed class ActiveConfigurations
{
    private readonly List<Entry> _pending = [];
    private Entry _committed;

    public ActiveConfigurations(QuorumConfiguration committed) => _committed = EntryOf(committed, committed.Version, Zxid.Zero);

    /// <summary>Maps each server to its index in <see cref="DurablePositions"/>.</summary>
    public ServerIndexMap ServerIndexes { get; } = new();

    public QuorumConfiguration Committed => _committed.Configuration;

    public bool IsAnyPending => _pending.Count > 0;

    public QuorumConfiguration? LastPending => IsAnyPending ? _pending[^1].Configuration : null;

    /// <summary>Decodes the configuration of a reconfiguration. Its version is the zxid of the transaction.</summary>
    /// <exception cref="FormatException">The payload contains no valid configuration.</exception>
    public static QuorumConfiguration Read(Txn txn) =>
        new(txn.Zxid, QuorumConfigurationCodec.Decode(txn.Payload.Span, out _).Members);

    /// <summary>Records a transaction that was appended to the log.</summary>
    public void OnAppended(Txn txn, Zxid previous)
    {
        if (txn.Kind == TxnKind.Reconfiguration && txn.Zxid > Committed.Version)
        {
            var configuration = Read(txn);
            _pending.Add(EntryOf(configuration, txn.Zxid, previous));
        }
    }

    public void Cut(Zxid keepUpTo) => _pending.RemoveAll(e => e.Zxid > keepUpTo);

    /// <summary>Commits the reconfigurations up to a zxid.</summary>
    /// <returns>Whether the committed configuration has changed.</returns>
    public bool Commit(Zxid zxid)
    {
        var changed = false;
        while (_pending.Count > 0 && _pending[0].Zxid <= zxid)
        {
            _committed = _pending[0];
            _pending.RemoveAt(0);
            changed = true;
        }

        return changed;
    }

    /// <summary>
    /// Replaces the configurations after a snapshot has replaced the log. A leader may send the snapshot before its epoch is established. So the snapshot's
    /// last configuration is in force together with the previous configuration until it is known to be committed.
    /// </summary>
    /// <param name="settled">The last configuration that is known to be committed, or null.</param>
    /// <param name="last">The last configuration in the snapshot, or null.</param>
    public void Replace(QuorumConfiguration? settled, QuorumConfiguration? last)
    {
        _pending.Clear();
        if (settled is not null && settled.Version > Committed.Version)
        {
            _committed = EntryOf(settled, settled.Version, Zxid.Zero);
        }

        Recover(last);
    }

    /// <summary>
    /// Adds the last configuration of the application's state as pending. Does nothing if that configuration is known to be committed, or if its transaction
    /// or a later reconfiguration is already pending.
    /// </summary>
    public void Recover(QuorumConfiguration? last)
    {
        if (last is not null && last.Version > Committed.Version && !_pending.Exists(e => e.Zxid >= last.Version))
        {
            _pending.Add(EntryOf(last, last.Version, new Zxid(last.Version.Value - 1)));
        }
    }

    /// <summary>Commits the reconfiguration with this version and all earlier ones. A peer has reported that it is committed.</summary>
    /// <returns>Whether the committed configuration has changed.</returns>
    public bool CommitVersion(Zxid version) => _pending.Exists(e => e.Zxid == version) && Commit(version);

    /// <summary>Whether the servers hold a quorum of every configuration in force.</summary>
    public bool IsQuorum(IReadOnlyCollection<ServerId> servers)
    {
        foreach (var entry in _pending)
        {
            if (!entry.Configuration.IsQuorum(servers))
            {
                return false;
            }
        }

        return Committed.IsQuorum(servers);
    }

    /// <summary>Whether the servers that are not in <paramref name="missing"/> form a quorum of every configuration in force.</summary>
    public bool IsQuorumWithout(IReadOnlyCollection<ServerId> missing)
    {
        var left = new List<ServerId>(Committed.Participants);
        foreach (var entry in _pending)
        {
            left.AddRange(entry.Configuration.Participants);
        }

        left.RemoveAll(missing.Contains);
        return IsQuorum(left);
    }

    /// <summary>The servers whose vote has weight in any configuration in force.</summary>
    public IEnumerable<ServerId> Voters =>
        InForce.SelectMany(c => c.Participants.Where(p => c.WeightOf(p) > 0)).Distinct();

    private IEnumerable<QuorumConfiguration> InForce => _pending.Select(e => e.Configuration).Prepend(Committed);

    /// <summary>Whether every quorum of every configuration in force contains one of the servers.</summary>
    public bool MeetsEveryQuorum(IReadOnlyCollection<ServerId> servers) =>
        InForce.All(c => !c.IsQuorum([.. c.Participants.Except(servers)]));

    /// <summary>Whether any configuration in force contains the server.</summary>
    public bool Contains(ServerId id) => Committed.Contains(id) || _pending.Exists(e => e.Configuration.Contains(id));

    /// <summary>Whether the server votes in any configuration in force.</summary>
    public bool IsParticipant(ServerId id)
    {
        foreach (var entry in _pending)
        {
            if (entry.Configuration.IsParticipant(id))
            {
                return true;
            }
        }

        return Committed.IsParticipant(id);
    }

    /// <summary>
    /// The last zxid that may be committed. A pending configuration applies only to its own transaction and later transactions, because earlier transactions
    /// were proposed without it.
    /// </summary>
    /// <param name="positions">The last durable zxid of each server.</param>
    public long CommitTarget(DurablePositions positions)
    {
        var target = _committed.Position.Compute(positions);
        foreach (var entry in _pending)
        {
            var own = entry.Position.Compute(positions);
            target = Math.Min(target, own >= entry.Zxid.Value ? own : entry.Previous.Value);
        }

        return target;
    }

    private Entry EntryOf(QuorumConfiguration configuration, Zxid zxid, Zxid previous) => new(configuration, zxid, previous, new QuorumPositionCalculator(configuration, ServerIndexes));

    private sealed record Entry(QuorumConfiguration Configuration, Zxid Zxid, Zxid Previous, QuorumPositionCalculator Position);
}

/// <summary>The last durable zxid of each server, as the leader knows it, indexed by <see cref="ServerIndexMap"/>.</summary>
internal sealed class DurablePositions
{
    /// <summary>The position of a server that has not acknowledged the epoch.</summary>
    public const long None = -1;

    private long[] _positions = [];

    /// <summary>The last zxid that the server has, or <see cref="None"/>.</summary>
    public long this[int place]
    {
        get => (uint)place < (uint)_positions.Length ? _positions[place] : None;
        set
        {
            if (place >= _positions.Length)
            {
                var known = _positions.Length;
                Array.Resize(ref _positions, Math.Max(place + 1, 2 * known));
                Array.Fill(_positions, None, known, _positions.Length - known);
            }

            _positions[place] = value;
        }
    }
}

/// <summary>Computes the greatest zxid that a quorum of one configuration has reached, without allocating.</summary>
internal sealed class QuorumPositionCalculator
{
    private readonly List<(int[] Places, int[] Weights, long Total)> _groups = [];
    private readonly long[] _positions;
    private readonly int[] _weights;
    private readonly long[] _ofGroups;

    /// <param name="configuration">The configuration.</param>
    /// <param name="places">Maps each server to the index of its position.</param>
    public QuorumPositionCalculator(QuorumConfiguration configuration, ServerIndexMap places)
    {
        foreach (var group in configuration.Voters.GroupBy(m => m.Group))
        {
            var total = group.Sum(m => (long)m.Weight);
            if (total > 0)
            {
                _groups.Add(([.. group.Select(m => places.IndexOf(m.Id))], [.. group.Select(m => m.Weight)], total));
            }
        }

        var largest = _groups.Max(g => g.Places.Length);
        _positions = new long[largest];
        _weights = new int[largest];
        _ofGroups = new long[_groups.Count];
    }

    /// <summary>The greatest position that a quorum has reached, or <see cref="DurablePositions.None"/>.</summary>
    /// <param name="positions">The positions of all servers.</param>
    public long Compute(DurablePositions positions)
    {
        for (var g = 0; g < _groups.Count; g++)
        {
            _ofGroups[g] = ComputeGroup(positions, _groups[g]);
        }

        _ofGroups.AsSpan().Sort();
        var needed = (_groups.Count / 2) + 1;
        return _ofGroups[_groups.Count - needed];
    }

    private long ComputeGroup(DurablePositions positions, (int[] Places, int[] Weights, long Total) group)
    {
        var count = group.Places.Length;
        for (var i = 0; i < count; i++)
        {
            _positions[i] = positions[group.Places[i]];
            _weights[i] = group.Weights[i];
        }

        _positions.AsSpan(0, count).Sort(_weights.AsSpan(0, count));
        long have = 0;
        for (var i = count - 1; i >= 0; i--)
        {
            have += _weights[i];
            if (have * 2 > group.Total)
            {
                return _positions[i];
            }
        }

        return DurablePositions.None;
    }
}

/// <summary>
/// Assigns each server an array index, because ids may be far apart and each acknowledgement needs a fast lookup. An index is never reassigned.
/// </summary>
internal sealed class ServerIndexMap
{
    private readonly Dictionary<ServerId, int> _places = [];

    /// <summary>Returns the index of a server, and assigns one to a new server.</summary>
    public int IndexOf(ServerId server)
    {
        if (!_places.TryGetValue(server, out var place))
        {
            _places.Add(server, place = _places.Count);
        }

        return place;
    }
}
