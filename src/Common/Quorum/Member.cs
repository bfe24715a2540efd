using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Common.Quorum;

/// <summary>A server in a configuration.</summary>
/// <param name="Id">The id of the server.</param>
/// <param name="Role">Whether it votes.</param>
/// <param name="Weight">The weight, 0 or more; default 1. The vote of a participant with weight 0 does not count, and it cannot lead. ZooKeeper's <c>weight.N</c>.</param>
/// <param name="Group">The group in a hierarchical quorum, or null without groups. ZooKeeper's <c>group.N</c>.</param>
internal sealed record Member(ServerId Id, MemberRole Role, int Weight = 1, int? Group = null);
