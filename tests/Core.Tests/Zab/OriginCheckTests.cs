using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests which learners a leader admits, and when it creates or adopts an identity.</summary>
public sealed class OriginCheckTests
{
    private static readonly HistoryOrigin Foreign = new(Other, true, default);
    private static readonly HistoryOrigin Unnamed = new(default, true, default);

    [Theory]
    [InlineData(3, true, 0, 0, 0, true)]
    [InlineData(4, true, 0, 0, 0, false)]
    [InlineData(3, true, 99, 0, 0, false)]
    [InlineData(3, false, 0, 0, 0, false)]
    [InlineData(3, false, 0, 5, 5, true)]
    [InlineData(3, false, 0, 5, 6, false)]
    public void Data_without_an_identity_joins_only_with_evidence(
        int learner, bool isWitness, long id, long ofPair, long shown, bool joins)
    {
        var leader = Started().Establish(2);
        leader.Application.Evidence = new(default, new ServerId(3)) { OfPair = new(ofPair) };

        leader.Join(learner, 1, witness: isWitness, origin: new(new(id), true, default) { Evidence = new(shown) });

        Assert.Equal(
            [new HistoryInfo(Own, IsEstablished: true, IsProven: joins)],
            leader.Messages.OfType<HistoryInfo>());
        Assert.Equal(joins ? 2 : 1, leader.Peer.Learners.Count);
    }

    [Theory]
    [InlineData(0, true, false, true)]
    [InlineData(0, false, true, true)]
    [InlineData(0, false, false, false)]
    [InlineData(99, true, true, false)]
    public void Learner_with_transactions_adopts_an_original_identity_only_with_a_proof(
        long own, bool isProven, bool isNoted, bool adopts)
    {
        var server = Started(disk: d => d.HistoryId = new(own));
        server.Application.Evidence = new(isNoted ? Own : default, null);

        server.Elect(3).Receive(3, new HistoryInfo(Own, true, isProven)).FlushAll();

        Assert.Equal((adopts ? Own : new(own), !adopts), (server.Disk.Image.HistoryId, server.Peer.IsExcluded));
        Assert.Empty(server.Messages.OfType<AckHistoryInfo>());
    }

    [Theory]
    [InlineData(0, 0, 5)]
    [InlineData(0, 6, 6)]
    [InlineData(99, 6, 0)]
    public void Evidence_is_reported_only_for_transactions_without_an_identity(long id, long ofPair, long shown)
    {
        var (server, empty) = (Started(disk: d => d.HistoryId = new(id)).Survey(Report(2)), Emptied());
        server.Application.Evidence = empty.Application.Evidence = new(new(5), null) { OfPair = new(ofPair) };

        Assert.Equal(new(new(id), true, EmptyReason.Unknown) { Evidence = new(shown) }, server.Peer.ReportedOrigin);
        Assert.Equal(default, empty.Peer.ReportedOrigin);
    }

    [Fact]
    public void New_identity_is_acknowledged_once_when_it_is_durable()
    {
        var server = Emptied().Elect(3).Drain().Receive(3, new HistoryInfo(Own, false), new LeaderInfo(new(1)));

        Assert.Empty(server.TakeSent());
        Assert.Equal(["3: AckHistoryInfo", "3: ACKEPOCH 0 0.0..0.0"], server.Flush(1).Flush().TakeSent());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Learner_promises_nothing_to_a_foreign_leader_that_does_not_prevail(bool isEstablished)
    {
        var server = Started().Survey(Report(3) with { History = Other, Configuration = Servers("oop") });

        server.Elect(3).Receive(3, new HistoryInfo(Other, isEstablished), new LeaderInfo(new(2))).Wait(250);

        server.AssertLeft(server.Peer.LeadershipObstacle!);
        Assert.Equal((0, false), (server.Disk.Waiting, server.Peer.IsExcluded));
        Assert.Equal(isEstablished, server.Changed.ForeignLeader.HasValue);
    }

    [Theory]
    [InlineData(0, 0, true)]
    [InlineData(0, 5, false)]
    [InlineData(7, 5, true)]
    public void Leader_yields_to_a_foreign_quorum_unless_its_data_may_still_be_proven(long id, long ofPair, bool yields)
    {
        var leader = Started(disk: d => d.HistoryId = new(id)).Elect(1);
        leader.Application.Evidence = new(default, null) { OfPair = new(ofPair) };
        var origin = Foreign with { Id = Other.WithOriginal(true) };

        leader.Join(2, 1, origin: origin).Join(3, 1, origin: origin).AssertLeft("another origin");

        Assert.Equal((yields, !yields), (leader.Changed.IsExcluded, leader.FailedToLead));
    }

    [Fact]
    public void Emptied_learner_no_longer_counts_as_foreign_and_does_not_rename_the_history()
    {
        var leader = Started().Elect(1).Join(2, 1, origin: Foreign);

        leader.Join(2, 0, origin: new(Other, false, EmptyReason.NothingToRecover)).Join(3, 1, origin: Foreign);

        Assert.Equal(["enter 2"], leader.FlushAll().Promise(2, default).Writes);
        Assert.Equal([new HistoryInfo(Own, false)], leader.Messages.OfType<HistoryInfo>().Distinct());
    }

    [Fact]
    public void Adopted_identity_is_not_original_for_older_transactions()
    {
        var leader = Started(disk: d => d.HistoryId = default).Establish(2);

        Assert.Equal(Other, leader.Join(3, 0, origin: new(Other.WithOriginal(true), false, default)).Peer.HistoryId);
    }

    [Fact]
    public void Identity_of_an_old_history_is_sent_only_when_the_leader_has_stored_it()
    {
        var leader = Started("ppo", disk: d => d.HistoryId = default).Establish(2).Wait(250);
        Assert.Equal([$"identity {Own.WithOriginal(false)}"], leader.Writes);

        Assert.Empty(leader.Join(3, 1, origin: Unnamed).Wait(250).Messages.OfType<HistoryInfo>());
        Assert.Equal(
            ["2: PING", "3: PING", "2: IDENTITY", "3: IDENTITY"],
            leader.FlushAll().Drain().Wait(250).TakeSent());
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    public void Only_a_first_epoch_creates_an_original_identity(int entered, int logged)
    {
        var leader = new ZabProbe(1, 3).Seed(1, Ts(1, 1, (uint)logged));
        (leader.Disk.Image.HistoryId, leader.Disk.Image.CurrentEpoch) = (default, new(entered));
        var last = leader.Start().Discover(2).Peer.LastLogged;

        leader.Receive(2, new AckEpoch(default, last, default, true)).FlushAll().Receive(2, new AckNewLeader(last));

        Assert.Equal((Leading, default), (leader.State, leader.Peer.HistoryId));
    }

    [Fact]
    public void First_epoch_waits_for_the_identity_on_the_disk_of_the_leader()
    {
        var leader = Founding().Receive(2, new AckNewLeader(default), new AckHistoryInfo());

        Assert.Equal(Synchronizing, leader.State);
        Assert.Equal(["2: IDENTITY", "2: UPTODATE at 0.0"], leader.FlushAll().TakeSent());
    }

    [Fact]
    public void Identity_that_a_learner_only_reports_is_not_known_to_be_durable()
    {
        var leader = Founding().Receive(2, new AckNewLeader(default)).Join(3, 0).FlushAll();

        Assert.Equal(Synchronizing, leader.State);
    }

    [Fact]
    public void Founding_leader_refuses_transactions_before_it_has_created_its_identity()
    {
        var leader = Founding().Join(3, 1, origin: Unnamed).Join(2, 1, origin: Unnamed);

        Assert.Equal(["3: IDENTITY", "2: IDENTITY"], leader.TakeSent());
        Assert.Equal((0, false), (leader.Peer.Learners.Count, leader.Peer.IsExcluded));
    }

    [Theory]
    [InlineData(true, true, false)]
    [InlineData(false, true, false)]
    [InlineData(true, false, false)]
    [InlineData(false, false, true)]
    public void Learner_of_another_branch_is_refused_if_it_has_this_history(
        bool hasTransactions, bool hasIdentity, bool joins)
    {
        var leader = Started(disk: d => d.HistoryId = Other).Establish(2);
        var origin = new HistoryOrigin(hasIdentity ? Other : default, hasTransactions, default);

        leader.Join(3, Hello(loss: 2, epoch: 2) with { Origin = origin });

        Assert.Equal(joins ? ["3: IDENTITY", "3: LEADERINFO 2"] : ["3: OtherBranch"], leader.TakeSent());
    }

    [Fact]
    public void Learner_in_a_later_epoch_is_refused_only_after_a_quorum_has_confirmed_the_leader()
    {
        var leader = Started().Establish(2);
        Assert.Equal(["3: OtherBranch"], leader.Join(3, Hello(loss: 9, epoch: 9)).TakeSent());
        Assert.Equal(["3: LEADERINFO 2"], leader.Join(3, Hello(0, 2)).TakeSent());
        Assert.Equal(["3: IDENTITY"], leader.Join(3, Hello(0, 9) with { Origin = Foreign }).TakeSent());

        Assert.Equal(
            ["2: CONFIRM 1"],
            leader.Join(3, Hello(0, 9)).Join(4, Hello(0, 9)).Join(3, Hello(0, 9)).TakeSent());
        Assert.Equal(["2: CONFIRM 2"], leader.Answer(2, new LeadershipConfirmed(1)));
        Assert.Equal(["4: OtherBranch", "3: OtherBranch"], leader.Answer(2, new LeadershipConfirmed(2)));
        Assert.Equal(["2: OtherBranch"], Started("po").Establish().Join(2, Hello(0, 9)).Wait(1_000).TakeSent());
    }

    [Fact]
    public void Foreign_voters_of_a_proposed_list_do_not_exclude_an_established_leader()
    {
        var leader = Started("p").Establish().Reconfigure("ppp");

        Assert.Equal(Leading, leader.Join(2, 1, origin: Foreign).Join(3, 1, origin: Foreign).State);
    }

    [Fact]
    public void Witness_with_another_identity_is_not_covered_by_evidence()
    {
        Assert.False(new OriginEvidence(default, new ServerId(3)).Covers(new(3), isWitness: true, Foreign));
    }

    [Theory]
    [InlineData(3, true)]
    [InlineData(2, false)]
    [InlineData(null, false)]
    public void Leader_vouches_only_for_the_witness_that_its_state_names(int? named, bool isCovered)
    {
        var evidence = new OriginEvidence(Own, named is { } id ? new ServerId(id) : null);

        Assert.Equal(isCovered, evidence.Covers(new(3), isWitness: true, new(HistoryId.None, true, default)));
    }

    [Fact]
    public void Identity_is_created_neither_before_the_epoch_is_established_nor_beside_an_existing_one()
    {
        var leader = Started("pp", disk: d => d.HistoryId = default).Discover(2).Promise(2, Z(1, 3));
        Assert.Equal(default, leader.Receive(2, new AckNewLeader(Z(1, 3))).Wait(250).Peer.HistoryId);

        leader = Emptied();
        (leader.Disk.Image.HistoryId, leader.Disk.Image.EmptyReason) = (Other, EmptyReason.NothingToRecover);
        Assert.Equal(Other, leader.Start().Establish(2).Peer.HistoryId);
    }

    private static ZabProbe Founding() => Emptied().Discover(2).Promise(2, default).FlushAll().Drain();

    private static FollowerInfo Hello(int loss, int epoch) => new(new(epoch), false, default)
    {
        Origin = new(Own, true, default),
        Branch = new(new(loss), new(epoch), new(epoch), false),
    };
}
