using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests when an activation takes and releases its lock, and what it then stores.</summary>
public sealed class GrainLockTests
{
    private const string OtherLeader = "g was called by the leader of epoch 2, but knows that of epoch 1: try again";
    private readonly ActivationProbe _grain = new();

    [Theory]
    [InlineData(1, false, "a: No (a has ended)")]
    [InlineData(1, true, "a: Yes")]
    [InlineData(2, false, "a: Yes")]
    public void Abort_that_overtakes_its_request_prevents_a_vote_for_the_same_leader(
        long epoch, bool withdraws, string vote)
    {
        _grain.Activate();

        Assert.Equal("a: ok", _grain.Abort("a", epoch, withdraws: withdraws));
        Assert.Equal(vote, _grain.Prepare("a"));
    }

    [Theory]
    [InlineData(255, null)]
    [InlineData(256, "a")]
    public void Remembered_aborts_are_limited(int later, string? holder)
    {
        _grain.Activate();
        _grain.Abort("a");
        Enumerable.Range(0, later).ToList().ForEach(i => _grain.Abort($"{i}"));

        _grain.Prepare("a");
        Assert.Equal(holder, _grain.Holder);
    }

    [Fact]
    public void Abort_of_a_waiting_transaction_leaves_the_lock_and_the_other_requests()
    {
        Lock();
        Assert.Equal(("", "", "c: ok"), (_grain.Prepare("b"), _grain.Prepare("c"), _grain.Abort("c", epoch: 2)));

        Assert.Equal("b: No (aborted); b: ok", _grain.Abort("b"));
        Assert.Equal("a: ok; c: Yes", _grain.Abort("a"));
    }

    [Fact]
    public void Listed_votes_lock_the_grain_unless_they_are_finished_or_were_aborted_since_the_claim()
    {
        _grain.Finished.Add("a");
        _grain.Abort("c");
        _grain.Read();
        _grain.Abort("b");
        _grain.Grant(Held("a"), Held("b"), Held("c"));

        Assert.Equal(("", "c"), (_grain.Stored(), _grain.Holder));
    }

    [Fact]
    public void Read_only_vote_is_committed_without_a_write_and_is_no_lock_for_a_successor()
    {
        _grain.Activate();
        _grain.Vote = _grain.Vote with { Vote = TransactionVote.ReadOnly };
        _grain.Prepare("a");
        var redo = ((ActivationEffect.Answer)_grain.Effects[0]).Vote!.Redo;
        var successor = new ActivationProbe();
        successor.Activate(Held("a") with { Redo = redo });

        Assert.Equal(("a: ok", null), (_grain.Commit("a", redo: redo), successor.Holder));
    }

    [Fact]
    public void Commit_of_any_leader_is_stored_once_and_ends_the_transaction()
    {
        Lock();
        var redo = ((ActivationEffect.Answer)_grain.Effects[0]).Vote!.Redo;

        Assert.Equal(("store a", "a: ok"), (_grain.Commit("a", epoch: 2, redo), _grain.Stored()));
        Assert.Equal("a: No (a has ended)", _grain.Prepare("a"));
        _grain.Prepare("b");
        Assert.Equal(("a: ok", "b"), (_grain.Commit("a"), _grain.Holder));
    }

    [Fact]
    public void Undo_of_another_leader_changes_nothing()
    {
        Lock();

        Assert.Equal(
            ("Renewal", $"a: {OtherLeader}", "a"),
            (_grain.Abort("a", epoch: 2, undo: 1), _grain.Grant(), _grain.Holder));
    }

    [Theory]
    [InlineData("b", "store b")]
    [InlineData("c", "b: ok")]
    public void Commit_without_the_lock_is_stored_only_if_the_leader_lists_its_vote(string listed, string effect)
    {
        Lock();
        _grain.Finished.Add("?kept");

        Assert.Equal(
            ("Renewal", effect),
            (_grain.Commit("b"), _grain.Grant(Held("a") with { Undo = default }, Held(listed))));
        Assert.All(_grain.Effects.OfType<ActivationEffect.Store>(), store => Assert.Equal(1, store.Undo.Length));
        Assert.Equal("?kept", _grain.Finished[0]);
    }

    [Fact]
    public void Undo_without_the_lock_is_stored_as_undone()
    {
        _grain.Activate();

        Assert.Equal(("Renewal", "store a", "a: ok"), (_grain.Abort("a", undo: 1), _grain.Grant(), _grain.Stored()));
        Assert.Equal(["!a"], _grain.Finished);
    }

    [Fact]
    public void Undone_transaction_that_was_prepared_again_is_still_committed()
    {
        _grain.Finished.AddRange(["!a", "?b"]);
        _grain.Activate(Held("a"), Held("b"));

        Assert.Equal(
            ("Renewal", "store a", "a: ok", "b"),
            (_grain.Commit("a"), _grain.Grant(), _grain.Stored(), _grain.Holder));
        Assert.Equal(["!a", "?b", "a"], _grain.Finished);
    }

    [Fact]
    public void Undo_that_is_already_stored_releases_an_inherited_lock()
    {
        _grain.Finished.AddRange(["!a", "!b"]);
        _grain.Activate(Held("a"));
        Assert.Equal(("", "Renewal with barrier", ""), (_grain.Prepare("b"), _grain.Read(), _grain.Grant(Held("a"))));

        Assert.Equal("a: ok; read: ok; store", _grain.Abort("a", undo: 1));
        Assert.Equal("b: Yes", _grain.Stored());
    }

    [Fact]
    public void Vote_below_the_watermark_follows_a_stored_exemption()
    {
        _grain.Finished.Add("^t:1:9");
        _grain.Activate();

        Assert.Equal("store", _grain.Prepare("t:1:5"));
        Assert.Equal(["^t:1:9", "?t:1:5"], _grain.Finished);
        Assert.Equal(("t:1:5: Yes", "store t:1:5"), (_grain.Stored(), _grain.Commit("t:1:5")));
        Assert.Equal(["^t:1:9", "t:1:5"], _grain.Finished);
    }

    [Theory]
    [InlineData(null, "a: Yes")]
    [InlineData("bad key", "deactivate; a: No (g could not change its state: bad key)")]
    public void First_Yes_waits_until_the_storage_has_accepted_the_key(string? problem, string effects)
    {
        _grain.MustProveKey = true;
        _grain.Activate();

        Assert.Equal(("store", effects), (_grain.Prepare("a"), _grain.Stored(problem)));
    }

    [Fact]
    public void Failed_write_acknowledges_no_commit_although_the_memory_has_it()
    {
        const string Problem = "g could not change its state: old ETag";
        Lock();
        _grain.Commit("a");
        _grain.Read();

        Assert.Equal($"deactivate; a: {Problem}; read: {Problem}", _grain.Stored("old ETag"));
        Assert.Equal(("", $"a: {Problem}", null), (_grain.Grant(), _grain.Commit("a"), _grain.Holder));
    }

    [Fact]
    public void Calls_fail_without_a_claim_or_a_state()
    {
        _grain.Read();
        Assert.Equal("read: g cannot be claimed: full", _grain.Answer(new(ClaimStatus.Overloaded, "full")));

        Assert.Equal(("New with barrier", "", "load"), (_grain.Read(), _grain.Read(), _grain.Grant()));
        Assert.Equal(
            "deactivate; read: g could not read its state: x; read: g could not read its state: x",
            _grain.Stored("x"));
        Assert.Equal("deactivate", new ActivationProbe().Step(new ActivationInput.End("")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Replaced_claim_answers_no_read_until_the_state_is_loaded_again(bool isNewLeader)
    {
        Lock();
        _grain.Read();
        _grain.Commit("a");

        Assert.Equal(
            "",
            _grain.Answer(isNewLeader ? new(ClaimStatus.Granted, Epoch: 2) : new(ClaimStatus.Replaced, Epoch: 1)));
        Assert.Equal(
            ("New with barrier", "load", "read: ok; a: ok"),
            (_grain.Stored(), _grain.Grant(), _grain.Stored()));
    }

    [Fact]
    public void Only_a_locked_grain_renews_its_claim_and_it_ends_if_that_is_replaced()
    {
        _grain.Activate();
        Assert.Equal("", _grain.Wait(5_000));
        Assert.Equal("a: Yes", _grain.Prepare("a"));

        Assert.Equal(("", "Renewal"), (_grain.Wait(999), _grain.Wait(1)));
        Assert.Equal(new Guid(1, 0, 0, new byte[8]), ((ActivationEffect.SendClaim)_grain.Effects[0]).Request.Claim);
        _grain.Answer(new(ClaimStatus.Granted, Epoch: 1) { Finished = ["b"] });
        Assert.Equal(("Renewal", "deactivate"), (_grain.Wait(1_000), _grain.Answer(new(ClaimStatus.Replaced))));
    }

    [Fact]
    public void Request_under_another_claim_needs_a_confirmation()
    {
        _grain.Activate();

        Assert.Equal(("Renewal", "a: Yes"), (_grain.Prepare("a", claim: Guid.Empty), _grain.Grant()));
    }

    [Fact]
    public void Inherited_vote_is_repeated_only_for_a_request_that_is_older_than_the_claim()
    {
        Assert.Equal(("New", "load", "a: Yes"), (_grain.Prepare("a"), _grain.Grant(Held("a")), _grain.Stored()));

        Assert.Equal(("Renewal with barrier", "", "a"), (_grain.Read(), _grain.Prepare("a"), _grain.Holder));
        Assert.Equal("New with barrier", _grain.Grant(Held("a")));
    }

    [Fact]
    public void Each_waiting_call_ends_at_its_own_deadline_with_its_cause()
    {
        const string Unconfirmed = "no leader has confirmed the claim of g in time: try again.";
        Lock();
        _grain.Read();
        _grain.Grant(Held("a"));
        _grain.Prepare("a", claim: Guid.Empty);
        _grain.Commit("c");
        _grain.Wait(100);
        _grain.Prepare("b");

        Assert.Equal(("", "b: No (b waits for a, which has locked g)"), (_grain.Wait(499), _grain.Wait(1)));
        Assert.Equal(($"c: {Unconfirmed}", $"a: No ({Unconfirmed})"), (_grain.Wait(2_400), _grain.Wait(500)));
        Assert.Equal("read: a has locked g, and has not finished in time", _grain.Wait(6_500));
    }

    [Fact]
    public void Lock_wait_that_has_passed_during_the_load_ends_at_once()
    {
        _grain.Prepare("b");
        _grain.Grant(Held("a"));

        Assert.Equal(
            ("", "", "b: No (b waits for a, which has locked g)"),
            (_grain.Wait(600), _grain.Stored(), _grain.Wait(0)));
    }

    [Fact]
    public void Waiting_calls_are_limited()
    {
        Enumerable.Range(0, ParticipantActivation.MaxWaiting).ToList().ForEach(_ => _grain.Commit("a"));

        Assert.Equal("a: 10000 calls wait for g, which is the maximum: try again later", _grain.Commit("a"));
    }

    [Fact]
    public void Deactivating_grain_fails_calls_that_need_a_decision_but_finishes_its_write()
    {
        Lock();
        _grain.Read();

        Assert.Equal("", _grain.Step(new ActivationInput.Deactivating()));
        Assert.Equal("read: g is being deactivated while a has locked it: try again", _grain.Grant(Held("a")));
        Assert.Equal(("store a", "a: ok"), (_grain.Commit("a"), _grain.Stored()));
    }

    [Theory]
    [InlineData("none", "b: Yes")]
    [InlineData("untyped", "")]
    [InlineData("no state", "")]
    [InlineData("inherited", "")]
    [InlineData("other claim", "")]
    [InlineData("other epoch", "")]
    [InlineData("finished", "")]
    [InlineData("aborted", "")]
    public void Vote_during_a_write_needs_a_state_that_the_log_can_reproduce_and_a_valid_request(
        string obstacle, string vote)
    {
        _grain.IsTyped = obstacle != "untyped";
        _grain.Vote = _grain.Vote with { Undo = obstacle == "no state" ? default : _grain.Vote.Undo };
        _grain.Finished.Add(obstacle == "finished" ? "b" : "x");
        _grain.Prepare("a");
        _grain.Grant(obstacle == "inherited" ? [Held("a")] : []);
        _grain.Stored();
        _grain.Abort(obstacle == "aborted" ? "b" : "x");
        Assert.Equal("store a", _grain.Commit("a") is not "Renewal" and var effect ? effect : _grain.Grant());
        _grain.Step(new ActivationInput.Changed());

        Assert.Equal(
            vote,
            _grain.Prepare("b", obstacle == "other epoch" ? 2 : 1, obstacle == "other claim" ? Guid.Empty : null));
    }

    [Fact]
    public void List_keeps_its_watermarks_and_the_last_entries()
    {
        List<string> entries = ["^t:1:1"];
        var finished = new FinishedTransactions(entries);
        finished.Compact();
        var ids = Enumerable.Range(2, FinishedTransactions.MaxEntries + 1).Select(i => $"t:1:{i}").ToList();

        ids.ForEach(finished.Add);

        Assert.Equal(["^t:1:1", .. ids[1..]], entries);
    }

    [Fact]
    public void Change_after_a_predecessor_never_follows_a_deleted_state()
    {
        var change = StateChange.After("a", StateChange.Encode([1], [2]));

        Assert.Equal(new byte[] { 2 }, StateChange.Apply([1], change));
        Assert.Null(StateChange.Apply([], change));
        Assert.Null(StateChange.Apply([1], [9]));
        Assert.Equal(("a", null), (StateChange.FindPredecessor(change), StateChange.FindPredecessor([2])));
    }

    [Fact]
    public void Inherited_vote_that_was_undone_is_validated_again()
    {
        _grain.Finished.Add("!a");
        _grain.Vote = _grain.Vote with { Vote = TransactionVote.No("changed") };
        _grain.Prepare("a");
        _grain.Grant(Held("a"));

        Assert.Equal(("store", "a: No (changed)"), (_grain.Stored(), _grain.Stored()));
    }

    [Fact]
    public void Vote_during_a_write_is_sent_once_and_a_read_is_confirmed_during_the_write()
    {
        _grain.IsTyped = true;
        Lock();
        _grain.Commit("a");
        _grain.Step(new ActivationInput.Changed());

        Assert.Equal(
            ("b: Yes", "Renewal with barrier", "a: ok"),
            (_grain.Prepare("b"), _grain.Read(), _grain.Stored()));
    }

    [Fact]
    public void Undo_data_of_an_untyped_grain_names_no_predecessor()
    {
        _grain.Activate(Held("a"), Held("b") with { Undo = StateChange.After("a", []) });

        Assert.Equal("store b", _grain.Abort("b", undo: 1));
        Assert.Contains("deactivate", _grain.Wait(ParticipantActivation.StorageTimeout), StringComparison.Ordinal);
    }

    private static HeldVote Held(string id) => ActivationProbe.Held(id);

    private void Lock()
    {
        _grain.Activate();
        Assert.Equal("a: Yes", _grain.Prepare("a"));
    }
}
