using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how the record of a loss spreads, and which replicas it separates.</summary>
public sealed class BranchTests
{
    // A replica is "loss current accepted tag". It may serve (s), be stopped (x), or have a void declaration (v).
    [Theory]
    [InlineData("0 0 0 0", "5 5 5 0", false)]
    [InlineData("0 2 2 0", "5 5 5 0", true)]
    [InlineData("5 5 5 1", "5 6 6 1", false)]
    [InlineData("5 5 5 1", "5 5 5 2", true)]
    [InlineData("5 5 5 1", "5 5 5 0", false)]
    [InlineData("0 3 3 0x", "0 2 2 0s", true)]
    [InlineData("0 3 3 0", "0 2 2 0s", false)]
    [InlineData("0 2 2 0x", "0 2 2 0s", false)]
    [InlineData("0 3 3 0x", "0 2 2 0", false)]
    [InlineData("5 6 6 0v", "0 6 6 0", false)]
    [InlineData("5 6 6 0v", "7 7 7 1", true)]
    [InlineData("5 2 2 0", "6 2 2 0", false)]
    [InlineData("5 2 2 0", "5 5 5 0", false)]
    [InlineData("4 2 2 0", "5 5 5 0", true)]
    [InlineData("4 2 2 0", "5 5 5 0s", false)]
    [InlineData("5 2 5 0", "2 2 2 0", false)]
    [InlineData("5 2 5 0", "0 2 2 0s", true)]
    [InlineData("5 2 4 0", "0 2 2 0s", false)]
    [InlineData("5 2 5 0", "0 5 5 0s", false)]
    [InlineData("5 2 2 0x", "0 2 2 0", true)]
    public void Replicas_of_different_branches_exclude_each_other(string first, string second, bool exclude)
    {
        static HistoryBranch Parse(string b) =>
            new(new(b[0] - '0'), new(b[2] - '0'), new(b[4] - '0'), b[^1] == 's', new(b[6] - '0'))
            {
                IsStopped = b[^1] == 'x',
                MayBeVoid = b[^1] == 'v',
            };

        Assert.Equal((exclude, exclude), (Parse(first).Excludes(Parse(second)), Parse(second).Excludes(Parse(first))));
    }

    [Theory]
    [InlineData("None 0 0", "Recorded 2 1", "Declared 2 1")]
    [InlineData("Declared 1 1", "Recorded 1 1", "Recorded 1 1")]
    [InlineData("Declared 1 1", "Abandoned 1 1", "Recorded 1 1")]
    [InlineData("None 0 0", "RolledBack 2 1", "RolledBack 2 1")]
    [InlineData("RolledBack 2 1", "Declared 2 1", "RolledBack 2 1")]
    [InlineData("Declared 3 1", "Declared 2 2", "Declared 3 1")]
    [InlineData("Declared 2 1", "Declared 2 2", "Declared 2 2")]
    [InlineData("None 0 0", "Declared 1 0", "None 0 0")]
    [InlineData("None 0 0", "Declared 2 0", "Declared 2 0")]
    [InlineData("Declared 2 1", "Recorded 2 1", "Declared 2 1")]
    public void Learner_in_epoch_1_stores_a_later_record_but_not_as_final_before_its_epoch(
        string own, string ofLeader, string stored)
    {
        var server = With(own);

        Assert.Equal(
            own == stored ? 0 : 1,
            server.Call(e => server.Peer.Losses.Follow(Loss(ofLeader), e)).Writes.Count);
        Assert.Equal(Loss(stored), server.FlushAll().Disk.Image.Loss);
    }

    [Fact]
    public void Server_without_data_takes_the_record_of_its_leader()
    {
        Assert.Equal(["loss 2 Recorded"], Emptied().Elect(3).Receive(3, new LossInfo(Loss("Recorded 2 1"))).Writes);

        var lost = Started(disk: d => d.Lose());
        lost.Disk.Image.Loss = Loss("Recorded 9 1");
        lost.Start().Step(new ZabInput.EstablishedLeaderFound(new(3), new(1))).Receive(3, new LeaderInfo(new(1)));
        Assert.Equal(["loss 0 None"], lost.Writes);
    }

    [Fact]
    public void Leader_and_learner_send_their_whole_record()
    {
        var (learner, leader) = (With("Declared 2 1"), With("Declared 2 1"));

        leader.Elect(1).Join(2, learner.Follow().Messages[0]);

        LossInfo[] expected = [new(Loss("Declared 2 1"))];
        Assert.Equal(expected, learner.Messages.OfType<LossInfo>());
        Assert.Equal(expected, leader.Messages.OfType<LossInfo>());
        Assert.Equal(default, learner.Disk.Image.Loss);
    }

    [Theory]
    [InlineData("Declared 2 1", "None 0 0", "Declared 2 1")]
    [InlineData("None 0 0", "Declared 2 1", "Declared 2 1")]
    [InlineData("RolledBack 2 1", "Declared 3 1", "RolledBack 3 1")]
    [InlineData("Declared 3 1", "RolledBack 2 2", "RolledBack 3 1")]
    [InlineData("Declared 2 1", "Declared 2 2", "Declared 2 2")]
    [InlineData("Declared 2 1", "Restoring 3 1", "Declared 2 1")]
    [InlineData("Declared 2 1", "Abandoned 3 1", "Declared 2 1")]
    [InlineData("Recorded 1 1", "RolledBack 1 1", "Recorded 1 1")]
    public void Leader_stores_the_latest_and_gravest_due_loss_before_it_enters_its_epoch(
        string own, string ofLearner, string stored)
    {
        var leader = With(own).Elect(1).Join(2, 2).FlushAll();

        leader.Receive(2, new LossInfo(Loss(ofLearner) with { History = Other })).Promise(2, Z(1, 3));

        Assert.Equal("enter 3", leader.Writes[own == stored ? 0 : 1]);
        Assert.Equal(Loss(stored), leader.FlushAll().Disk.Image.Loss);
    }

    [Fact]
    public void Restore_keeps_the_identity_of_the_history_that_it_replaces()
    {
        var loss = Loss("Restoring 1 1") with { History = Other };

        Assert.Equal(
            loss,
            Emptied().Discover(2).Receive(2, new LossInfo(loss)).Promise(2, default).FlushAll().Disk.Image.Loss);
    }

    [Theory]
    [InlineData("None 0 0", "Recorded 2 1", true)]
    [InlineData("None 0 0", "Declared 2 1", false)]
    [InlineData("Recorded 1 1", "Recorded 1 1", false)]
    [InlineData("Declared 2 1", "Recorded 3 1", false)]
    public void Only_a_later_recorded_loss_proves_another_branch(string own, string ofPeer, bool separates)
    {
        var (info, report) = (new LossInfo(Loss(ofPeer)), new ZabInput.LossReported(new(2), Loss(ofPeer)));

        Assert.Equal(separates ? 0 : 1, With(own).Discover(2).Receive(2, info).Peer.Learners.Count);
        Assert.Equal(
            separates ? 1 : 4,
            With(own).Elect(3).Receive(3, info, new LeaderInfo(new(4))).Peer.AcceptedEpoch.Value);
        Assert.Equal(separates, With(own).Step(report).Peer.IsExcluded);
    }

    [Fact]
    public void Loss_separates_no_server_without_transactions_or_an_epoch_of_its_history()
    {
        var loss = Loss("Recorded 2 1");
        var report = new ZabInput.LossReported(new(2), loss);

        Assert.False(Started().Step(report with { Loss = loss with { History = Other } }).Peer.IsExcluded);
        Assert.False(new ZabProbe(1, 3).Seed(1).Start().Step(report).Peer.IsExcluded);
        Assert.Single(
            Started(disk: d => d.CurrentEpoch = default).Elect(3).Receive(3, new LossInfo(loss)).Writes);
        Assert.Single(Started().Elect(1).Join(2, 0).Receive(2, new LossInfo(loss)).Peer.Learners);
    }

    [Fact]
    public void Missing_record_of_a_loss_in_the_state_is_stored_instead_of_a_separation()
    {
        var loss = Loss("Recorded 1 0");
        var hello = With("Recorded 1 0");
        ZabProbe[] servers = [Started().Follow(), Started().Elect(1), Started().Establish(2)];
        Array.ForEach(servers, server => server.Application.RecordedLoss = loss.Epoch);

        Assert.Equal(Following, servers[0].Step(new ZabInput.LossReported(new(2), loss)).State);
        servers[1].Survey(Report(2) with { Loss = loss }).AssertLeft("missing record");
        Assert.Equal(2, servers[2].Join(3, hello.Elect(3).Messages[0]).Peer.Learners.Count);

        Assert.All(servers, server => Assert.Equal(loss, server.FlushAll().Disk.Image.Loss));
        Assert.Equal(Discovering, servers[1].Elect(1).Survey(Report(2) with { Loss = loss }).State);
    }

    [Theory]
    [InlineData("Declared 1 0", 1, "Recorded 1 0")]
    [InlineData("Declared 1 0", 9, "None 0 0")]
    [InlineData("Declared 1 1", 9, "Declared 1 1")]
    [InlineData("Declared 2 0", 9, "Declared 2 0")]
    public void Looking_server_settles_an_old_declaration_by_its_state(string own, int inState, string stored)
    {
        var server = With(own);
        server.Application.RecordedLoss = new(inState);

        Assert.Equal(Loss(stored), server.Wait(1).FlushAll().Disk.Image.Loss);
    }

    [Theory]
    [InlineData(false, "Declared 1 1")]
    [InlineData(true, "Declared 1 0")]
    public void Commits_alone_make_no_loss_final_except_a_tagged_one_on_a_witness(bool isWitness, string own)
    {
        var server = Started(options: new() { IsWitness = isWitness }, disk: d => d.Loss = Loss(own)).Wait(1);

        Assert.Equal(Loss(own), server.Follow(new LossInfo(Loss(own))).FlushAll().Disk.Image.Loss);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(99)]
    public void Final_record_names_the_replaced_history_or_else_its_own(long history)
    {
        var server = Started("p", disk: d => d.Loss = Loss("Restoring 1 1") with { History = new(history) });
        server.Application.RecordedLoss = new(1);

        Assert.Equal(
            Loss("Recorded 1 1") with { History = history == 0 ? Own : Other },
            server.Establish().Disk.Image.Loss);
    }

    [Fact]
    public void Abandoned_copy_becomes_valid_before_it_enters_an_epoch()
    {
        Assert.Equal(["loss 1 Recorded", "enter 2"], With("Abandoned 1 1").Discover(2).Promise(2, Z(1, 3)).Writes);
    }

    [Fact]
    public void Unreadable_site_counts_as_served_and_a_declaration_needs_none()
    {
        var (final, declared) = (Loss("Recorded 2 1"), Loss("RolledBack 2 1"));

        Assert.Equal(final, LossSite.Announce(final, LossSite.Unreadable, new(1), []));
        Assert.Equal(declared, LossSite.Announce(declared, null, new(1), []));
        Assert.Null(LossSite.Of(default, new(1), []));
    }

    [Theory]
    [InlineData(0, -1, false)]
    [InlineData(0, 0, true)]
    [InlineData(LossEpoch.Max, 0, true)]
    [InlineData(LossEpoch.Max, 1, false)]
    public void Clock_outside_the_range_of_epochs_is_a_problem(int epoch, int ms, bool isValid)
    {
        Assert.Equal(isValid, LossEpoch.FindClockProblem([LossEpoch.TimeOf(new(epoch)) + ms], 0) is null);
    }

    [Theory]
    [InlineData(560, 0, 561)]
    [InlineData(561, 0, 100_561)]
    [InlineData(561, 200_000, 201_000)]
    public void Named_token_replaces_a_clock_that_is_behind_the_epochs(int used, int above, int chosen)
    {
        Assert.Equal(chosen, LossEpoch.Choose(LossEpoch.TimeOf(new(500)), new(used), new(above)).Value);
    }

    [Fact]
    public void Finished_loss_of_one_learner_does_not_change_the_due_loss_of_another()
    {
        var leader = Started().Discover(2, 3).Receive(3, new LossInfo(Loss("RolledBack 1 1")));

        leader.Receive(2, new LossInfo(Loss("Declared 2 1"))).Promise(2, Z(1, 3));

        Assert.Equal(["loss 2 Declared", "enter 2"], leader.Writes);
    }

    private static ZabProbe With(string loss) => Started(disk: d => d.Loss = Loss(loss));

    /// <summary>Parses "stage epoch tag".</summary>
    private static LossRecord Loss(string text) => text == "None 0 0"
        ? default
        : new(Own, new(text[^3] - '0'), Enum.Parse<LossStage>(text[..^4])) { Tag = new(text[^1] - '0') };
}
