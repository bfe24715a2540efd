using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>A transaction can be larger than its request. One above the log's limit would end all servers.</summary>
public sealed class TransactionSizeTests
{
    private static readonly string Data = new('x', 300);
    private static readonly Credentials Caller = Credentials.None.With(new("digest", new string('u', 300) + ":hash"));

    private static readonly Dictionary<string, Write> Growing = new()
    {
        ["create with auth"] = Create("/p/n", Data, AclList.Creator),
        ["create with inherit"] = Create("/p/n", Data, AclList.Inherited),
        ["ephemeral sequential"] = Create("/p/n", CreateMode.EphemeralSequential, Data, AclList.Creator),
        ["container"] = Create("/p/n", CreateMode.Container, Data, AclList.Inherited),
        ["TTL"] = Create("/p/n", CreateMode.PersistentTtl, Data, AclList.Inherited),
        ["createIfNotExists"] = new(OpCode.CreateIfNotExists, Frames.Create("/p/n", Data, 0, AclList.Creator)),
        ["setACL"] = SetAcl("/p", new([.. AclList.Creator, new(Permissions.Read, "auth", string.Empty)])),
        ["multi of creates"] = Multi(Create("/p/a", acl: AclList.Inherited), Create("/p/b", acl: AclList.Creator)),
        ["multi with setData"] = Multi(Create("/p/a", acl: AclList.Inherited), SetData("/p/a", Data)),
    };

    public static TheoryData<string> Kinds => [.. Growing.Keys];

    [Theory]
    [MemberData(nameof(Kinds))]
    public void Write_succeeds_at_the_limit_and_changes_nothing_one_byte_above_it(string kind)
    {
        var size = Send(int.MaxValue, Ok).LastSize;

        Send(size, Ok);
        var parent = Send(size - 1, BadArguments).Tree.Get("/p").Stat;

        Assert.Equal((0, 0), (parent.NumChildren, parent.AVersion));

        TestLeader Send(int limit, ErrorCode result)
        {
            var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = limit }) { Who = Caller };
            leader.Expect(Ok, Create("/p", acl: AclList.Creator));
            leader.Expect(result, Growing[kind]);
            return leader;
        }
    }

    [Fact]
    public void Servers_refuse_writes_whose_ACL_outgrows_a_transaction_and_continue()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxFrame = 10_000, MaxTxnBytes = 80_000 });
        var client = new TestClient(ensemble.Follower).Connect();
        client.SendRaw(Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", Data + ":password")));
        client.TakeReceived();
        var acl = new AclList(Enumerable.Range(1, 300).Select(bits => new AclEntry((Permissions)bits, "auth", "")));
        Write[] writes = [Create("/a", acl: acl), SetAcl("/", acl), Create("/a"), SetData("/a", new('x', 9_970))];

        Assert.Equal([BadArguments, BadArguments, Ok, Ok], writes.Select(w => client.Error(w.Type, w.Body)).ToList());
        Assert.All(ensemble.Servers.SelectMany(s => s.Log), txn => Assert.InRange(txn.Payload.Length, 1, 80_000));
    }
}
