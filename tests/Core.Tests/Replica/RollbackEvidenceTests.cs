using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests clients that have seen more than three restarted servers have.</summary>
public class RollbackEvidenceTests
{
    private const int Ephemeral = 1;

    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;
    private readonly TestClient _holder;
    private readonly Zxid _last;

    public RollbackEvidenceTests()
    {
        (_client, _holder) = (new TestClient(_ensemble[3]).Connect(), new TestClient(_ensemble[3]).Connect());
        _holder.Create("/lock", flags: Ephemeral);
        _last = _ensemble[3].State.LastApplied;
        RestartAll();
    }

    private string? Alarm => _ensemble[1].Core.Status.Rollback;

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1, true)]
    [InlineData(5, false)]
    public void Client_that_has_seen_lost_writes_loses_its_session_and_others_continue(int elections, bool isBusy)
    {
        var seen = new Zxid(_last.Value + 9 + ((long)elections << 32));
        Write(isBusy ? 1 : 0);

        var refused = Attach(_client, seen);

        Assert.Equal((0, true), (refused.SessionId, refused.ConnectResponse.Length > 0));
        Assert.Contains($"0x{_client.SessionId:x} has seen {seen}", Alarm, StringComparison.Ordinal);
        Assert.Equal("/later", Attach(_holder, _last).Create("/later"));
    }

    [Fact]
    public void Session_with_nodes_does_not_continue_when_the_servers_reach_the_lost_zxid()
    {
        var seen = Zxid.Of(_ensemble[1].Peer.CurrentEpoch, 5);
        var first = Attach(_holder, seen);
        Write(5);

        Assert.All([first, Attach(_holder, seen)], c => Assert.True(c is { ConnectResponse: [], CloseReason: { } }));
    }

    [Fact]
    public void End_of_an_epoch_survives_a_snapshot()
    {
        Write(1);
        _ensemble[1].SaveSnapshot();
        RestartAll();

        Assert.Equal(0, Attach(_client, _last.Next()).SessionId);
        Assert.NotNull(Alarm);
    }

    [Fact]
    public void Client_that_is_only_ahead_of_its_server_keeps_its_session()
    {
        _ensemble.Hold(_ensemble[3], _ensemble[1]);
        Write(2);
        var waiting = Attach(_client, _ensemble[3].State.LastApplied);
        _ensemble.Release(_ensemble[3], _ensemble[1]);
        _ensemble.Run();

        Assert.Equal((_client.SessionId, null), (waiting.SessionId, Alarm));
    }

    [Theory]
    [InlineData(0, true)]
    [InlineData(1, true)]
    [InlineData(7, true)]
    [InlineData(1_000, false)]
    public void Unknown_session_raises_the_alarm_only_for_an_epoch_near_that_of_the_files(long elections, bool isRaised)
    {
        var stranger = new TestClient(new TestEnsemble(3)[2]).Connect();

        var refused = Attach(stranger, new Zxid(_last.Value + 9 + (elections << 32)));

        Assert.Equal((0, isRaised), (refused.SessionId, Alarm is not null));
    }

    [Fact]
    public void Unknown_session_raises_no_alarm_on_servers_that_have_started_without_files()
    {
        var fresh = new TestEnsemble(3);

        new TestClient(fresh[1]).BeginConnect(session: _client.SessionId, password: _client.Password, seen: 2L << 32);
        fresh.Run();

        Assert.Null(fresh[1].Core.Status.Rollback);
    }

    [Fact]
    public void Claim_without_the_password_has_no_effect()
    {
        new TestClient(_ensemble[1]).BeginConnect(session: _client.SessionId, seen: long.MaxValue);
        _ensemble.Run();

        Assert.Equal((_client.SessionId, null), (Attach(_client, _last).SessionId, Alarm));
    }

    [Fact]
    public void Virtual_node_exists_only_for_a_lost_zxid()
    {
        var worker = new TestClient(_ensemble[1]).Connect();
        worker.Create("/grainkeeper");
        worker.Create("/grainkeeper/transactions");

        Assert.All(
            [$"{_last.Value:x}", "", "x", "ffffffffffffffff", new string('1', 17)],
            digits => Assert.Equal((ErrorCode.NoNode, null), (worker.Get("/zookeeper/lost-" + digits).Error, Alarm)));
        Assert.Equal(ErrorCode.Ok, worker.Get($"/shop/zookeeper/lost-{_last.Value + 1:x}").Error);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Virtual_node_raises_the_alarm_only_for_a_client_that_may_create_records(bool mayCreate)
    {
        var client = new TestClient(_ensemble[1]).Connect();
        var acl = mayCreate ? AclList.Open : AclList.ReadOnly;
        client.Create("/grainkeeper");
        client.Ask(OpCode.Create, Frames.Create("/grainkeeper/transactions", acl: acl));

        client.Get("/zookeeper/lost-7000000000000001");

        Assert.Equal(mayCreate ? true : null, Alarm?.Contains($"0x{client.SessionId:x}", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(0, true)]
    [InlineData(1, false)]
    public void In_a_pair_a_later_epoch_is_no_sign_of_a_loss(long elections, bool isLost)
    {
        _ensemble.Leader.Join(_ensemble.Leader.CreateRecord());
        var worker = new TestClient(_ensemble[2]).Connect();
        worker.Create("/grainkeeper");
        worker.Create("/grainkeeper/transactions");
        var seen = new Zxid(_ensemble[1].State.LastApplied.Value + 9 + (elections << 32));

        var client = Attach(_client, seen);
        worker.Get($"/zookeeper/lost-{seen.Value:x}");

        Assert.Equal(
            (isLost, isLost, isLost),
            (client.CloseReason is not null, Alarm is not null, _ensemble[2].Core.Status.Rollback is not null));
    }

    [Fact]
    public void Read_only_client_raises_no_alarm()
    {
        var client = new TestClient(_ensemble[1])
            .Connect(session: _client.SessionId, password: _client.Password, seen: _last.Value + 9, readOnly: true);

        Assert.Equal((0, true, null), (client.SessionId, client.ConnectResponse.Length > 0, Alarm));
    }

    [Fact]
    public void Own_client_learns_of_the_loss_although_its_session_has_nodes()
    {
        var client = new TestClient(_ensemble[1], keptResults: 8)
            .Connect(session: _holder.SessionId, password: _holder.Password, seen: _last.Value + 9);

        Assert.Equal((0, true), (client.SessionId, client.ConnectResponse.Length > 0));
    }

    [Theory]
    [InlineData(1, true)]
    [InlineData(2, false)]
    public void Alarm_stays_until_a_later_loss_is_recorded(int endOfGap, bool stays)
    {
        var state = _ensemble[1].State;
        var evidence = new RollbackEvidence(state);
        evidence.NoteClient(_client.SessionId, _last.Next());

        var record = LineageNode.Write(state.Tree, default, [new(Zxid.Zero, new Epoch(endOfGap))], 0);
        state.Replay(new Txn(Zxid.Of(new Epoch(2), 1), TxnKind.Application, record));

        Assert.Equal(stays, evidence.Alarm is not null);
    }

    [Fact]
    public void Many_ended_sessions_displace_only_those_that_have_expired()
    {
        var evidence = new RollbackEvidence(_ensemble[1].State);
        evidence.End(_holder.SessionId);
        Enumerable.Range(1, 9_999).Append(1).ToList().ForEach(session => evidence.End(session));
        Assert.True(evidence.HasEnded(1));

        evidence.End(10_000);

        Assert.Equal((true, false), (evidence.HasEnded(_holder.SessionId), evidence.HasEnded(1)));
    }

    [Fact]
    public void Unknown_session_of_an_earlier_epoch_expires_and_raises_the_alarm_on_running_servers()
    {
        var fresh = new TestEnsemble(3);
        new TestClient(fresh[2]).Connect();
        fresh.Kill(fresh[3]);
        fresh.Elect(2);

        var client = new TestClient(fresh[1]).Connect(4_000, _client.SessionId, _client.Password, _last.Value + 9);

        Assert.Equal((0, true), (client.SessionId, client.ConnectResponse.Length > 0));
        Assert.NotNull(fresh[1].Core.Status.Rollback);
    }

    [Fact]
    public void Read_only_server_confirms_no_loss()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { ReadOnlyMode = true });
        ensemble.Servers[1..].ForEach(ensemble.Kill);

        var worker = new TestClient(ensemble[1]).Connect(readOnly: true);

        Assert.Equal(ErrorCode.NoNode, worker.Get($"/zookeeper/lost-{_last.Value:x}").Error);
    }

    private TestClient Attach(TestClient before, Zxid seen)
    {
        var client = new TestClient(_ensemble[1]);
        client.BeginConnect(session: before.SessionId, password: before.Password, seen: seen.Value);
        _ensemble.Run();
        return client;
    }

    private void Write(int transactions)
    {
        for (var i = 0; i < transactions; i++)
        {
            new TestClient(_ensemble[3]).Connect();
        }
    }

    private void RestartAll()
    {
        _ensemble.Servers.ForEach(_ensemble.Kill);
        _ensemble.Servers.ForEach(s => s.Restart());
        _ensemble.Elect(3);
    }
}
