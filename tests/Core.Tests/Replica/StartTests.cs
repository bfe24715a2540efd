using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests <see cref="TreeSet"/> and <see cref="ReplicaStart"/>.</summary>
public class StartTests
{
    private static readonly ListedTree Orders = new("orders", new Zxid(5));
    private static readonly TreeListing Loaded = new([Orders], false, new Zxid(7)) { History = new HistoryId(1) };
    private static readonly TreeListing Emptied = new([], false, Zxid.Zero);
    private static readonly TreeListing Without =
        Loaded with { Trees = [], IsCommitted = true, LastCommitted = new Zxid(9) };

    [Fact]
    public void Unlisted_tree_is_removable_only_after_its_deletion_and_lost_unless_the_history_has_its_creation()
    {
        var gap = new HistoryGap(new Zxid(4), new Epoch(1));

        Assert.Equal(TreeFate.Deleted, FateAfter(Loaded, Without with { IsChange = true }));
        Assert.Equal(TreeFate.Unlisted, FateAfter(Loaded, Without));
        Assert.Equal(TreeFate.Unlisted, FateAfter(Loaded, Without with { IsChange = true }, Loaded, Without));
        Assert.Equal(TreeFate.Lost, FateAfter(Loaded, Without with { LastCommitted = new Zxid(4) }));
        Assert.Equal(TreeFate.Lost, FateAfter(Loaded, Without with { Gaps = [gap] }));
        Assert.Equal(TreeFate.Lost, FateAfter(Loaded, Emptied, Without with { History = new HistoryId(2) }));
        Assert.Equal(TreeFate.Lost, FateAfter(Emptied, Without with { Recovered = Zxid.Zero }));
        Assert.Empty(After(Loaded, Without with { IsCommitted = false }).Step(ReplicaCondition.Complete, [Orders]));

        static TreeFate FateAfter(params TreeListing[] listings) =>
            Assert.IsType<TreeEffect.SetAside>(Assert.Single(After(listings).Step(ReplicaCondition.Complete, []))).Fate;
    }

    [Theory]
    [InlineData(true, EmptyReason.NothingToRecover)]
    [InlineData(false, EmptyReason.Unknown)]
    internal void Empty_tree_has_lost_nothing_if_a_leader_confirms_an_unfinished_restore(bool lasts, EmptyReason reason)
    {
        var set = After(Loaded with { IsRestoring = true });
        Assert.Empty(set.Step(ReplicaCondition.Complete, []));

        set.OnListed(Loaded with { IsRestoring = lasts, IsCommitted = true });

        Assert.Equal([new TreeEffect.Start(Orders, reason)], set.Step(ReplicaCondition.Complete, []));
    }

    [Fact]
    public void Empty_tree_is_new_only_if_it_is_later_than_what_the_server_may_have_had()
    {
        var copied = new TreeListing([Orders], true, Zxid.Zero);
        var older = Loaded with { Recovered = new Zxid(4) };

        Assert.Equal(EmptyReason.Unknown, ReasonAfter(Loaded));
        Assert.Equal(EmptyReason.NothingToRecover, ReasonAfter(older));
        Assert.Equal(EmptyReason.JoinedLater, ReasonAfter(older, Emptied, copied));
        Assert.Equal(EmptyReason.NothingToRecover, ReasonAfter(Emptied with { IsCommitted = true }, copied));

        static EmptyReason ReasonAfter(params TreeListing[] listings) =>
            Assert.IsType<TreeEffect.Start>(Assert.Single(After(listings).Step(ReplicaCondition.Complete, []))).IfEmpty;
    }

    [Fact]
    public void Trees_of_a_foreign_root_stay_stopped_until_its_list_is_committed()
    {
        var set = After(Loaded);

        Assert.Equal([new TreeEffect.Stop(Orders, false)], set.Step(ReplicaCondition.Foreign, [Orders]));
        Assert.Empty(set.Step(ReplicaCondition.Complete, []));
        set.OnListed(Loaded with { IsCommitted = true });
        Assert.Equal([new TreeEffect.Start(Orders, EmptyReason.Unknown)], set.Step(ReplicaCondition.Complete, []));
    }

    [Fact]
    public void Forgotten_promise_is_bounded_when_all_voters_have_answered_or_no_candidate_counts_it()
    {
        var (list, options) = (new TestEnsemble(3, elect: false).Configuration, new ZabOptions());
        var (leader, candidate, late) = (Report(2, 5, true), Report(3, 6, false), (2L * options.InitTimeout) + 1);
        var foreign = leader with { Replica = leader.Replica with { Condition = ReplicaCondition.Foreign } };

        Assert.Equal(new StartStep.Wait(), Step(default, late - 1, leader));
        Assert.Equal(new StartStep.SetAside(new Epoch(5)), Step(default, late, leader));
        Assert.Equal(new StartStep.SetAside(new Epoch(6)), Step(default, 0, leader, candidate));
        Assert.Equal(new StartStep.SetAside(new Epoch(4)), Step(new(new Epoch(4), false), 0, leader));
        Assert.Equal(new StartStep.Wait(), Step(new(new Epoch(4), false), late, foreign, candidate));
        Assert.Equal(new StartStep.Load(), Step(new(null, IsChanged: true), late, leader));

        StartStep Step(DamagedFiles files, long at, params PeerReport[] answers) =>
            new ReplicaStart(options, 0).Step(files, new PeerReports(new ServerId(1), list, answers), at);

        static PeerReport Report(int server, int epoch, bool leads) => new(
            new(new ServerId(server), ReplicaCondition.Complete) { IsLoaded = true, AcceptedEpoch = new(epoch) },
            leads);
    }

    [Fact]
    public void Set_is_complete_only_after_it_has_acted_on_a_committed_list_of_its_own_history()
    {
        var set = new TreeSet([]);
        Assert.Empty(set.Step(ReplicaCondition.Complete, []));
        Assert.Equal((0, false), (set.Count, set.IsComplete));
        set.OnListed(Loaded);
        set.Step(ReplicaCondition.Complete, []);
        Assert.Equal((1, false), (set.Count, set.IsComplete));

        set.OnListed(Loaded with { IsCommitted = true });
        Assert.False(set.IsComplete);
        set.Step(ReplicaCondition.Complete, [Orders]);
        Assert.True(set.IsComplete);
        set.Step(ReplicaCondition.Foreign, [Orders]);
        Assert.False(set.IsComplete);
    }

    [Theory]
    [InlineData(1, true, false, false)]
    [InlineData(2, true, false, true)]
    [InlineData(1, false, false, true)]
    [InlineData(1, true, true, true)]
    public void Root_replica_of_a_single_server_has_nobody_to_wait_for(
        int servers, bool isRoot, bool foundsExplicitly, bool mayWait)
    {
        var list = new TestEnsemble(servers, elect: false).Configuration;

        Assert.Equal(
            mayWait, ReplicaStart.MayWait(new(1), list, isRoot, new() { ExplicitFounding = foundsExplicitly }));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, true)]
    public void Damaged_replica_does_not_wait_for_a_server_without_a_weight(int weight, bool waits)
    {
        var list = new QuorumConfiguration(
            Zxid.Zero, [new(new(1), MemberRole.Participant, 2, 1), new(new(2), MemberRole.Participant, weight, 1)]);

        Assert.Equal(waits, ReplicaStart.MayWait(new(1), list, isRoot: true, new()));
        Assert.Equal(!waits, new PeerReports(new(1), list, []).HaveAllAnswered);
    }

    [Fact]
    public void Peer_that_still_loads_has_not_lost_its_history() =>
        Assert.False(new PeerReport(new(new ServerId(2), ReplicaCondition.Complete), Leads: false).HasLostHistory);

    [Theory]
    [InlineData(ReplicaCondition.Damaged, 0, true)]
    [InlineData(ReplicaCondition.Damaged, 1, false)]
    [InlineData(ReplicaCondition.Complete, 0, false)]
    internal void Peer_has_lost_its_history_if_it_needs_a_copy_and_has_no_epoch(
        ReplicaCondition condition, int epoch, bool hasLost)
    {
        var summary = new TestEnsemble(1).Leader.Core.Summary with { Condition = condition, CurrentEpoch = new(epoch) };

        Assert.Equal(hasLost, new PeerReport(summary, Leads: false).HasLostHistory);
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(1, 7)]
    public void Log_without_an_epoch_is_no_history_of_the_list_of_trees(int epoch, long recovered)
    {
        var history = new RecoveredHistory(new Epoch(1), new Epoch(epoch), new Zxid(7), Zxid.Zero, []);

        var listing = TreeListing.Of(new ReplicaEffect.TreesListed([Orders]), new TestEnsemble(1).Leader.Core, history);

        Assert.Equal((recovered, true), (listing.Recovered.Value, listing.IsCommitted));
    }

    [Fact]
    public void State_for_a_witness_has_the_list_of_trees_and_no_data_of_clients()
    {
        var leader = new TestEnsemble(1, new ReplicaOptions { SkipAcl = true }).Leader;
        var client = new TestClient(leader).Connect();
        client.Create("/secret", "value");
        client.Create("/zookeeper/trees/shop");
        var (reader, witness) = (leader.State.OpenWitnessState(), new ReplicaState());
        var writer = witness.BeginRestore();
        for (var hasMore = true; hasMore;)
        {
            var slice = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(slice, 1 << 20);
            writer.Write(slice.WrittenSpan);
        }

        writer.Complete(reader.Zxid);

        Assert.True(witness.Tree.TryFind("/zookeeper/trees/shop"u8, out var tree));
        Assert.Equal(
            (leader.State.LastApplied.Value, false, false),
            (tree.Stat.Czxid, witness.HasNodes, witness.Sessions.Contains(client.SessionId)));
    }

    private static TreeSet After(params TreeListing[] listings)
    {
        var set = new TreeSet([Orders]);
        Array.ForEach(listings, set.OnListed);
        return set;
    }
}
