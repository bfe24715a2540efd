using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public class InheritedAclTests
{
    private static readonly AclList Parent = new(
        [new(Permissions.Create, "world", "anyone"), new(Permissions.All, "digest", new string('n', 1_000) + ":hash")]);

    private readonly TestEnsemble _ensemble = new(3);

    public InheritedAclTests() =>
        new TestClient(_ensemble.Leader).Connect().Ask(OpCode.Create, Frames.Create("/a", acl: Parent));

    [Fact]
    public void Redo_record_names_the_inherited_ACLs_so_that_earlier_versions_can_apply_it()
    {
        Assert.Equal(With(Parent), Prepare(With(AclList.Inherited)).Redo.ToArray());

        static byte[] With(AclList acl) => TransactionLogProbe.Operations(
            (OpCode.Create, Frames.Create("/a/b", "data", acl: acl)),
            (OpCode.Create, Frames.Create("/open")),
            (OpCode.Create2, Frames.Create("/a/b/c", null, acl: acl)),
            (OpCode.SetData, Frames.SetData("/open", "x")));
    }

    [Fact]
    public void Operations_that_grow_too_large_get_a_No_vote()
    {
        var create = (OpCode.Create, Frames.Create("/a/n", flags: 2, acl: AclList.Inherited));
        var vote = Prepare(TransactionLogProbe.Operations([.. Enumerable.Repeat(create, 1_100)])).Vote;
        Assert.Contains("create fewer nodes", vote.Reason, StringComparison.Ordinal);
    }

    private TransactionLogEvent.Prepared Prepare(byte[] operations)
    {
        _ensemble.Leader.Prepare(1, operations);
        return Assert.Single(_ensemble.Leader.TransactionLogEvents.OfType<TransactionLogEvent.Prepared>());
    }
}
