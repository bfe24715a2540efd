using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests rare orders of events at a grain, and its list of finished transactions.</summary>
public sealed class ParticipantActivationTests
{
    private const string First = "root:1:1001";
    private const string Second = "root:1:1002";

    private readonly Activation _grain = new();

    [Fact]
    public void Grain_votes_only_after_the_read_that_follows_its_claim()
    {
        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Prepare(First)));
        Assert.IsType<ActivationEffect.Load>(Assert.Single(_grain.Grant()));
        Assert.Empty(_grain.Prepare(Second));

        Assert.Equal(VoteKind.Yes, VoteIn(_grain.Step(new ActivationInput.StorageAnswered(null))).Kind);
        Assert.Equal(First, _grain.Core.Holder);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Outdated_reply_to_a_claim_does_not_release_a_transaction_that_was_prepared_again(long epoch)
    {
        LockByFirst();
        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Wait(ParticipantActivation.RenewalInterval)));
        Assert.Equal(VoteKind.Yes, VoteIn(_grain.Prepare(First)).Kind);
        _grain.Step(new ActivationInput.Prepare(this, Second, epoch, Guid.Empty, default, LockWait: 100));

        var claim = Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Grant(finished: [First])));
        Assert.Equal(ClaimKind.New, claim.Request.Kind);
        _grain.Grant(epoch, prepared: [new(First, default, default)]);
        Assert.Empty(_grain.Step(new ActivationInput.StorageAnswered(null)));
        Assert.Equal($"{Second} waits for {First}, which has locked account.a", VoteIn(_grain.Wait(100)).Reason);
    }

    [Theory]
    [InlineData(1, First)]
    [InlineData(2, null)]
    public void Only_the_leader_of_the_claim_releases_a_lock(long epoch, string? holder)
    {
        LockByFirst(epoch: 2);
        _grain.Step(new ActivationInput.Finish(this, First, epoch, Decision.Abort, default));
        Assert.Equal(holder, _grain.Core.Holder);
    }

    [Fact]
    public void Read_and_next_transaction_of_a_locked_grain_wait_for_its_commit()
    {
        LockByFirst();
        var read = new ActivationInput.Read(this);
        Assert.Empty(_grain.Step(read).Concat(_grain.Grant(prepared: [new(First, default, default)]))
            .Concat(_grain.Prepare(Second)).Concat(_grain.Commit(First)).OfType<ActivationEffect.Answer>());

        var effects = _grain.Step(new ActivationInput.StorageAnswered(null));

        Assert.Contains(new ActivationEffect.Answer(read), effects);
        Assert.Equal(Second, _grain.Core.Holder);
    }

    [Fact]
    public void Silent_storage_fails_a_read_and_later_ends_the_activation()
    {
        _grain.Step(new ActivationInput.Read(this));
        _grain.Grant();

        var answer = (ActivationEffect.Answer)Assert.Single(_grain.Wait(ParticipantActivation.ReadTimeout));
        Assert.Equal("the storage of account.a has not answered in time: try again", answer.Problem);
        Assert.IsType<ActivationEffect.Deactivate>(Assert.Single(_grain.Wait(ParticipantActivation.StorageTimeout)));
    }

    [Fact]
    public void List_of_version_0_5_is_compacted()
    {
        string[] ids = [.. Enumerable.Range(1, 1_000).Select(i => $"{(i % 2 == 0 ? "root" : "ro")}:1:{i * 7 % 1_001}")];
        _grain.Finished.AddRange(ids);
        LockByFirst();
        _grain.Step(new ActivationInput.Finish(this, First, 1, Decision.Commit, default));

        var finished = new FinishedTransactions(_grain.Finished);
        Assert.Equal(FinishedTransactions.Recent + 2, _grain.Finished.Count);
        Assert.All(ids.Skip(1).Append(First), id => Assert.True(finished.Covers(id)));
        Assert.All([Second, "root:2:1", "r:1:1"], id => Assert.False(finished.Covers(id)));
    }

    [Fact]
    public void Inherited_vote_is_committed_only_under_a_confirmed_claim()
    {
        HeldVote[] votes = [new(First, default, new byte[1])];
        _grain.Prepare(Second);
        _grain.Grant(prepared: votes);
        _grain.Step(new ActivationInput.StorageAnswered(null));

        var commit = new ActivationInput.Finish(this, First, 1, Decision.Commit, default);
        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Step(commit)));
        Assert.Equal([new ActivationEffect.Store(commit, votes[0].Undo)], _grain.Grant(prepared: votes));
    }

    [Fact]
    public void Withdrawn_vote_that_a_claim_has_listed_is_not_repeated_beside_another_holder()
    {
        HeldVote[] votes = [new(First, default, new byte[1]), new(Second, default, new byte[1])];
        _grain.Step(new ActivationInput.Read(this));
        _grain.Grant(prepared: votes);
        _grain.Step(new ActivationInput.StorageAnswered(null));

        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Prepare(First)));
        _grain.Grant(prepared: votes[1..]);
        Assert.Empty(_grain.Step(new ActivationInput.StorageAnswered(null)));
        Assert.Equal($"{First} waits for {Second}, which has locked account.a", VoteIn(_grain.Wait(100)).Reason);
    }

    [Fact]
    public void Each_vote_of_a_transaction_is_undone_once()
    {
        LockByFirst();
        var undo = new ActivationInput.Finish(this, First, 1, Decision.Abort, new byte[1]);
        var stored = new ActivationInput.StorageAnswered(null);
        Assert.IsType<ActivationEffect.Store>(Assert.Single(_grain.Step(undo with { IsWithdrawal = true })));
        _grain.Step(stored);
        Assert.IsType<ActivationEffect.Answer>(Assert.Single(_grain.Grant()));

        Assert.Equal([new ActivationEffect.Store(null)], _grain.Prepare(First));
        Assert.Equal(VoteKind.Yes, VoteIn(_grain.Step(stored)).Kind);
        Assert.Equal([new ActivationEffect.Store(undo)], _grain.Step(undo));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Typed_grain_votes_during_a_write_only_if_votes_are_ordered(bool isEarly)
    {
        (_grain.IsTyped, _grain.OrdersVotes) = (true, isEarly);
        LockByFirst();
        _grain.Prepare(Second);
        Assert.IsType<ActivationEffect.Store>(Assert.Single(_grain.Commit(First)));

        var votes = _grain.Step(new ActivationInput.Changed()).Cast<ActivationEffect.Answer>();
        Assert.Equal(isEarly ? [First] : [], votes.Select(v => StateChange.FindPredecessor(v.Vote!.Undo.Span)));
    }

    [Fact]
    public void Next_activation_stores_a_commit_only_after_its_predecessor()
    {
        _grain.IsTyped = true;
        HeldVote[] votes = [new(Second, default, StateChange.After(First, [])), new(First, default, default)];
        _grain.Commit(Second);
        _grain.Grant(prepared: votes);
        Assert.Empty(_grain.Step(new ActivationInput.StorageAnswered(null)));

        _grain.Commit(First);
        ActivationEffect[] effects =
            [.. _grain.Grant(prepared: votes), .. _grain.Step(new ActivationInput.StorageAnswered(null))];
        Assert.Equal([First, Second], effects.OfType<ActivationEffect.Store>().Select(s => s.Change!.Id));
    }

    [Fact]
    public void Typed_grain_does_not_store_its_own_vote_if_the_leader_knows_another_claim()
    {
        _grain.IsTyped = true;
        LockByFirst();
        var commit = new ActivationInput.Finish(this, First, 1, Decision.Commit, default) { Claim = Guid.NewGuid() };
        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Step(commit)));
    }

    [Theory]
    [InlineData(VoteKind.No)]
    [InlineData(VoteKind.ReadOnly)]
    public void Only_a_Yes_locks_the_grain(VoteKind kind)
    {
        _grain.Vote = kind == VoteKind.No ? TransactionVote.No("no money") : TransactionVote.ReadOnly;
        _grain.Prepare(First);
        _grain.Grant();

        var vote = VoteIn(_grain.Step(new ActivationInput.StorageAnswered(null)));

        Assert.Equal((kind, null), (vote.Kind, _grain.Core.Holder));
    }

    [Fact]
    public void Grain_refuses_a_vote_to_another_leader_than_that_of_its_claim()
    {
        _grain.Prepare(First, epoch: 1);
        _grain.Grant(epoch: 2);

        var vote = VoteIn(_grain.Step(new ActivationInput.StorageAnswered(null)));

        Assert.Equal((VoteKind.No, null), (vote.Kind, _grain.Core.Holder));
        Assert.Contains("the leader of epoch 1, but knows that of epoch 2", vote.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void Deactivating_grain_without_a_lock_still_answers_a_read_that_waits_for_a_leader()
    {
        LockByFirst();
        _grain.Step(new ActivationInput.Finish(this, First, 1, Decision.Abort, default));
        var read = new ActivationInput.Read(this);
        _grain.Step(read);
        _grain.Step(new ActivationInput.Deactivating());

        Assert.Empty(_grain.Step(new ActivationInput.ClaimAnswered(new(ClaimStatus.Unavailable))));

        Assert.IsType<ActivationEffect.SendClaim>(Assert.Single(_grain.Wait(100)));
        Assert.Equal([new ActivationEffect.Answer(read)], _grain.Grant());
    }

    private static TransactionVote VoteIn(List<ActivationEffect> effects) =>
        Assert.IsType<ActivationEffect.Answer>(Assert.Single(effects)).Vote!.Vote;

    private void LockByFirst(long epoch = 1)
    {
        _grain.Prepare(First, epoch);
        _grain.Grant(epoch);
        Assert.Equal(VoteKind.Yes, VoteIn(_grain.Step(new ActivationInput.StorageAnswered(null))).Kind);
    }

    private sealed class Activation : IParticipantState
    {
        private Guid _claim;
        private long _now;

        public Activation() => Core = new("account.a", this, callTimeout: 2_000);

        public ParticipantActivation Core { get; }

        public List<string> Finished { get; } = [];

        public bool IsTyped { get; set; }

        public bool OrdersVotes { get; set; }

        public TransactionVote Vote { get; set; } = TransactionVote.Yes;

        public Guid CreateClaim() => _claim = Guid.NewGuid();

        public TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations) =>
            new(Vote, operations, IsTyped ? StateChange.Encode([], [1]) : null);

        public List<ActivationEffect> Commit(string id) =>
            Step(new ActivationInput.Finish(this, id, 1, Decision.Commit, default) { Claim = _claim });

        public List<ActivationEffect> Prepare(string id, long epoch = 1) =>
            Step(new ActivationInput.Prepare(this, id, epoch, _claim, default, LockWait: 100));

        public List<ActivationEffect> Grant(long epoch = 1, HeldVote[]? prepared = null, string[]? finished = null) =>
            Step(new ActivationInput.ClaimAnswered(
                new(ClaimStatus.Granted, Epoch: epoch) { Prepared = prepared ?? [], Finished = finished ?? [] }));

        public List<ActivationEffect> Wait(int milliseconds)
        {
            _now += milliseconds;
            return Core.NextDeadline <= _now ? Step(new ActivationInput.Tick()) : [];
        }

        public List<ActivationEffect> Step(ActivationInput input)
        {
            var effects = new List<ActivationEffect>();
            Core.Step(input, _now, effects);
            return effects;
        }
    }
}
