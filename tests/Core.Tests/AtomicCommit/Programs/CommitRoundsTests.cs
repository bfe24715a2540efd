using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using static GrainKeeper.Common.AtomicCommit.Programs.ProgramCommitState;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.ProgramCommitProbe;
using Input = GrainKeeper.Common.AtomicCommit.Programs.CommitInput;
using Output = GrainKeeper.Common.AtomicCommit.Programs.CommitEffect;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests how a program carries out a commit.</summary>
public sealed class CommitRoundsTests
{
    private static readonly Input.Finish Finish = new();
    private static readonly Output[] Cleanup = [new Output.DeleteBarriers(), new Output.DeleteRecord()];
    private readonly ProgramCommitProbe _commit = new();

    [Theory]
    [InlineData(Decider.Program)]
    [InlineData(Decider.Caller)]
    internal void Record_and_barriers_stay_until_all_have_committed(Decider decider)
    {
        _commit.Reach(Committing, decider, Orders, Stock)
            .Expect(Finish, Committing, First(0, 1))
            .Expect(Applied(1), Committing)
            .Expect(Finish, Committing, Again(0))
            .Expect(Applied(), Committing)
            .Expect(Finish, Committing, Again(0));
        Assert.False(_commit.Core.HaveAllCommitted);

        var isBranch = decider == Decider.Caller;
        var deletion = new Output.DeleteRecord { Reports = isBranch, MayWait = isBranch };
        _commit.Expect(Applied(0), Finished, Cleanup[0], deletion).Expect(new Input.ServersAnswered(true), Finished);

        Assert.True(_commit.Core.HaveAllCommitted);
    }

    [Fact]
    public void Branch_with_an_ordering_participant_reports_but_deletes_its_record_at_once() =>
        _commit.Reach(Committing, Decider.Caller, Grains, Orders)
            .Expect(Finish, Committing, First(1))
            .Expect(Applied(1), Committing, First(0) with { AreOthersApplied = true })
            .Expect(Applied(0), Finished, Cleanup[0], new Output.DeleteRecord { Reports = true });

    [Fact]
    public void Ordering_participant_commits_last() => _commit.Reach(Committing, Decider.Program, Grains, Orders, Stock)
        .Expect(Finish, Committing, First(1, 2))
        .Expect(Applied(1, 2), Committing, First(0) with { AreOthersApplied = true })
        .Expect(Applied(0), Finished, Cleanup);

    [Fact]
    public void Ordering_participant_learns_that_another_one_is_late_and_the_record_names_the_finished_ones() => _commit
        .Reach(Committing, Decider.Program, Grains, Orders, Stock)
        .Expect(Finish, Committing, First(1, 2))
        .Expect(Applied(2), Committing, First(0))
        .Expect(Applied(0), Committing, new Output.MarkFinished(["stock"]))
        .Expect(Finish, Committing, Again(1))
        .Expect(Applied(), Committing, Again())
        .Expect(Applied(), Committing)
        .Expect(Finish, Committing, Again(1))
        .Expect(Applied(1), Committing, Again() with { AreOthersApplied = true })
        .Expect(Applied(), Finished, Cleanup);

    [Fact]
    public void Database_is_not_finished_while_one_of_its_connections_is_late() => _commit
        .Reach(Committing, Decider.Program, Orders, Orders, Grains)
        .Expect(Finish, Committing, First(0, 1))
        .Expect(Applied(0), Committing, First(2))
        .Expect(Applied(2), Committing);

    [Fact]
    public void Record_stays_while_an_ordering_participant_is_late() => _commit
        .Reach(Committing, Decider.Program, Orders, Grains)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(0), Committing, First(1) with { AreOthersApplied = true })
        .Expect(Applied(), Committing, new Output.MarkFinished(["orders"]))
        .Expect(Finish, Committing, Again())
        .Expect(Applied(), Committing, Again(1) with { AreOthersApplied = true })
        .Expect(Applied(1), Finished, Cleanup);

    [Fact]
    public void Barriers_stay_until_the_participants_of_the_servers_have_applied_the_commit() => _commit
        .Reach(Committing, Decider.Servers, Orders)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(0), Finished, new Output.DeleteRecord())
        .Expect(new Input.ServersAnswered(false), Finished)
        .Expect(new Input.ServersAnswered(true), Finished, new Output.DeleteBarriers());

    [Fact]
    public void Answer_of_the_servers_keeps_the_barriers_while_a_connection_is_late() => _commit
        .Reach(Committing, Decider.Servers, Orders)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(), Committing)
        .Expect(new Input.ServersAnswered(true), Committing);

    [Fact]
    public void Ordering_participant_commits_after_the_participants_of_the_servers() => _commit
        .Reach(Committing, Decider.Servers, Orders, Grains)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(0), Committing, new Output.AwaitServers())
        .Expect(new Input.ServersAnswered(true), Committing, First(1) with { AreOthersApplied = true })
        .Expect(Applied(1), Finished, new Output.DeleteRecord());

    [Fact]
    public void Record_stays_for_the_ordering_participant_if_the_servers_are_late() => _commit
        .Reach(Committing, Decider.Servers, Orders, Grains)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(0), Committing, new Output.AwaitServers())
        .Expect(new Input.ServersAnswered(false), Committing, First(1))
        .Expect(Applied(1), Committing, new Output.MarkFinished(["orders"]));

    [Fact]
    public void Servers_are_not_awaited_if_a_connection_is_late() => _commit
        .Reach(Committing, Decider.Servers, Orders, Grains)
        .Expect(Finish, Committing, First(0))
        .Expect(Applied(), Committing, First(1));

    [Theory]
    [InlineData(0, "Finish ServersAnswered")]
    [InlineData(1, "Applied")]
    [InlineData(2, "ServersAnswered")]
    [InlineData(3, "Applied")]
    public void Each_stage_of_a_round_accepts_only_the_answer_to_its_request(int steps, string accepted)
    {
        Input[] round = [Finish, Applied(0), new Input.ServersAnswered(true)];

        Assert.Equal(accepted.Split(' '), round.Where(IsAccepted).Select(input => input.GetType().Name));

        bool IsAccepted(Input input)
        {
            var commit = new ProgramCommitProbe().Reach(Committing, Decider.Servers, Orders, Grains);
            Array.ForEach(round[..steps], earlier => commit.Step(earlier));
            var failure = Record.Exception(() => commit.Step(input));
            Assert.True(failure is null or InvariantViolationException, $"{input}: {failure}");
            return failure is null;
        }
    }

    private static Output.Commit First(params int[] participants) => new(participants, false, IsRepeated: false);

    private static Output.Commit Again(params int[] participants) => new(participants, false, IsRepeated: true);

    private static Input.Applied Applied(params int[] participants) => new(participants);
}
