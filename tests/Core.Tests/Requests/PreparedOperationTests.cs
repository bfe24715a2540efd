using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Requests.Locks;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>Operations that have passed the dry run of an atomic commit must succeed when it commits.</summary>
public sealed class PreparedOperationTests
{
    private static readonly Write[] Operations =
    [
        Create("/q/n0000000001"), Create("/q/n", CreateMode.PersistentSequential), Create("/q/a/b"),
        Create("/q/_tx_0000000001"), Create("/q/a/_tx_"), Create("/q/n", CreateMode.PersistentSequentialTtl),
        Create("/q/c", CreateMode.Container), Delete("/q/a", 0), SetData("/q/a", "", 0), Check("/q/a", 0),
    ];

    private readonly TestLeader _leader = new() { Session = 0 };

    [Fact]
    public void No_request_that_passes_the_locks_makes_a_prepared_operation_fail()
    {
        Write[][] prepared =
        [
            .. Operations.Select(write => new[] { write }), [Delete("/q/a"), Delete("/q")],
            [Create("/q/n", CreateMode.PersistentSequential), Check("/q/n0000000001")],
        ];
        Write[] requests =
        [
            .. Operations.Select(write => Multi(write)), RaiseSequence("/q/t", 9), Collect("/q/a"),
            SetAcl("/q", AclList.ReadOnly), SetAcl("/q/a", Only(Permissions.Admin)), RemoveAll("/q"),
            RemoveAll("/q/a"), Delete("/q/a") with { Type = OpCode.TryRemove },
            Create("/q/c") with { Type = OpCode.CreateIfNotExists },
            .. from path in new[] { "/q/n", "/q/_tx_" }
               from flag in new[] { 0, RestoreFlags.AnyAcl }
               from mode in new[] { CreateMode.PersistentSequential, CreateMode.EphemeralSequential }
               select Create(path, mode + flag),
        ];

        Assert.All(prepared, operations => Assert.All(requests.Where(r => !Conflict(Multi(operations), r)), request =>
        {
            var leader = new TestLeader().Given(Create("/q"), Create("/q/a", CreateMode.PersistentTtl));
            var commit = leader.Request(Multi(operations)) with { SessionId = 0 };
            leader.Wall += 1_000;
            Assert.Equal(Ok, leader.Preparer.DryRun(commit, leader.Tree.LastApplied, leader.Wall, out _));

            leader.Expect(Ok, request);

            leader.Propose(leader.Preparer.FinishPrepared([1], commit, leader.NextZxid, leader.Wall));
            Assert.Equal(operations.Length + 1, leader.Last.Count);
        }));
    }

    [Fact]
    public void Independent_operations_do_not_wait_for_each_other()
    {
        Assert.False(Conflict(Create("/q/a"), Multi(Create("/q/b"), Delete("/q/c"), SetData("/q"))));
        Assert.False(Conflict(Create("/q/_tx_1"), Create("/q/_c_", CreateMode.EphemeralSequential)));
        Assert.False(Conflict(Multi(Check("/a")), Multi(Check("/a"), Create("/a/b"))));
        Assert.False(Conflict(RemoveAll("/a/b"), Multi(SetData("/a/c/d"), SetData("/a/bb/d"), SetData("/a"))));
        Assert.False(Conflict(Multi(RemoveAll("/a"), SetData("/b")), SetData("/b/c")));
    }

    [Fact]
    public void Checks_and_removals_conflict_with_changes_in_both_orders()
    {
        (Write, Write)[] pairs =
        [
            (SetData("/a"), new(OpCode.CheckStat, Frames.CheckStat("/a", default))),
            (Create("/a"), Check("/a") with { Type = OpCode.CheckNotExists }),
            (RemoveAll("/a"), SetData("/a/b/c")), (RemoveAll("/a"), SetAcl("/", AclList.Open)),
            (Create("/a"), Create("/a/b")), (Multi(SetData("/a"), Check("/a")), Multi(Check("/a"))),
        ];

        Assert.All(pairs, pair => Assert.True(Conflict(pair.Item1, pair.Item2) && Conflict(pair.Item2, pair.Item1)));
    }

    [Fact]
    public void Request_that_cannot_change_a_node_needs_no_locks()
    {
        var reads = Enum.GetValues<OpCode>().Where(t => !WriteRequestFormat.IsMultiPart(t) && t != OpCode.SetAcl);

        Assert.All(reads, type => Assert.Empty(NeedsOf(Multi(Create("/a"), new Write(type, [])))));
        Assert.Empty(NeedsOf(Check("/a")));
        Assert.Empty(NeedsOf(Create("a", CreateMode.PersistentSequential)));
    }

    [Fact]
    public void Release_keeps_the_shared_lock_of_another_holder()
    {
        var (table, shared) = (new PathLockTable<int>(seed: 1), NeedsOf(Multi(Check("/a"), Check("/a"))));
        table.Lock(1, shared);
        table.Lock(2, shared);

        table.Release(1, shared);
        Assert.True(table.TryFindConflict(NeedsOf(Multi(Check("/b"), SetData("/a"))), 1, out var conflict));
        Assert.Equal((2, 1, false), (conflict.Holder, conflict.Part, table.IsEmpty));
        table.Release(2, shared);
        Assert.True(table.IsEmpty);
    }

    [Fact]
    public void Atomic_commit_has_neither_ephemeral_nodes_nor_restore_flags()
    {
        _leader.Expect(EphemeralOnLocalSession, Multi(Create("/a", CreateMode.Ephemeral)));
        _leader.Expect(BadArguments, Multi(Create("/a", (CreateMode)RestoreFlags.AnyAcl)));
        _leader.Expect(BadArguments, Multi(RaiseSequence("/a", 5), Delete("/a")));
    }

    [Fact]
    public void Stored_operations_contain_the_ACLs_that_they_inherit()
    {
        var (parent, inherited) = (Without(Permissions.Admin), new Queue<AclList>());
        _leader.Given(Create("/p", acl: parent), Create("/p/direct", acl: AclList.Inherited));
        var operations = TreeOperations.Decode(Encode(AclList.Inherited));

        Assert.Equal(Ok, _leader.Preparer.DryRun(operations.ToRequest(), default, 0, out _, inherited));

        Assert.Equal(Encode(parent), operations.EncodeWith(inherited));
        Assert.Equal(parent, _leader.Tree.Get("/p/direct").Acl);

        static byte[] Encode(AclList acl) => TreeOperations.Encode(Credentials.None, Multi(
            Check("/p"), Create("/p/a", acl: acl), Create("/p/open"), Create("/p/c", CreateMode.Container, acl: acl),
            Create("/p/t", CreateMode.PersistentTtl, acl: acl), Delete("/p/open")).Body);
    }

    [Theory]
    [InlineData(Permissions.All, "inherit", null, Ok)]
    [InlineData(Permissions.All, "inherit", "", Ok)]
    [InlineData(Permissions.All, "inherit", "a", InvalidAcl)]
    [InlineData(Permissions.All, "inherits", null, InvalidAcl)]
    [InlineData(Permissions.Read, "inherit", null, InvalidAcl)]
    public void Inherited_ACL_has_an_empty_or_null_id(Permissions granted, string scheme, string? id, ErrorCode code)
    {
        var parent = Without(Permissions.Admin);
        var create = new Write(OpCode.Create, Frames.Bytes(writer =>
        {
            writer.WriteString("/p/n");
            writer.WriteInt(-1);
            writer.WriteInt(1);
            writer.WriteInt((int)granted);
            writer.WriteString(scheme);
            writer.WriteInt(id?.Length ?? -1);
            writer.WriteRaw(TreeText.Utf8(id ?? ""));
            writer.WriteInt(0);
        }));
        _leader.Given(Create("/p", acl: parent));

        Assert.Equal(code, _leader.Preparer.DryRun(_leader.Request(Multi(create)), default, 0, out _));
        _leader.Expect(code, create);
        Assert.Equal(code == Ok ? parent : null, _leader.Tree.TryFind("/p/n"u8, out var node) ? node.Acl : null);
    }

    [Fact]
    public void Largest_prepared_operation_fits_into_a_transaction_with_the_longest_key()
    {
        const int Limit = 1_000;
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = Limit }) { Session = 0 };
        var largest = Enumerable.Range(0, Limit).Select(n => leader.Request(Multi(Create("/a", new string('x', n)))))
            .Last(request => leader.Preparer.DryRun(request, leader.NextZxid, leader.Wall, out _) == Ok);
        var key = new byte[TransactionId.MaxLength + ParticipantId.MaxLength];

        var commit = leader.Preparer.FinishPrepared(key, largest, leader.NextZxid, leader.Wall);

        Assert.InRange(commit.Length, Limit / 2, Limit);
        Assert.Equal(Ok, leader.Propose(commit));
    }

    [Fact]
    public void Largest_vote_still_fits_after_other_creates_have_raised_the_sequence_number()
    {
        const int Limit = 10_000;
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = Limit }).Given(Create("/p"));
        var creates = Enumerable.Range(0, 400).Select(n => Create($"/p/{n}")).ToArray();
        var largest = Enumerable.Range(290, 110).Select(n => leader.Request(Multi(creates[..n])) with { SessionId = 0 })
            .Last(request => leader.Preparer.DryRun(request, leader.NextZxid, leader.Wall, out _) == Ok);
        leader.Given(RaiseSequence("/p/other", 1 << 30));

        var commit = leader.Preparer.FinishPrepared(new byte[200], largest, leader.NextZxid, leader.Wall);

        Assert.InRange(commit.Length, Limit - 500, Limit);
        Assert.Equal(Ok, leader.Propose(commit));
    }

    [Fact]
    public void Operations_that_another_version_could_misread_are_rejected()
    {
        var valid = TreeOperations.Encode(Credentials.None, Multi(Create("/a")).Body);
        var removal = TreeOperations.Encode(Credentials.None, Multi(RemoveAll("/a")).Body);
        byte[][] invalid = [[2, .. valid[1..]], [.. valid, 0], valid[..^1], removal];

        Assert.All(invalid, payload => Assert.Throws<FormatException>(() => TreeOperations.Decode(payload)));
    }

    [Fact]
    public void Each_dry_run_leaves_space_for_the_header_of_the_commit()
    {
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = 1_000 });

        Assert.Equal([BadArguments, Ok, Ok], [DryRun(500), DryRun(400), DryRun(400)]);

        ErrorCode DryRun(int size) =>
            leader.Preparer.DryRun(leader.Request(Multi(SetData("/", new string('x', size)))), default, 0, out _);
    }

    private static List<LockRequest> NeedsOf(Write write)
    {
        List<LockRequest> needs = [new("/of/an/earlier/request"u8.ToArray(), LockMode.NodeExclusive, 0)];
        LockRequestCollector.Collect(new WriteRequest(1, 1, write.Type, Credentials.None, write.Body), needs);
        return needs;
    }

    private static bool Conflict(Write held, Write other)
    {
        var table = new PathLockTable<int>(seed: 1);
        table.Lock(1, NeedsOf(held));
        return table.TryFindConflict(NeedsOf(other), null, out _);
    }
}
