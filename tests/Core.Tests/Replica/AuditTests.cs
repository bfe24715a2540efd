using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

public class AuditTests
{
    private const string Who = "\tuser=10.0.0.1\tip=10.0.0.1";

    [Fact]
    public void Audit_log_of_the_clients_server_records_user_and_result_of_every_change()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Create("/a", "x");
        var sequential = client.Create("/a/s-", "x", flags: 3);
        client.Ask(OpCode.SetData, Frames.SetData("/a", "y"));
        client.Ask(OpCode.SetData, Frames.SetData("/none", "y"));
        client.Ask(OpCode.Delete, Frames.PathVersion(sequential));
        client.Ask(OpCode.SetAcl, Frames.SetAcl("/a", Frames.Acl(Permissions.Read | Permissions.Admin, "digest", "bob:hash")));
        client.Get("/a");
        var session = $"session=0x{client.SessionId:x}";
        Assert.Equal(
            [
                $"{session}{Who}\toperation=create\tznode=/a\tznode_type=persistent\tresult=success",
                $"{session}{Who}\toperation=create\tznode={sequential}\tznode_type=ephemeral_sequential\tresult=success",
                $"{session}{Who}\toperation=setData\tznode=/a\tresult=success",
                $"{session}{Who}\toperation=setData\tznode=/none\tresult=failure",
                $"{session}{Who}\toperation=delete\tznode={sequential}\tresult=success",
                $"{session}{Who}\toperation=setAcl\tznode=/a\tacl=digest:bob:ra\tresult=success",
            ],
            ensemble.Follower.Audit);
        Assert.Empty(ensemble.Leader.Audit);
    }

    [Fact]
    public void Audit_log_lists_each_operation_of_a_multi_but_a_failed_multi_as_one_entry()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.Create2, Frames.Create("/a")), (OpCode.SetData, Frames.SetData("/a", "x")), (OpCode.Check, Frames.PathVersion("/a")), (OpCode.Create, Frames.Create("/b", flags: 1))));
        client.Ask(OpCode.Multi, Frames.Multi((OpCode.Delete, Frames.PathVersion("/a")), (OpCode.Delete, Frames.PathVersion("/none"))));
        var session = $"session=0x{client.SessionId:x}";
        Assert.Equal(
            [
                $"{session}{Who}\toperation=create\tznode=/a\tznode_type=persistent\tresult=success",
                $"{session}{Who}\toperation=setData\tznode=/a\tresult=success",
                $"{session}{Who}\toperation=create\tznode=/b\tznode_type=ephemeral\tresult=success",
                $"{session}{Who}\toperation=multiOperation\tresult=failure",
            ],
            ensemble[1].Audit);
    }

    [Fact]
    public void Leader_audits_ephemeral_nodes_that_are_deleted_with_their_session()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Create("/e", flags: 1);
        client.Ask(OpCode.CloseSession, []);
        Assert.Equal([$"session=0x{client.SessionId:x}\toperation=ephemeralZNodeDeletionOnSessionCloseOrExpire\tznode=/e\tresult=success"], ensemble.Leader.Audit);
    }

    [Fact]
    public void Newline_in_a_path_cannot_forge_an_audit_log_line()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Ask(OpCode.Delete, Frames.PathVersion("/a\nsession=0x0"));
        Assert.EndsWith("\toperation=delete\tznode=/a?session=0x0\tresult=failure", Assert.Single(ensemble[1].Audit), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(OpCode.Create)]
    [InlineData(OpCode.Delete)]
    [InlineData(OpCode.SetData)]
    [InlineData(OpCode.SetAcl)]
    public void Malformed_write_is_recorded_as_a_failure(OpCode type)
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble[1]).Connect();
        Assert.Equal(ErrorCode.MarshallingError, client.Error(type, []));
        Assert.Equal([$"session=0x{client.SessionId:x}{Who}\toperation=malformedRequest\tresult=failure"], ensemble[1].Audit);
    }

    [Fact]
    public void Audit_log_is_empty_unless_it_is_enabled()
    {
        var ensemble = new TestEnsemble(1);
        new TestClient(ensemble[1]).Connect().Create("/a");
        Assert.Empty(ensemble[1].Audit);
    }
}
