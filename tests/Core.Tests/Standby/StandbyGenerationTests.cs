using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>
/// Tests a tree other than the root tree that has learned from the other ensemble that generation 5 has begun. This knowledge is valid only for the current
/// pair, and must not affect a later pair.
/// </summary>
public class StandbyGenerationTests
{
    private const int HigherGeneration = 5;
    private readonly TestServer _server = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;

    [Fact]
    public void Higher_generation_is_kept_while_the_pair_exists()
    {
        var record = LearnHigherGeneration();

        ReportRoot(record with { IsComplete = true });

        Assert.Equal((7, StandbyMode.Following, HigherGeneration + 1), Describe());
    }

    [Fact]
    public void Higher_generation_of_an_ended_pair_does_not_make_the_active_ensemble_of_the_next_pair_a_standby()
    {
        var record = LearnHigherGeneration();

        ReportRoot(null);
        ReportRoot(record with { Pair = 8, IsSecond = false });

        Assert.Equal((8, StandbyMode.Active, 3), Describe());
    }

    [Fact]
    public void Standby_of_the_next_pair_asks_with_the_generation_of_that_pair()
    {
        var record = LearnHigherGeneration();

        ReportRoot(null);
        _server.StandbyEffects.Clear();
        ReportRoot(record with { Pair = 8 });
        Elect();

        Assert.Equal([(8, 1)], Questions().Select(a => StandbyQuestion.Decode(a.Question.Span)).Select(q => (q.Pair, q.Generation)).Distinct());
        Assert.Equal((8, StandbyMode.Following, 2), Describe());
    }

    [Fact]
    public void Higher_generation_is_forgotten_if_the_tree_did_not_see_the_time_between_two_pairs()
    {
        var record = LearnHigherGeneration();

        ReportRoot(record with { Pair = 8 });

        Assert.Equal((8, StandbyMode.Following, 2), Describe());
    }

    /// <summary>Makes the tree the standby of pair 7, and refuses its requests with the higher generation.</summary>
    private StandbyRecord LearnHigherGeneration()
    {
        var servers = new StandbyEnsemble("us", [new StandbyServer(_server.Id, "us1:2180")]);
        var record = new StandbyRecord { Pair = 7, Generation = 1, IsSecond = true, Base = _server.Peer.AcceptedEpoch, First = servers, Second = servers, Key = new byte[32] };
        ReportRoot(record);
        Elect();
        Assert.Equal((7, StandbyMode.Following, 2), Describe());
        foreach (var question in Questions())
        {
            _server.Step(new ReplicaInput.RemoteAnswered(question.Ticket, new StandbyAnswer.Refused(HigherGeneration, null, "generation 5 has begun").Encode()));
        }

        _server.Ensemble.Run();
        Assert.Equal((7, StandbyMode.Following, HigherGeneration + 1), Describe());
        return record;
    }

    private (long Pair, StandbyMode Mode, int NextGeneration) Describe() =>
        (_server.Core.Status.Standby!.Record.Pair, _server.Core.Status.Standby.Mode, _server.Core.Status.Standby.NextGeneration);

    private ReplicaEffect.AskRemote[] Questions() => [.. _server.StandbyEffects.OfType<ReplicaEffect.AskRemote>()];

    private void ReportRoot(StandbyRecord? record)
    {
        _server.Step(new ReplicaInput.RootStandbyChanged(new RootStandbyState(record, record?.Generation ?? 0, long.MaxValue)));
        _server.Ensemble.Run();
    }

    private void Elect()
    {
        _server.Step(new ReplicaInput.Zab(new ZabInput.Elected(_server.Id)));
        _server.Ensemble.Run();
    }
}
