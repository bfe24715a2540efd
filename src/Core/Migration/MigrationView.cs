using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Migration;

/// <summary>The new servers as a <see cref="SwitchProcedure"/> sees them.</summary>
/// <param name="Servers">All servers, including those that do not answer.</param>
internal sealed record MigrationView(IReadOnlyList<MigrationServerView> Servers)
{
    /// <summary>The greatest zxid that ZooKeeper has reported to any server.</summary>
    public Zxid SourceZxid => Servers.Max(s => s.LastZxid);

    /// <summary>Whether any server knows that ZooKeeper's ensemble has ended.</summary>
    public bool KnowsCompletion => Servers.Any(s => s.Stage == MigrationStage.Completed);

    /// <summary>The ids of the voters that do not answer.</summary>
    public IEnumerable<int> SilentVoters => Servers.Where(s => s is { IsVoter: true, Stage: null }).Select(s => s.Id);

    /// <summary>Whether a majority of the voters, and every server that has answered, has reached a stage.</summary>
    public bool HasReached(MigrationStage stage) => !Servers.Any(s => s.Stage < stage)
        && Servers.Count(s => s is { IsVoter: true, Stage: not null }) * 2 > Servers.Count(s => s.IsVoter);

    /// <summary>Lists the servers that have not reached a stage, or have not answered.</summary>
    public string ListBefore(MigrationStage stage) =>
        string.Join(", ", Servers.Where(s => !(s.Stage >= stage)).Select(s => s.Id));

    /// <summary>
    /// Returns the remedy for a ZooKeeper ensemble without a leader. ZooKeeper stores a proposed reconfiguration in
    /// zoo.cfg.dynamic.next, and then needs the new servers for a quorum. But the reconfiguration may already be
    /// committed, and in that case ZooKeeper must not serve again.
    /// </summary>
    public string DescribeRemedy() =>
        KnowsCompletion
            ? "ZooKeeper has ended: stop its servers, and never start them again. Server "
                + $"{ListBefore(MigrationStage.Completed)} has not stored this yet: start it, or see its log"
        : SilentVoters.Any()
            ? $"Nothing is lost: start server {string.Join(", ", SilentVoters)}, which may know that the switch is "
                + "complete, and repeat the command. Until then, change nothing at ZooKeeper"
        : "Nothing is lost: start all of ZooKeeper's servers, and repeat the command. If they exit because they are "
            + "not in the peer list, the switch is complete: stop them, and use 'gk migrate switch --stopped'. If "
            + "they run but elect no leader, stop them, delete zoo.cfg.dynamic.next beside zoo.cfg on each, and start "
            + "them again";
}

/// <summary>The progress of one new server.</summary>
/// <param name="Id">The server's id.</param>
/// <param name="IsVoter">Whether it votes.</param>
/// <param name="Stage">Its stage; null if it does not answer.</param>
/// <param name="LastZxid">The greatest zxid that it has applied, or that ZooKeeper has reported to it.</param>
internal sealed record MigrationServerView(int Id, bool IsVoter, MigrationStage? Stage, Zxid LastZxid = default);
