using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Replica;

/// <summary>The status of the other voters. A replica that has lost its history polls them to find the leader, because it must not take part in an election.</summary>
internal static class EnsembleStatusPoll
{
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Asks all other servers. An observer may have become a voter without this server's knowledge.</summary>
    public static async Task<PeerReports> RunAsync(TreeContext context, CancellationToken cancellationToken)
    {
        var quorum = context.Ensemble.Quorum;
        var others = quorum.Members.Select(m => m.Id).Where(p => p != context.Self).ToList();
        var answers = await Task.WhenAll(others.Select(o => AskAsync(context, o, cancellationToken)));
        return new PeerReports(context.Self, quorum, [.. answers.OfType<ServerStatus>().Select(ReportOf)]);
    }

    /// <summary>Asks a server what it has of the tree. Without an answer in time, its condition is unknown.</summary>
    public static async Task<ReplicaSummary> SummarizeAsync(
        TreeContext context, ServerId server, TimeSpan? limit = null)
    {
        var summary = (await AskAsync(context, server, CancellationToken.None, limit))?.Summary;

        // The server may still run a deleted tree of the same name.
        return summary is not null && (context.IsRoot || summary.Created == context.Created)
            ? summary
            : new ReplicaSummary(server, ReplicaCondition.Unknown);
    }

    /// <summary>Returns the vote and the election round of a leader; null if the server does not lead or does not answer.</summary>
    public static async Task<(Vote Vote, long Round)?> GetVoteAsync(TreeContext context, ServerId leader, CancellationToken cancellationToken)
    {
        try
        {
            var status = await context.Grains.GetGrain<IFastLeaderElectionGrain>(ServerGrainKey.Format(context.Tree, leader)).GetStatus().WaitAsync(StatusTimeout, cancellationToken);
            return status.State == ServerRole.Leading && status.VoteLeader == leader.Value
                ? (new Vote(leader, new Zxid(status.VoteZxid), new Epoch(status.VoteEpoch)), status.Round)
                : null;
        }
        catch (Exception e) when (e is not OperationCanceledException || !cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    /// <summary>Whether a server answers that it has no history of the tree, and waits for a leader.</summary>
    public static async Task<bool> HasLostHistoryAsync(TreeContext context, ServerId server) =>
        await AskAsync(context, server, CancellationToken.None) is { } status && ReportOf(status).HasLostHistory;

    /// <summary>Uses the epochs of the status, which belong to the same moment as its role.</summary>
    private static PeerReport ReportOf(ServerStatus status) => new(
        status.Summary with { AcceptedEpoch = new(status.AcceptedEpoch), CurrentEpoch = new(status.CurrentEpoch) },
        status is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast });

    public static async Task<ServerStatus?> AskAsync(
        TreeContext context, ServerId server, CancellationToken cancellationToken, TimeSpan? limit = null)
    {
        try
        {
            return context.Liveness.IsUp(server)
                ? await context.Grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(context.Tree, server))
                    .GetStatus().WaitAsync(limit ?? StatusTimeout, cancellationToken)
                : null;
        }
        catch (Exception e) when (e is not OperationCanceledException || !cancellationToken.IsCancellationRequested)
        {
            // The server is starting or stopping: the next poll follows soon.
            return null;
        }
    }
}
