using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Common.Quorum;

/// <summary>
/// The members of an ensemble, and the rule for quorums among its participants: a weighted majority or, with groups, a weighted majority in each of a
/// majority of the groups (ZooKeeper's QuorumMaj and QuorumHierarchical). Immutable.
/// </summary>
internal sealed class QuorumConfiguration
{
    /// <summary>The maximum number of servers in an ensemble.</summary>
    public const int MaxServers = 255;

    private readonly Dictionary<ServerId, Member> _members;
    private readonly VotingGroup[] _groups;

    /// <summary>Creates a configuration.</summary>
    /// <param name="version">The zxid of the reconfiguration that activated it; <see cref="Zxid.Zero"/> for the initial configuration of a server.</param>
    /// <param name="members">All servers.</param>
    /// <exception cref="ArgumentException">An id occurs twice or is out of range, there are too many servers, a weight is negative, all participants
    /// have weight 0, some participants have a group and others do not, there is more than one witness, or the others form no quorum without it.</exception>
    public QuorumConfiguration(Zxid version, IEnumerable<Member> members)
    {
        Version = version;
        Members = [.. members.OrderBy(m => m.Id)];
        _members = [];
        foreach (var member in Members)
        {
            if (!member.Id.IsServer)
            {
                throw new ArgumentException($"server id {member.Id} is outside 0..{ServerId.Max}", nameof(members));
            }

            if (member.Weight < 0)
            {
                throw new ArgumentException($"server {member.Id} has the negative weight {member.Weight}", nameof(members));
            }

            if (!_members.TryAdd(member.Id, member))
            {
                throw new ArgumentException($"server {member.Id} is listed twice", nameof(members));
            }
        }

        if (Members.Count > MaxServers)
        {
            throw new ArgumentException($"{Members.Count} servers are listed, an ensemble has {MaxServers} at most", nameof(members));
        }

        var voters = Voters.ToList();
        Participants = [.. voters.Select(m => m.Id)];
        Observers = [.. Members.Where(m => m.Role == MemberRole.Observer).Select(m => m.Id)];
        if (voters.Sum(m => (long)m.Weight) == 0)
        {
            throw new ArgumentException("no participant has a weight above 0: no quorum could ever form", nameof(members));
        }

        var grouped = voters.Count(m => m.Group is not null);
        if (grouped != 0 && grouped != voters.Count)
        {
            throw new ArgumentException("some participants belong to a group and others do not: give every participant a group", nameof(members));
        }

        // Groups with a total weight of 0 are ignored. The groups are built once, because quorums are checked frequently.
        _groups =
        [
            .. voters.GroupBy(m => m.Group)
                .Select(g => new VotingGroup([.. g], g.Sum(m => (long)m.Weight)))
                .Where(g => g.Weight > 0),
        ];
        CheckWitness();
    }

    /// <summary>The zxid of the reconfiguration that activated this configuration.</summary>
    public Zxid Version { get; }

    /// <summary>All servers, ordered by id.</summary>
    public IReadOnlyList<Member> Members { get; }

    /// <summary>The ids of the servers that vote, in order: the participants and the witness.</summary>
    public IReadOnlyList<ServerId> Participants { get; }

    /// <summary>The ids of the servers that do not vote, in order.</summary>
    public IReadOnlyList<ServerId> Observers { get; }

    /// <summary>The servers that vote and whose acknowledgements count: the participants and the witness.</summary>
    internal IEnumerable<Member> Voters => Members.Where(m => m.Role != MemberRole.Observer);

    /// <summary>Whether the server belongs to the ensemble.</summary>
    public bool Contains(ServerId id) => _members.ContainsKey(id);

    /// <summary>Whether the server votes.</summary>
    public bool IsParticipant(ServerId id) => _members.TryGetValue(id, out var m) && m.Role != MemberRole.Observer;

    /// <summary>Whether the server votes, but has only the end of the log.</summary>
    public bool IsWitness(ServerId id) => _members.TryGetValue(id, out var m) && m.Role == MemberRole.Witness;

    /// <summary>Whether the server may lead: its vote counts, and it has the tree.</summary>
    public bool CanLead(ServerId id) => WeightOf(id) > 0 && !IsWitness(id);

    /// <summary>The weight of a voting server; 0 for observers and unknown servers.</summary>
    public int WeightOf(ServerId id) => _members.TryGetValue(id, out var m) && m.Role != MemberRole.Observer ? m.Weight : 0;

    /// <summary>Whether the given servers form a quorum. Observers, unknown servers and duplicates are ignored.</summary>
    public bool IsQuorum(IReadOnlyCollection<ServerId> servers)
    {
        var won = 0;
        foreach (var group in _groups)
        {
            long have = 0;
            foreach (var member in group.Voters)
            {
                have += servers.Contains(member.Id) ? member.Weight : 0;
            }

            won += have * 2 > group.Weight ? 1 : 0;
        }

        return won * 2 > _groups.Length;
    }

    /// <summary>Checks that the witness only adds a vote: a quorum must be possible without it, so each quorum has a server with the tree.</summary>
    private void CheckWitness()
    {
        var witnesses = Members.Where(m => m.Role == MemberRole.Witness).Select(m => m.Id).ToArray();
        if (witnesses.Length > 1)
        {
            throw new ArgumentException($"servers {string.Join(" and ", witnesses)} are witnesses, an ensemble has one at most: make the others participants or observers", "members");
        }

        if (witnesses.Length == 1 && !IsQuorum([.. Participants.Except(witnesses)]))
        {
            throw new ArgumentException($"server {witnesses[0]} is a witness, but the participants form no quorum without it: add participants, at least two are needed", "members");
        }
    }

    /// <summary>Voters and the sum of their weights. Without groups, one group contains all voters.</summary>
    private sealed record VotingGroup(Member[] Voters, long Weight);
}
