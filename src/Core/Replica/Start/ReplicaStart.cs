using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Start;

/// <summary>
/// Decides how a replica continues whose files cannot be loaded. It waits without a vote, because it no longer knows
/// what it has acknowledged. It sets its files aside only when other servers serve the tree without it, and when it
/// knows an upper bound of the epochs that it has promised. Each failed load creates a new instance.
/// </summary>
/// <param name="options">The time limits.</param>
/// <param name="failedAt">Monotonic ms at which the load failed.</param>
internal sealed class ReplicaStart(ZabOptions options, long failedAt)
{
    /// <summary>The number of init timeouts after which no candidate still counts a forgotten promise.</summary>
    private const int TimeoutsOfPromise = 2;

    /// <summary>Whether a leader or <c>gk recover</c> can repair a replica. Otherwise the server must end.</summary>
    public static bool MayWait(ServerId self, QuorumConfiguration list, bool isRoot, ZabOptions options) =>
        !isRoot || options.ExplicitFounding || list.Participants.Any(p => p != self && list.WeightOf(p) > 0);

    /// <summary>Returns the next step.</summary>
    /// <param name="files">The state of the files after the reports have arrived.</param>
    /// <param name="reports">The answers of the other servers.</param>
    /// <param name="askedAt">Monotonic ms before these servers were asked.</param>
    public StartStep Step(DamagedFiles files, PeerReports reports, long askedAt)
    {
        // A candidate promises an epoch to itself before it asks other servers, so its report covers that promise.
        var havePromisesEnded = askedAt > failedAt + ((long)TimeoutsOfPromise * options.InitTimeout);
        var bound = reports.HaveAllAnswered || havePromisesEnded ? reports.Promised : (Epoch?)null;
        return files.IsChanged ? new StartStep.Load()
            : reports.Leader is not null && (files.Promised ?? bound) is { } promised ? new StartStep.SetAside(promised)
            : new StartStep.Wait();
    }
}

/// <summary>The files of a replica that could not be loaded.</summary>
/// <param name="Promised">The last promised epoch, if they prove it.</param>
/// <param name="IsChanged">Whether the operator has changed them since, or has ordered a change.</param>
internal readonly record struct DamagedFiles(Epoch? Promised, bool IsChanged);

/// <summary>A decision of <see cref="ReplicaStart"/>.</summary>
internal abstract record StartStep
{
    private StartStep()
    {
    }

    /// <summary>Load the files again.</summary>
    public sealed record Load : StartStep;

    /// <summary>Ask the other servers again after a pause.</summary>
    public sealed record Wait : StartStep;

    /// <summary>Set the files aside, store the promise, and load the empty replica.</summary>
    public sealed record SetAside(Epoch Promised) : StartStep;
}

/// <summary>A server's answer to a replica that must not take part in elections.</summary>
/// <param name="Replica">What it has of the tree.</param>
/// <param name="Leads">Whether it is an established leader.</param>
internal sealed record PeerReport(ReplicaSummary Replica, bool Leads)
{
    /// <summary>Whether it takes part in elections.</summary>
    public bool IsSound =>
        Replica is { IsLoaded: true, Condition: ReplicaCondition.Complete or ReplicaCondition.Empty };

    /// <summary>Whether it has no history of the tree, and waits for a leader.</summary>
    public bool HasLostHistory => !IsSound && Replica.Condition.NeedsCopy() && Replica.CurrentEpoch == Epoch.None;
}

/// <summary>The answers of the other servers to one poll.</summary>
internal sealed class PeerReports(ServerId self, QuorumConfiguration list, IReadOnlyList<PeerReport> answers)
{
    /// <summary>The established leader with the latest epoch, or null.</summary>
    public ReplicaSummary? Leader =>
        answers.Where(a => a.IsSound && a.Leads).Select(a => a.Replica).MaxBy(r => r.CurrentEpoch);

    /// <summary>The highest epoch that these servers have promised.</summary>
    public Epoch Promised => answers.Where(a => a.IsSound).Select(a => a.Replica.AcceptedEpoch).DefaultIfEmpty().Max();

    /// <summary>Whether all other voters have answered.</summary>
    public bool HaveAllAnswered =>
        list.Participants.All(p => p == self || list.WeightOf(p) == 0 || answers.Any(a => a.Replica.Server == p));
}
