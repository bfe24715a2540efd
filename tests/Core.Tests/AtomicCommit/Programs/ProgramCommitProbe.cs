using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Plays the host of a <see cref="ProgramCommit"/>, and checks all effects of each step.</summary>
internal sealed class ProgramCommitProbe(bool isPreparedByDriver = false)
{
    public const string Id = "t";
    public const int CreatedIn = 3;
    public const int PreparedIn = 5;

    public static readonly CommitParticipant Orders = new("orders", IsOrdering: false);
    public static readonly CommitParticipant Stock = new("stock", IsOrdering: false);
    public static readonly CommitParticipant Grains = new("grains", IsOrdering: true);

    private CommitParticipant[] _participants = [];

    public ProgramCommit Core { get; } = new(isPreparedByDriver);

    public long Now { get; set; } = 3_600_000;

    /// <summary>The write of the first request to decide.</summary>
    public DecidingWrite Write { get; private set; } = null!;

    public CommitInput.Recorded Recorded => new(Id, RecordOf(_participants), new Epoch(CreatedIn));

    public CommitInput.Prepared Prepared =>
        new([.. _participants.Select(_ => Array.Empty<string>())], false, new(PreparedIn));

    public static EnlistedTransactionRecord RecordOf(params CommitParticipant[] participants) => new()
    {
        Program = "shop",
        Databases = [.. participants.Select(p => new EnlistedDatabase("db/" + p.DatabaseId, p.DatabaseId)).Distinct()],
    };

    public List<CommitEffect> Step(CommitInput input)
    {
        List<CommitEffect> effects = [];
        Core.Step(input, Now, effects);
        return effects;
    }

    /// <summary>Asserts the state after an input, and its effects.</summary>
    public ProgramCommitProbe Expect(CommitInput input, ProgramCommitState state, params CommitEffect[] effects)
    {
        Assert.Equal(effects.Select(Describe), Step(input).Select(Describe));
        Assert.Equal(state, Core.State);
        return this;
    }

    /// <summary>Runs a new commit without failures until it has a state, at most until it is committing.</summary>
    public ProgramCommitProbe Reach(
        ProgramCommitState state, Decider decider = Decider.Program, params CommitParticipant[] participants)
    {
        _participants = participants is [] ? [Orders, Stock] : participants;
        if (Core.State != state)
        {
            CommitInput.Commit request = new(decider, _participants, []);
            Expect(request, ProgramCommitState.Recording, new CommitEffect.Record());
        }

        if (Core.State != state)
        {
            Expect(Recorded, ProgramCommitState.Preparing, new CommitEffect.Prepare(Id));
        }

        if (Core.State != state)
        {
            Write = Assert.IsType<CommitEffect.Decide>(Assert.Single(Step(Prepared))).Write;
        }

        return state switch
        {
            ProgramCommitState.Resolving =>
                Expect(new CommitInput.Unanswered(false), state, new CommitEffect.Resolve(false)),
            ProgramCommitState.InDoubt => Expect(new CommitInput.TimedOut(), state, new CommitEffect.InDoubt()),
            ProgramCommitState.Committing =>
                Expect(new CommitInput.Decided(), state, new CommitEffect.Committed(Write)),
            _ => this,
        };
    }

    // Records compare their lists by reference.
    private static object Describe(CommitEffect effect) => effect switch
    {
        CommitEffect.Commit commit => $"{string.Join(',', commit.Participants)} {commit with { Participants = null! }}",
        CommitEffect.MarkFinished mark => $"MarkFinished {string.Join(',', mark.Databases)}",
        _ => effect,
    };
}
