using GrainKeeper.Common;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// Turns servers that have joined ZooKeeper's ensemble into observers again. After its success, ZooKeeper can no longer
/// commit the reconfiguration that ends its ensemble, so the copies may be deleted. A server carries out the steps.
/// </summary>
internal sealed class LeaveProcedure
{
    /// <summary>
    /// The obstacle while ZooKeeper has no leader, which is the case while it waits for the new servers, and after the
    /// switch. In these states the operator must not force ZooKeeper to elect a leader.
    /// </summary>
    public const string NoLeader = "nothing was changed: ZooKeeper commits no transactions at present. Start all "
        + "servers of both ensembles, and repeat the command. If ZooKeeper's servers elect no leader, "
        + "'gk migrate switch' names the remedy";

    // The first check is needed because a ZooKeeper leader that waits for the new servers would step down without
    // them, and ZooKeeper could not elect another one. After the second, the transactions that the new servers have
    // acknowledged as followers are either committed or lost.
    private static readonly LeaveStep[] _steps =
        [LeaveStep.CheckCommits, LeaveStep.Observe, LeaveStep.InformQuorum, LeaveStep.CheckCommits, LeaveStep.End];

    private int _index;

    /// <summary>The step to carry out.</summary>
    public LeaveStep Step => Obstacle is null ? _steps[_index] : LeaveStep.End;

    /// <summary>At the end: why it is not certain that the copies may be deleted; null if they may.</summary>
    public string? Obstacle { get; private set; }

    /// <summary>Whether the obstacle is that ZooKeeper commits nothing.</summary>
    internal bool IsSourceStalled { get; private set; }

    /// <summary>Continues after <see cref="Step"/>.</summary>
    public void Next(bool hasSucceeded)
    {
        Invariant.That(Step != LeaveStep.End, "the procedure has ended");
        IsSourceStalled = !hasSucceeded && Step == LeaveStep.CheckCommits;
        Obstacle = hasSucceeded ? null
            : IsSourceStalled ? NoLeader
            : "a majority of the new servers must run: start them, and repeat the command";
        _index++;
    }
}

/// <summary>What the host of a <see cref="LeaveProcedure"/> does next.</summary>
internal enum LeaveStep
{
    /// <summary>Succeeds if ZooKeeper commits all its proposals, and still lists a server of its own.</summary>
    CheckCommits,

    /// <summary>Store the decision <see cref="MigrationRecord.Observe"/>, if the record allows it.</summary>
    Observe,

    /// <summary>Exchange records with the voters. Succeeds if a quorum has a state other than Joined.</summary>
    InformQuorum,

    /// <summary>The procedure has ended.</summary>
    End,
}
