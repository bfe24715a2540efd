using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The program's side of a transaction without connections, which the servers coordinate alone. Its barriers go only
/// when all participants have applied the commit. The program may submit it any number of times.
/// </summary>
/// <remarks>
/// Under a lock, the transaction has barriers if it has a participant outside of the holder's tree. A holder that stops
/// waiting before all participants have applied the commit, or before an abort, loses its lock.
/// </remarks>
/// <param name="isContinued">Whether another process may have submitted its ticket.</param>
internal sealed class ServerCommit(bool isContinued)
{
    private IReadOnlyList<string> _promised = [];
    private bool _waitsForAll;
    private bool _mayRun;

    /// <summary>What the last answer of the servers has reported; null without a decision.</summary>
    public Decision? Outcome { get; private set; }

    /// <summary>Whether it has committed; null while it may.</summary>
    public bool? HasCommitted => Outcome == Decision.Commit ? true : _mayRun && Outcome is null ? null : false;

    /// <summary>Whether locks need barriers. A tree locks a holder's node only until it has applied its part.</summary>
    public static bool NeedsBarriers(IEnumerable<string> participants, string ownTree) =>
        participants.Any(each => each != ownTree);

    /// <summary>Only a coordinator of 2PC still knows after a crash whether all participants have finished.</summary>
    public static CommitProtocol ProtocolOf(CommitProtocol chosen, bool hasBarriers) =>
        hasBarriers ? CommitProtocol.TwoPhase : chosen;

    /// <summary>Handles an input, and appends its effects. The last one may be a request or a report.</summary>
    public void Step(ServerCommitInput input, List<ServerCommitEffect> effects)
    {
        switch (input)
        {
            case ServerCommitInput.Commit commit:
                Submit(commit, effects);
                break;
            case ServerCommitInput.Answered answered:
                Outcome = answered.Outcome;
                Finish(answered.Unfinished, effects);
                break;
            default:
                _mayRun = false;
                effects.Add(new ServerCommitEffect.NoteFinished(!isContinued));
                break;
        }
    }

    private void Submit(ServerCommitInput.Commit commit, List<ServerCommitEffect> effects)
    {
        // The servers reject an expired ticket, because they may have forgotten its outcome. That rejection does not
        // prove that the transaction never ran: the process that began it may have committed it.
        var mayRun = _mayRun || (isContinued && commit.IsTicketExpired);
        if (!_mayRun)
        {
            effects.Add(new ServerCommitEffect.NoteFinished(false));
        }

        (_mayRun, _waitsForAll) = (true, commit.WaitsForAll);
        _promised = commit.WaitsForAll ? commit.Participants
            : commit.SessionTree is { } tree && commit.Participants.Contains(tree) ? [tree]
            : [];
        effects.Add(new ServerCommitEffect.Submit(commit.RequiresLocks ? commit.Participants : _promised, mayRun));
    }

    private void Finish(IReadOnlyList<string>? unfinished, List<ServerCommitEffect> effects)
    {
        if (Outcome == Decision.Abort)
        {
            // Only the commit creates the barriers.
            effects.Add(new ServerCommitEffect.NoteFinished(true));
        }
        else if (Outcome == Decision.Commit && unfinished is [])
        {
            effects.Add(new ServerCommitEffect.NoteFinished(true));
            effects.Add(new ServerCommitEffect.DeleteBarriers());
        }
        else if (Outcome == Decision.Commit
            && (unfinished ?? (_waitsForAll ? _promised : [])).Intersect(_promised).ToList() is [_, ..] late)
        {
            effects.Add(new ServerCommitEffect.ReportLate(late));
        }
    }
}

/// <summary>What happens to a <see cref="ServerCommit"/>.</summary>
internal abstract record ServerCommitInput
{
    /// <summary>The program commits, or commits again.</summary>
    /// <param name="Participants">All participants.</param>
    /// <param name="SessionTree">The tree of the program's session, whose reads must show the commit; or null.</param>
    public sealed record Commit(IReadOnlyList<string> Participants, string? SessionTree) : ServerCommitInput
    {
        public bool RequiresLocks { get; init; }

        /// <summary>Whether the program learns of a commit only when all participants have applied it.</summary>
        public bool WaitsForAll { get; init; }

        public bool IsTicketExpired { get; init; }
    }

    /// <summary>The submission has ended.</summary>
    /// <param name="Outcome">Null if it is in doubt.</param>
    /// <param name="Unfinished">The participants that may not have applied a commit; null if they are unknown.</param>
    public sealed record Answered(Decision? Outcome, IReadOnlyList<string>? Unfinished) : ServerCommitInput;

    /// <summary>The servers have rejected the submission, and no earlier one of this process can run.</summary>
    public sealed record Rejected : ServerCommitInput;
}

/// <summary>What the host of a <see cref="ServerCommit"/> does.</summary>
internal abstract record ServerCommitEffect
{
    /// <summary>Request: submit the transaction.</summary>
    /// <param name="Awaited">The participants that should apply a commit before the answer.</param>
    /// <param name="MayRun">Whether it may have begun earlier, so that a rejection proves nothing.</param>
    public sealed record Submit(IReadOnlyList<string> Awaited, bool MayRun) : ServerCommitEffect;

    /// <summary>
    /// Change: note whether the changes are visible everywhere or will never be. Otherwise the holder loses its locks
    /// when it stops waiting.
    /// </summary>
    public sealed record NoteFinished(bool IsFinished) : ServerCommitEffect;

    /// <summary>Change: let the next holders of the required locks continue.</summary>
    public sealed record DeleteBarriers : ServerCommitEffect;

    /// <summary>Report a doubt instead of the commit, because the program relies on these participants.</summary>
    public sealed record ReportLate(IReadOnlyList<string> Participants) : ServerCommitEffect;
}
