using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// An independent definition of a quorum, so that an error in <see cref="QuorumConfiguration.IsQuorum"/> is detected: more than half of the
/// participants' weight, or, with groups, more than half of the weight in more than half of the groups. Groups with weight 0 do not count.
/// </summary>
internal sealed class QuorumRule
{
    private readonly Dictionary<ServerId, (int Group, long Weight)> _voters = [];
    private readonly long[] _weights;
    private readonly long[] _have;
    private readonly int _groups;

    /// <summary>Creates the rule for the members of a configuration.</summary>
    public QuorumRule(IEnumerable<Member> members)
    {
        var groups = new List<int?>();
        foreach (var member in members.Where(m => m.Role != MemberRole.Observer && m.Weight > 0))
        {
            if (!groups.Contains(member.Group))
            {
                groups.Add(member.Group);
            }

            _voters.Add(member.Id, (groups.IndexOf(member.Group), member.Weight));
        }

        _groups = groups.Count;
        _weights = new long[_groups];
        _have = new long[_groups];
        foreach (var (group, weight) in _voters.Values)
        {
            _weights[group] += weight;
        }
    }

    /// <summary>Whether the servers form a quorum.</summary>
    /// <param name="servers">The servers, without duplicates.</param>
    public bool IsQuorum(IReadOnlyList<ServerId> servers)
    {
        Array.Clear(_have);
        for (var i = 0; i < servers.Count; i++)
        {
            if (_voters.TryGetValue(servers[i], out var voter))
            {
                _have[voter.Group] += voter.Weight;
            }
        }

        var won = 0;
        for (var group = 0; group < _groups; group++)
        {
            won += 2 * _have[group] > _weights[group] ? 1 : 0;
        }

        return 2 * won > _groups;
    }
}
