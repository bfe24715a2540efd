namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// Carries out a committed <see cref="ProgramCommit"/>, by its rule 5: ordering participants commit last, and the
/// record and the barriers stay until all have finished. Each round repeats the commits that have failed.
/// </summary>
/// <param name="participants">The program's participants.</param>
/// <param name="hasServers">Whether the servers have further ones, which finish by themselves.</param>
internal sealed class CommitRounds(IReadOnlyList<CommitParticipant> participants, bool hasServers)
{
    private readonly bool[] _hasCommitted = new bool[participants.Count];
    private readonly bool _hasOrdering = participants.Any(p => p.IsOrdering);
    private Stage _stage;
    private int _rounds;
    private bool _areOthersApplied;

    private enum Stage
    {
        Idle,
        CommittingOthers,
        AwaitingServers,
        CommittingLast,
    }

    /// <summary>Whether a caller waits until they have committed.</summary>
    public bool IsBranch { get; init; }

    public bool HaveAllCommitted => !_hasCommitted.Contains(false);

    /// <summary>Whether nothing needs the record any longer.</summary>
    public bool IsFinished { get; private set; }

    /// <inheritdoc cref="ProgramCommit.Step"/>
    public void Step(CommitInput input, List<CommitEffect> effects)
    {
        switch (_stage, input)
        {
            case (Stage.Idle, CommitInput.Finish):
                (_stage, _rounds) = (Stage.CommittingOthers, _rounds + 1);
                effects.Add(new CommitEffect.Commit(Remaining(isOrdering: false), false, IsRepeated: _rounds > 1));
                break;
            case (Stage.CommittingOthers, CommitInput.Applied applied):
                Note(applied);
                AfterOthers(effects);
                break;
            case (Stage.AwaitingServers, CommitInput.ServersAnswered servers):
                CommitLast(servers.HaveApplied, effects);
                break;
            case (Stage.CommittingLast, CommitInput.Applied applied):
                Note(applied);
                EndRound(_areOthersApplied && HaveAllCommitted, effects);
                break;
            default:
                Invariant.That(
                    _stage == Stage.Idle && input is CommitInput.ServersAnswered,
                    $"a round of commits is {_stage}, and receives {input}");
                if (hasServers && HaveAllCommitted && ((CommitInput.ServersAnswered)input).HaveApplied)
                {
                    effects.Add(new CommitEffect.DeleteBarriers());
                }

                break;
        }
    }

    private int[] Remaining(bool isOrdering) => [.. Enumerable.Range(0, participants.Count)
        .Where(i => !_hasCommitted[i] && participants[i].IsOrdering == isOrdering)];

    private void Note(CommitInput.Applied applied)
    {
        foreach (var index in applied.Participants)
        {
            _hasCommitted[index] = true;
        }
    }

    private void AfterOthers(List<CommitEffect> effects)
    {
        if (!_hasOrdering)
        {
            EndRound(HaveAllCommitted, effects);
        }
        else if (Remaining(isOrdering: false) is not [])
        {
            CommitLast(areOthersApplied: false, effects);
        }
        else if (hasServers)
        {
            _stage = Stage.AwaitingServers;
            effects.Add(new CommitEffect.AwaitServers());
        }
        else
        {
            CommitLast(areOthersApplied: true, effects);
        }
    }

    // If the others are late, the next transactions of the ordering participants wait for the record instead.
    private void CommitLast(bool areOthersApplied, List<CommitEffect> effects)
    {
        (_stage, _areOthersApplied) = (Stage.CommittingLast, areOthersApplied);
        effects.Add(new CommitEffect.Commit(Remaining(isOrdering: true), areOthersApplied, IsRepeated: _rounds > 1));
    }

    private void EndRound(bool isApplied, List<CommitEffect> effects)
    {
        _stage = Stage.Idle;
        if (isApplied)
        {
            IsFinished = true;
            if (!hasServers)
            {
                effects.Add(new CommitEffect.DeleteBarriers());
            }

            // Only the caller receives the report. The next transactions of ordering participants read the record.
            effects.Add(new CommitEffect.DeleteRecord { Reports = IsBranch, MayWait = IsBranch && !_hasOrdering });
        }
        else if (_rounds == 1 && _hasOrdering && FinishedDatabases() is [_, ..] finished)
        {
            // Those next transactions need not wait for a worker of the databases that have committed.
            effects.Add(new CommitEffect.MarkFinished(finished));
        }
    }

    private string[] FinishedDatabases() => [.. participants.Select(p => p.DatabaseId)
        .Except(participants.Where((p, i) => !_hasCommitted[i] || p.IsOrdering).Select(p => p.DatabaseId))];
}
