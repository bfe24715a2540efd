using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>Tests the clients of servers that follow a leader outside of their ensemble.</summary>
public sealed class StandbyTests
{
    [Fact]
    public void Standby_server_refuses_sessions_without_a_reply_and_serves_only_the_reads_of_administrators()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { FollowsZooKeeper = true }, elect: false);
        var plain = new TestClient(ensemble[1]).Connect();
        var attaching = new TestClient(ensemble[1]).Connect(
            session: 0x100001e7694000e, password: StandbySession.Password.ToArray(), readOnly: true);
        var accepting = new TestClient(ensemble[1]).Connect(readOnly: true);
        var reader = new TestClient(ensemble[1]).Connect(password: StandbySession.Password.ToArray(), readOnly: true);

        // The server closes the connections without a reply, because a reply would mean that the session has expired. Read-only clients are refused
        // until the first copy is complete.
        const string Reason = "this server follows another ensemble, and serves no clients yet; try another server";
        Assert.Equal((Reason, Reason, Reason, null), (plain.CloseReason, attaching.CloseReason, accepting.CloseReason, reader.CloseReason));
        Assert.Empty(plain.ConnectResponse.Concat(attaching.ConnectResponse).Concat(accepting.ConnectResponse));
        Assert.Equal(ErrorCode.Ok, reader.Exists("/").Error);
        Assert.Equal(ErrorCode.NotReadOnly, reader.Error(OpCode.Create, Frames.Create("/a")));
        Assert.False(ensemble[1].Core.Status.Serving);
    }

    [Fact]
    public void Read_only_clients_may_read_a_complete_copy()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { FollowsZooKeeper = true }, elect: false);
        var early = new TestClient(ensemble[1]).Connect(readOnly: true);
        Assert.Contains("serves no clients yet", early.CloseReason, StringComparison.Ordinal);

        ensemble[1].State.Replay(new Txn(Zxid.Of(new Epoch(1), 1), TxnKind.Application, TestTransactions.Create(ensemble[1].State.Tree, "/a")));
        Assert.Equal(ErrorCode.Ok, new TestClient(ensemble[1]).Connect(readOnly: true).Exists("/a").Error);
        Assert.Contains("serves no clients yet", new TestClient(ensemble[1]).Connect().CloseReason, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/keeper/api_version")]
    [InlineData("/keeper/feature_flags")]
    public void ClickHouse_is_sent_to_another_server_although_it_accepts_read_only_sessions(string firstRead)
    {
        const string Address = "192.0.2.7";
        var ensemble = new TestEnsemble(3, new ReplicaOptions { FollowsZooKeeper = true }, elect: false);
        ensemble.Servers.ForEach(s => s.State.Replay(new Txn(Zxid.Of(new Epoch(1), 1), TxnKind.Application, TestTransactions.Create(s.State.Tree, "/a"))));
        var first = new TestClient(ensemble[1], Address).Connect(readOnly: true);
        first.Send(OpCode.GetData, Frames.PathWatch(firstRead, watch: false));
        ensemble.Run();
        Assert.Equal("this server follows another ensemble, and ClickHouse needs a session that can write; try another server", first.CloseReason);
        Assert.Empty(first.Received);

        var again = new TestClient(ensemble[1], Address).Connect(readOnly: true);
        Assert.Contains("try another server", again.CloseReason, StringComparison.Ordinal);
        Assert.Empty(again.ConnectResponse);

        // Other addresses, .NET clients and the comparison of the trees are not affected.
        TestClient[] others =
        [
            new TestClient(ensemble[1]).Connect(readOnly: true),
            new TestClient(ensemble[1], Address, keptResults: 8).Connect(readOnly: true),
            new TestClient(ensemble[1], Address).Connect(password: StandbySession.Password.ToArray(), readOnly: true),
        ];
        Assert.All(others, c => Assert.Equal(ErrorCode.Ok, c.Exists("/a").Error));
        Assert.All(others[1..], c => Assert.Equal(ErrorCode.Ok, c.Error(OpCode.GetData, Frames.PathWatch(firstRead, watch: false))));
    }

    [Fact]
    public void Servers_serve_all_clients_after_the_standby_has_ended()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { FollowsZooKeeper = true }, elect: false);
        var reader = new TestClient(ensemble[1]).Connect(password: StandbySession.Password.ToArray(), readOnly: true);
        ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.StandbyEnded()));
        ensemble.Elect(3);
        Assert.Equal("a leader was elected", reader.CloseReason);
        Assert.Equal("/a", new TestClient(ensemble[1]).Connect().Create("/a"));
        Assert.Empty(ensemble[1].TreeHashes);
    }
}
