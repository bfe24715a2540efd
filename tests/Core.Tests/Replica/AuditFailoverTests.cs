using System.Net;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>The remaining servers have a line for each change whose own server may have failed to log it.</summary>
public sealed class AuditFailoverTests
{
    private readonly TestEnsemble _ensemble = new(3, new ReplicaOptions { Audit = true });

    [Fact]
    public void New_leader_repeats_the_recent_lines_of_the_old_one_with_their_zxids()
    {
        var client = new TestClient(_ensemble[3]).Connect(timeout: 40_000);
        client.Create("/old");
        _ensemble.Advance(20_000);
        client.Create("/e", flags: 1);
        client.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.SetData, Frames.SetData("/e", "x")), (OpCode.Delete, Frames.PathVersion("/old"))));
        client.Ask(OpCode.SetAcl, Frames.SetAcl("/e", Frames.Acl(Permissions.All, "digest", "bob:hash")));
        var closed = client.Ask(OpCode.CloseSession, []).Zxid;
        FailOver();
        Assert.Equal(
            _ensemble[3].AuditEntries.Skip(1).Select(e => e with { User = "", Address = "" }),
            _ensemble[2].AuditEntries);
        Assert.EndsWith($"\tzxid=0x{closed:x}", _ensemble[2].AuditEntries[^1].ToString(), StringComparison.Ordinal);
        Assert.Empty(_ensemble[1].Audit);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Change_of_a_transaction_is_repeated_with_its_caller(bool restarts)
    {
        new TestClient(_ensemble[3]).Connect();
        var caller = Credentials.OfAddress(IPAddress.Parse("10.0.0.7"));
        var operations = TransactionLogProbe.OperationsOf(caller, (OpCode.Create, Frames.Create("/a")));
        _ensemble[3].Prepare(1, operations);
        _ensemble.Run();
        _ensemble[3].WritePrepared(1, operations);
        _ensemble.Run();
        _ensemble[3].MustFinish(1);
        Assert.Empty(_ensemble[2].Audit);
        _ensemble.Kill(_ensemble[3]);
        if (restarts)
        {
            _ensemble[2].Restart();
        }

        _ensemble.Elect(2);
        Assert.Equal(_ensemble[3].AuditEntries, _ensemble[2].AuditEntries);
        Assert.Equal("10.0.0.7", Assert.Single(_ensemble[2].AuditEntries).User);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Write_is_logged_if_its_connection_or_server_is_lost_before_the_commit(bool losesServer)
    {
        var client = new TestClient(_ensemble[1]).Connect();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        Assert.Null(client.Write(1, OpCode.Create, Frames.Create("/a")));
        client.Disconnect();
        if (losesServer)
        {
            _ensemble.Kill(_ensemble[1]);
        }

        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Advance(100);
        Assert.Equal(
            [$"session=0x{client.SessionId:x}\toperation=create\tznode=/a\tznode_type=persistent\tresult=success"],
            _ensemble.Servers.SelectMany(s => s.Audit));
    }

    [Fact]
    public void Commits_of_databases_are_logged_before_and_after_the_failure_of_their_coordinator()
    {
        var id = new TransactionId("root", _ensemble[3].Epoch().Value, 1);
        Commit("pg.a");
        FailOver();
        Commit("pg.b");
        var line = $"session=0x0\toperation=transaction\ttransaction={id}\tparticipant=pg";
        Assert.Equal(
            [$"{line}.a\tresult=success", $"{line}.b\tresult=success"], _ensemble.Servers.SelectMany(s => s.Audit));

        void Commit(string participant)
        {
            var decided = new TransactionRecord.Decided(Decision.Commit, TransactionLogProbe.Descriptor, "");
            _ensemble.Leader.Write(new KeyedTransactionRecord(id, TransactionRole.Of(new(participant)), decided));
            _ensemble.Advance(100);
        }
    }

    private void FailOver()
    {
        _ensemble.Kill(_ensemble[3]);
        _ensemble.Elect(2);
    }
}
