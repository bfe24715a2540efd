using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests an ensemble that does not know the pair to which its partner still counts it.</summary>
public class RebuiltEnsembleTests
{
    private static readonly byte[] Key = [.. "the secret key of the first pair"u8];

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public void Rebuilt_ensemble_closes_its_connections_keeps_its_data_and_stays_closed(bool wasActive)
    {
        var rebuilt = new TestEnsemble(3);
        var client = new TestClient(rebuilt.Follower).Connect();
        client.Create("/written");

        rebuilt[3].Run(Claim(fromStandby: wasActive));

        Assert.NotNull(client.CloseReason);
        rebuilt.Servers.ForEach(rebuilt.Kill);
        rebuilt.Servers.ForEach(s => s.Restart());
        rebuilt[3].Run(new ReplicaInput.Tick());
        Assert.All(rebuilt.Servers, s => Assert.Equal((PairRole.Detached, false), StateOf(s)));
        Assert.True(rebuilt[3].State.Tree.TryFind("/written"u8, out _));
    }

    [Fact]
    public void Ensemble_that_is_claimed_before_its_founding_never_serves_until_the_operator_detaches_it()
    {
        var server = new TestEnsemble(1, elect: false)[1];

        server.Run(Claim());

        Assert.Empty(server.TransactionLogEvents);
        server.Command(new StandbyCommand.LeavePair(7, PairRole.Detached, PairRole.Alone));
        server.Run(Claim());
        Assert.Equal((null, true), StateOf(server));
    }

    [Fact]
    public void Ensemble_that_requires_a_pair_admits_nobody_before_its_first_pair_and_everybody_after_it()
    {
        var server = new TestEnsemble(1, elect: false)[1];
        server.Options = server.Ensemble.Options with { RequiresPair = true };
        server.Restart();
        server.Run(new ReplicaInput.Tick());

        Assert.Contains("standby.required", new TestClient(server).Connect().CloseReason);
        Assert.Empty(server.TransactionLogEvents);

        server.Join(server.CreateRecord());
        Assert.Null(new TestClient(server).Connect().CloseReason);
        Assert.NotEmpty(server.TransactionLogEvents);

        server.Command(new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone));
        Assert.Null(new TestClient(server).Connect().CloseReason);
        server.Restart();
        server.Run(new ReplicaInput.Tick());
        Assert.Equal((null, true), StateOf(server));
        Assert.Null(new TestClient(server).Connect().CloseReason);
    }

    [Fact]
    public void Old_claim_is_ignored()
    {
        var ensemble = new TestEnsemble(1, elect: false);
        ensemble.Jump(2 * 3_600_000);

        ensemble[1].Run(Claim());

        Assert.Equal((null, true), StateOf(ensemble[1]));
    }

    [Theory]
    [InlineData(29_999, PairRole.Detached)]
    [InlineData(30_000, null)]
    internal void Server_without_a_leader_keeps_a_claim_for_thirty_seconds(int wait, PairRole? role)
    {
        var server = new TestEnsemble(1, elect: false)[1];
        server.Step(Claim());
        server.Ensemble.Jump(wait);

        server.Run(new ReplicaInput.Tick());

        Assert.Equal((role, role is null), StateOf(server));
    }

    [Fact]
    public void Tree_that_the_other_ensemble_does_not_know_claims_nothing()
    {
        var shop = new CopyingStandby().Shop;

        shop.Answer(shop.LastAsked<StandbyQuestion.Fetch>(), StandbyAnswer.NotInPair);

        Assert.Empty(shop.Asked<StandbyQuestion.Claim>());
    }

    [Fact]
    public void Claim_from_the_future_is_ignored()
    {
        var server = new TestEnsemble(1, elect: false)[1];
        var claim = (StandbyQuestion.Claim)StandbyQuestion.Decode(Claim().Question.Span);

        server.Run(new ReplicaInput.RemoteAsked(1, (claim with { Time = claim.Time + (2 * 3_600_000) }).Encode()));

        Assert.Equal((null, true), StateOf(server));
    }

    [Fact]
    public void Ensemble_that_may_have_left_its_pair_with_0_3_0_continues_to_serve()
    {
        var server = new TestEnsemble(1, elect: false)[1];
        server.Run(new ReplicaInput.Tick());
        new TestClient(server).Connect();
        server.Image.HistoryId = default;
        server.Restart();
        server.Run(new ReplicaInput.Tick());
        new TestClient(server).Connect();

        server.Run(Claim());

        Assert.Equal((null, true), StateOf(server));
    }

    private static (PairRole?, bool) StateOf(TestServer server) =>
        (server.Core.Status.Standby?.Role, server.Core.Status.Serving);

    /// <summary>Returns what a partner sends after the answer that its pair is unknown.</summary>
    private static ReplicaInput.RemoteAsked Claim(bool fromStandby = false)
    {
        var partner = new TestEnsemble(1).Leader;
        var record = partner.CreateRecord() with { IsSecond = fromStandby, Key = Key };
        partner.Command(new StandbyCommand.SetRecord(record));
        partner.Ensemble.Advance(2_000);
        partner.Answer(partner.LastAsked<StandbyQuestion>(), StandbyAnswer.NotInPair);
        var ticket = partner.LastAsked<StandbyQuestion.Claim>();
        var claim = partner.StandbyEffects.OfType<ReplicaEffect.AskRemote>().Single(a => a.Ticket == ticket).Question;
        Assert.Equal(-1, claim.Span.IndexOf(Key));
        return new(1, claim);
    }
}
