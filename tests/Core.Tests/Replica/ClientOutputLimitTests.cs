using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the limits on output for clients that request more data than they read.</summary>
public sealed class ClientOutputLimitTests
{
    private const int Limit = 1_000;
    private const int Data = 400;
    private static readonly ReplicaOptions _options = new() { Secret = new byte[16], MaxUntakenBytes = Limit };

    [Fact]
    public void Client_that_stops_reading_gets_replies_up_to_the_limit_and_the_rest_later_in_order()
    {
        var ensemble = new TestEnsemble(1, _options);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/n", new string('x', Data));
        client.ReadsOutput = false;
        client.TakeReceived();

        client.SendRaw([.. Enumerable.Range(1_000, 50).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/n", false)))]);
        client.SendRaw(Frames.Request(2_000, OpCode.SetData, Frames.SetData("/n", "changed")));
        ensemble.Run();

        Assert.InRange(client.Received.Count, 1, (Limit / Data) + 1);
        while (client.Received.Count < 51)
        {
            var before = client.Received.Count;
            client.DrainOutput();
            ensemble.Run();
            Assert.InRange(client.Received.Count - before, 1, (Limit / Data) + 1);
        }

        Assert.Equal([.. Enumerable.Range(1_000, 50), 2_000], client.Received.Select(r => r.Xid));
        Assert.All(client.Received, r => Assert.Equal(ErrorCode.Ok, r.Error));
        Assert.Null(client.CloseReason);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(8)]
    public void MultiRead_above_the_limit_disconnects_only_a_ZooKeeper_client(int keptResults)
    {
        var ensemble = new TestEnsemble(1);
        new TestClient(ensemble[1]).Connect().Create("/n", new string('x', 500_000));
        var client = new TestClient(ensemble[1], keptResults: keptResults).Connect();
        var read = (OpCode.GetData, Frames.PathWatch("/n"));

        var xid = client.Send(OpCode.MultiRead, Frames.Multi([.. Enumerable.Repeat(read, 40)]));
        ensemble.Run();

        string[] replies = keptResults == 0 ? [] : [$"{xid}:MarshallingError"];
        Assert.Equal(replies, client.TakeReceived());
        Assert.Equal(keptResults == 0, client.CloseReason is not null);
        Assert.True(ensemble[1].State.Sessions.Contains(client.SessionId));
    }

    [Fact]
    public void Reads_behind_a_write_are_answered_only_up_to_the_output_limit()
    {
        var ensemble = new TestEnsemble(1, _options);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/n", new string('x', Data));
        client.ReadsOutput = false;
        client.TakeReceived();

        client.SendRaw(
        [
            Frames.Request(1_000, OpCode.SetData, Frames.SetData("/n", new string('y', Data))),
            .. Enumerable.Range(1_001, 20).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/n", false))),
        ]);
        ensemble.Run();
        Assert.InRange(client.Received.Count, 1, (Limit / Data) + 2);

        client.ReadsOutput = true;
        client.DrainOutput();
        ensemble.Run();
        Assert.Equal(Enumerable.Range(1_000, 21), client.Received.Select(r => r.Xid));
    }

    [Theory]
    [InlineData(16, 18, false)]
    [InlineData(200, 18, true)]
    [Trait("Tier", "Full")]
    public void Connection_closes_if_the_reads_between_two_writes_exceed_the_reply_limit(int reads, int replies, bool isClosed)
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxReplyBytes = ReplicaOptions.MinReplyBytes });
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/large", new string('x', 1_000_000));
        client.TakeReceived();

        client.SendRaw(
        [
            Frames.Request(1_000, OpCode.Create, Frames.Create("/first")),
            .. Enumerable.Range(1_001, reads).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/large", false))),
            Frames.Request(2_000, OpCode.Create, Frames.Create("/second")),
        ]);
        ensemble.Run();

        Assert.Equal((replies, isClosed), (client.Received.Count, client.CloseReason is not null));
        Assert.Equal(ErrorCode.Ok, new TestClient(ensemble[1]).Connect().Exists("/second").Error);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Reads_between_two_writes_are_limited_for_all_clients_of_one_commit()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxReplyBytes = ReplicaOptions.MinReplyBytes });
        var clients = Enumerable.Range(0, 6).Select(_ => new TestClient(ensemble[1]).Connect()).ToArray();
        clients[0].Create("/large", new string('x', 1_000_000));
        clients[0].Create("/small");
        ensemble[1].ConfirmsWrites = false;
        foreach (var client in clients)
        {
            client.TakeReceived();
            client.SendRaw(
            [
                Frames.Request(1_000, OpCode.SetData, Frames.SetData("/small", "a")),
                .. Enumerable.Range(1_001, 15).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch(client == clients[^1] ? "/small" : "/large", false))),
                Frames.Request(2_000, OpCode.SetData, Frames.SetData("/small", "b")),
            ]);
        }

        ensemble.Run();
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();

        // The first client's write was committed before the others, so that client is not affected. The replies of the next clients share a limit of 32 MiB,
        // which closes two connections. The last client's replies are small.
        Assert.Equal([(17, false), (17, false), (17, false), (8, true), (2, true), (17, false)], clients.Select(c => (c.Received.Count, c.CloseReason is not null)));
    }

    [Fact]
    public void Session_does_not_expire_while_its_client_reads_large_replies_slowly()
    {
        var ensemble = new TestEnsemble(1, _options);
        var client = new TestClient(ensemble[1]).Connect(timeout: 4_000);
        client.Create("/n", new string('x', Data));
        client.ReadsOutput = false;
        client.SendRaw([.. Enumerable.Range(1_000, 50).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/n", false)))]);
        for (var i = 0; i < 10; i++)
        {
            ensemble.Advance(3_000);
            client.DrainOutput();
            ensemble.Run();
        }

        Assert.Null(client.CloseReason);
    }

    [Fact]
    public void Outstanding_proposals_are_limited_by_bytes_and_all_writes_succeed()
    {
        var ensemble = new TestEnsemble(1, _options with { Zab = new ZabOptions { MaxOutstandingBytes = 10 * Data } });
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/n");
        ensemble[1].ConfirmsWrites = false;
        client.TakeReceived();
        client.SendRaw([.. Enumerable.Range(1_000, 100).Select(xid => Frames.Request(xid, OpCode.SetData, Frames.SetData("/n", new string('x', Data))))]);
        ensemble.Run();
        Assert.InRange(ensemble[1].Core.Status.Proposals, 5, 10);

        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        Assert.Equal(Enumerable.Range(1_000, 100), client.Received.Select(r => r.Xid));
        Assert.All(client.Received, r => Assert.Equal(ErrorCode.Ok, r.Error));
    }
}
