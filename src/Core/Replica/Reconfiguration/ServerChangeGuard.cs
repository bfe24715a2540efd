using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reconfiguration;

/// <summary>
/// On the leader of the root tree: decides whether the other trees and the standby can follow a change of the servers.
/// Only the root tree logs the change, so only there does it need quorums of both lists. The request waits while the
/// guard asks the others. <c>docs/inside/runtime.md</c> gives the reason for each rule.
/// </summary>
/// <remarks>
/// A change that breaks the overlap of the quorums gets Unimplemented. A tree without an epoch under the present list,
/// or an endangered Paxos Commit, causes ReconfigInProgress, and a tree without a synchronized quorum of the new list
/// NewConfigNoQuorum.
/// </remarks>
internal sealed class ServerChangeGuard(ReplicaState state, ZabPeer peer, PairServerLists pair, long firstSurvey)
{
    /// <summary>Milliseconds for which a request waits for answers, and for which they are used afterwards.</summary>
    private const int SurveyTime = 2_000;

    private long? _begunAt;
    private long? _endedAt;
    private string? _refusal;
    private string? _reported;

    /// <summary>Asks the leaders of the other trees, and answers for this server.</summary>
    public LeaderSurvey Survey { get; } = new(peer, firstSurvey);

    /// <summary>Monotonic ms at which <see cref="TakeEnded"/> is due.</summary>
    public long NextDeadline => _begunAt + SurveyTime ?? long.MaxValue;

    /// <summary>Whether a request must wait for answers. If there are none, this begins to ask.</summary>
    public bool MustWait(long now)
    {
        var areKnown = now - _endedAt < SurveyTime;
        _endedAt = null;
        if (!areKnown && _begunAt is null)
        {
            _begunAt = now;
            Survey.Begin();
            pair.BeginProbe();
        }

        return !areKnown;
    }

    /// <summary>Returns true once when the waiting requests can continue.</summary>
    public bool TakeEnded(long now)
    {
        if (_begunAt is null || (now < NextDeadline && (!Survey.IsComplete || pair.IsProbing)))
        {
            return false;
        }

        (_begunAt, _endedAt) = (null, now);
        return true;
    }

    /// <summary>Forgets the survey of an earlier leadership.</summary>
    public void BeginLeadership() => (_begunAt, _endedAt) = (null, null);

    /// <summary>Checks a new list. <see cref="Flush"/> reports the reason of a refusal.</summary>
    /// <param name="next">The new list.</param>
    /// <param name="areTreesChanging">Whether the creation or deletion of a tree is proposed, but not applied.</param>
    /// <param name="acceptors">The acceptors of the root tree's unfinished transactions.</param>
    public ErrorCode Check(
        QuorumConfiguration next, bool areTreesChanging, IEnumerable<IReadOnlyList<ServerId>> acceptors) =>
        Answer(FindUnsupported(next)
        ?? (areTreesChanging ? Refusal.Wait("a tree is being created or deleted") : null)
        ?? TreeList.Of(state).Select(tree => FindObstacle(tree, next)).FirstOrDefault(r => r is not null)
        ?? FindEndangered(SystemPaths.RootTree, acceptors, next)
        ?? pair.FindObstacle(next));

    /// <summary>The same if only the root tree depends on the list. One request may then remove many servers.</summary>
    public ErrorCode CheckAlone(QuorumConfiguration next, IEnumerable<IReadOnlyList<ServerId>> acceptors) =>
        Answer(FindEndangered(SystemPaths.RootTree, acceptors, next));

    /// <summary>Whether a change removes an acceptor of a transaction, and leaves it no majority.</summary>
    public static bool Endangers(
        QuorumConfiguration present, QuorumConfiguration next, IReadOnlyList<ServerId> sites) =>
        sites.Any(s => present.Contains(s) && !next.Contains(s)) && !AcceptorCount.HasMajority(next, sites);

    /// <summary>Ends a step. A reason is reported once, because clients repeat their requests.</summary>
    public void Flush(List<Effect> effects)
    {
        Survey.Flush(effects);
        if (_refusal is { } reason && reason != _reported)
        {
            effects.Add(new ReplicaEffect.ReconfigurationRefused(_reported = reason));
        }

        _refusal = null;
    }

    private ErrorCode Answer(Refusal? refusal)
    {
        (_refusal, _reported) = (refusal?.Reason, refusal is null ? null : _reported);
        return refusal?.Code ?? ErrorCode.Ok;
    }

    private Refusal? FindUnsupported(QuorumConfiguration next) =>
        QuorumOverlap.IsCertain(peer.Configuration, next) ? null : Refusal.Unsupported(
            "a quorum of the new list could lack every server of an old quorum: add or remove one voter at a time");

    private Refusal? FindObstacle(ListedTree tree, QuorumConfiguration next)
    {
        var present = peer.Configuration;
        if (QuorumOverlap.CanLeaveOneCopy(present, next))
        {
            return Refusal.Unsupported("only one voter of the new list could have the last writes of tree "
                + $"{tree.Name}: keep three voters, and add a new server before you remove the old one");
        }

        var reports = Survey.Trees.Where(t => t.Created == tree.Created && t.ListVersion == present.Version).ToList();
        if (reports.Count == 0)
        {
            return Refusal.Wait($"tree {tree.Name} has no leader under the present list yet");
        }

        if (!reports.TrueForAll(t => next.IsQuorum(t.Synchronized)))
        {
            return new Refusal(ErrorCode.NewConfigNoQuorum, $"too few servers of the new list have tree {tree.Name}");
        }

        return FindEndangered(tree.Name, reports.SelectMany(t => t.Acceptors), next);
    }

    private Refusal? FindEndangered(
        string tree, IEnumerable<IReadOnlyList<ServerId>> acceptors, QuorumConfiguration next)
    {
        var endangered = acceptors.FirstOrDefault(sites => Endangers(peer.Configuration, next, sites));
        return endangered is null ? null : Refusal.Wait(
            $"an unfinished Paxos Commit transaction in tree {tree} needs a majority of the servers "
            + $"{string.Join(", ", endangered)}: see 'gk tx list'");
    }
}

/// <summary>Why the servers cannot be changed.</summary>
/// <param name="Code">The answer to the client.</param>
/// <param name="Reason">The obstacle and its remedy.</param>
internal sealed record Refusal(ErrorCode Code, string Reason)
{
    /// <summary>A repeated request can succeed.</summary>
    public static Refusal Wait(string reason) => new(ErrorCode.ReconfigInProgress, reason);

    /// <summary>Repeating the request does not help.</summary>
    public static Refusal Unsupported(string reason) => new(ErrorCode.Unimplemented, reason);
}
