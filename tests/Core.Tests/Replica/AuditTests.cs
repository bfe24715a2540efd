using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Tests.Replica.Transactions;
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

    [Theory]
    [InlineData(2, null, "persistent_sequential")]
    [InlineData(4, null, "container")]
    [InlineData(5, 1_000L, "persistent_with_ttl")]
    [InlineData(6, 1_000L, "persistent_sequential_with_ttl")]
    [InlineData(99, null, "unknown")]
    public void Audit_log_names_the_kind_of_a_node_as_ZooKeeper_does(int flags, long? ttl, string kind)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Audit = true }).Leader;
        var type = ttl is not null ? OpCode.CreateTtl : flags == 4 ? OpCode.CreateContainer : OpCode.Create;

        new TestClient(server).Connect().Ask(type, Frames.Create("/a", flags: flags, ttl: ttl));

        Assert.Contains($"\tznode_type={kind}\t", Assert.Single(server.Audit), StringComparison.Ordinal);
    }

    [Fact]
    public void Audit_log_records_refused_changes_of_the_server_list_and_each_permission_of_an_ACL()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Audit = true }).Leader;
        var client = new TestClient(server).Connect();

        client.Ask(OpCode.Reconfig, Frames.Bytes(w => new ReconfigRequest([], "2"u8, [], -1).Write(w)));
        client.Ask(
            OpCode.SetAcl, Frames.SetAcl("/", Frames.Acl(Permissions.Create | Permissions.Write, "sasl", "a:b")));

        Assert.Equal(
            ["reconfig\tznode=/zookeeper/config\tresult=failure", "setAcl\tznode=/\tacl=sasl:a:b:cw\tresult=success"],
            server.Audit.Select(line => line.Split("operation=")[1]));
    }

    [Fact]
    public void Entries_from_the_log_name_kinds_of_nodes_and_manual_decisions()
    {
        var server = new TestEnsemble(1).Leader;
        var client = new TestClient(server).Connect();
        var (id, terms) = (TransactionLogProbe.Id(), TransactionLogProbe.Descriptor);
        var commit = new TransactionRecord.Decided(Decision.Commit, terms, "");
        client.Ask(OpCode.CreateContainer, Frames.Create("/box", flags: 4));
        client.Ask(OpCode.CreateTtl, Frames.Create("/ttl", flags: 5, ttl: 1_000));
        server.Write(new(id, TransactionRole.Coordinator, commit));
        server.Write(new(id, TransactionLogProbe.Key().Role, commit with { ByHand = true }));
        server.Ensemble.Run();

        var entries = server.Log.SelectMany(AuditBacklog.EntriesOf).Select(e => e.Kind ?? e.Operation);

        Assert.Equal(["container", "persistent_with_ttl", "resolveCommit"], entries);
    }

    [Theory]
    [InlineData("create", true, "10.0.0.7", "10.0.0.7,ann")]
    [InlineData("create", true, null, "255.255.255.255,ann")]
    [InlineData("create", false, null, "")]
    [InlineData(AuditTrail.EphemeralDeletion, true, "10.0.0.7", "")]
    public void Entry_from_the_log_names_its_client_unless_the_server_made_the_change(
        string operation, bool isKnown, string? address, string user)
    {
        var client = isKnown ? new SessionClient(7, ClientName.None, address, ["sasl:ann"]) : null;

        Assert.Equal(user, new AuditEntry(7, "", "", operation, "/a", null, null, true).WithClient(client).User);
    }

    [Theory]
    [InlineData(true, "setData / create /a")]
    [InlineData(false, "")]
    public void Audit_log_lists_the_operations_of_a_transaction_only_if_it_commits(bool commits, string expected)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Audit = true }).Leader;
        server.MustPrepare(1, (OpCode.SetData, Frames.SetData("/", "x")), (OpCode.Create, Frames.Create("/a")));

        server.MustFinish(1, commits);

        Assert.Equal(expected, string.Join(' ', server.AuditEntries.Select(e => $"{e.Operation} {e.Path}")));
    }
}
