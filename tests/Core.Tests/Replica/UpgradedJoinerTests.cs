using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the upgrade of server 3, which has received an original history with 0.3.0.</summary>
public sealed class UpgradedJoinerTests
{
    private static readonly HistoryId Original = TestOptions.Shipped.NewHistoryId;

    private readonly TestEnsemble _ensemble = new(3, elect: false);

    private TestServer Joiner => _ensemble[3];

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Server_joins_or_leads_after_its_upgrade(int leader)
    {
        Assert.True(_ensemble.TryElect(1, 2));
        new TestClient(_ensemble[1]).Connect().Create("/kept");
        RestartJoiner(TestOptions.Version030, leader: 1);

        RestartJoiner(_ensemble.Options.Zab, leader);

        Assert.Equal(ErrorCode.Ok, new TestClient(Joiner).Connect().Exists("/kept").Error);
        Assert.All(_ensemble.Servers, s => Assert.Equal((Original, true), (s.Peer.HistoryId, s.Core.Status.Serving)));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Server_of_a_standby_joins_after_its_upgrade_even_if_it_is_elected_first(int elected)
    {
        Assert.True(_ensemble.TryElect(1, 2));
        _ensemble[1].Command(new StandbyCommand.SetRecord(_ensemble[1].CreateRecord() with { IsSecond = true }));
        RestartJoiner(TestOptions.Version030, leader: 1);

        RestartJoiner(_ensemble.Options.Zab, elected);
        _ensemble.TryElect(1, 2, 3);

        Assert.DoesNotContain(Joiner.Roles, change => change.IsExcluded);
        Assert.Equal((Original, ZabPhase.Broadcast), (Joiner.Peer.HistoryId, Joiner.Peer.Phase));
    }

    [Fact]
    public void Data_that_another_ensemble_of_that_version_has_written_stays_excluded()
    {
        Assert.True(_ensemble.TryElect(1, 2));
        RestartJoiner(TestOptions.Version030, leader: 1);
        _ensemble.Kill(Joiner);
        Joiner.Empty(EmptyReason.Unknown);
        var configuration = Joiner.Committed;
        Joiner.Committed = new QuorumConfiguration(Zxid.Zero, [new Member(Joiner.Id, MemberRole.Participant)]);
        Joiner.Restart();
        Assert.True(_ensemble.TryElect(3));
        new TestClient(Joiner).Connect().Create("/foreign");
        var last = Joiner.Peer.LastLogged;
        Joiner.Committed = configuration;

        RestartJoiner(_ensemble.Options.Zab, leader: 1);

        Assert.Equal((true, last), (Joiner.Roles[^1].IsExcluded, Joiner.Peer.LastLogged));
    }

    [Fact]
    public void Witness_joins_after_its_upgrade()
    {
        var members = _ensemble.Configuration.Members.Take(2).Append(new Member(Joiner.Id, MemberRole.Witness));
        foreach (var server in _ensemble.Servers)
        {
            server.Committed = new QuorumConfiguration(Zxid.Zero, members);
        }

        _ensemble[1].Restart();
        _ensemble[2].Restart();
        Assert.True(_ensemble.TryElect(1, 2));
        new TestClient(_ensemble[1]).Connect().Create("/kept");
        RestartJoiner(TestOptions.Version030 with { IsWitness = true }, leader: 1);
        var noted = Joiner.Peer.LastLogged;
        RestartJoiner(TestOptions.Version030 with { IsWitness = true }, leader: 1);
        Assert.Equal(noted, Joiner.Peer.LastLogged);

        RestartJoiner(_ensemble.Options.Zab with { IsWitness = true }, leader: 1);

        Assert.Equal((Original, ZabPhase.Broadcast), (Joiner.Peer.HistoryId, Joiner.Peer.Phase));
    }

    [Fact]
    public void Leader_notes_the_origin_only_once()
    {
        Assert.True(_ensemble.TryElect(1, 2));
        new TestClient(_ensemble[1]).Connect();
        RestartJoiner(TestOptions.Version030, leader: 1);
        var noted = Joiner.Peer.LastLogged;

        RestartJoiner(TestOptions.Version030, leader: 1);

        Assert.Equal((noted, Original), (Joiner.Peer.LastLogged, OriginNote.Read(Joiner.State).Noted));
    }

    private void RestartJoiner(ZabOptions version, int leader)
    {
        _ensemble.Kill(Joiner);
        Joiner.Options = _ensemble.Options with { Zab = version };
        Joiner.Restart();
        _ = leader == 3 ? _ensemble.TryElect(3, 1, 2) : _ensemble.TryElect(1, 2, 3);
    }
}
