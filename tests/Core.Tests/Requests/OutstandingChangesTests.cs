using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Requests;

public class OutstandingChangesTests
{
    private const int Sessions = 4;

    private static readonly (string Path, string Data)[] _quotas =
    [
        ("/zookeeper/quota/a", ""), ("/zookeeper/quota/a/b", ""), ("/zookeeper/quota/b", ""),
        ("/zookeeper/quota/a/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=6"),
        ("/zookeeper/quota/a/b/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=5"),
        ("/zookeeper/quota/b/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=3;countHardLimit=-1"),
    ];

    /// <summary>
    /// This makes pipelining correct: a request that is prepared on top of outstanding proposals becomes the same transaction as when all earlier ones are applied.
    /// </summary>
    [Fact]
    [Trait("Tier", "Full")]
    public void Pipelined_and_sequential_preparation_produce_identical_transactions()
    {
        for (var seed = 0; seed < 150; seed += TestDepth.Stride(5))
        {
            var random = new Random(seed);
            var eager = new Leader();
            var lagging = new Leader();
            for (var i = 1; i <= 300; i++)
            {
                var request = Next(random, eager.Tree);
                var zxid = new Zxid(i);
                Assert.Equal(eager.Prepare(request, zxid), lagging.Prepare(request, zxid));
                eager.Apply(int.MaxValue);
                lagging.Apply(random.Next(4) == 0 ? random.Next(20) : 0);
                Assert.Equal(0, eager.Changes.Count);
            }

            lagging.Apply(int.MaxValue);
            Assert.Equal(0, lagging.Changes.Count);
        }
    }

    /// <summary>Compares the resulting trees and not the transactions, because these may delete the nodes of a subtree in a different order.</summary>
    [Fact]
    [Trait("Tier", "Full")]
    public void Pipelined_and_sequential_removals_of_subtrees_delete_the_same_nodes()
    {
        for (var seed = 0; seed < 100; seed += TestDepth.Stride(3))
        {
            var random = new Random(seed);
            var eager = new Leader(enforceQuota: seed % 2 == 0);
            var lagging = new Leader(enforceQuota: seed % 2 == 0);
            for (var i = 1; i <= 200; i++)
            {
                var request = i == 1 ? Request(1, OpCode.Multi, Frames.Multi([.. _quotas.Select(q => (OpCode.Create, Frames.Create(q.Path, q.Data)))])) : random.Next(4) == 0
                    ? Request(1, OpCode.Multi, Frames.Multi(Part(random), (OpCode.RemoveRecursive, Frames.PathLimit(Path(random), 100)), (OpCode.CreateIfNotExists, Frames.Create(Path(random)))))
                    : Next(random, eager.Tree);
                var zxid = new Zxid(i);
                Assert.Equal(eager.Prepare(request, zxid).Length, lagging.Prepare(request, zxid).Length);
                eager.Apply(int.MaxValue);
                lagging.Apply(random.Next(4) == 0 ? random.Next(20) : 0);
            }

            lagging.Apply(int.MaxValue);
            Assert.Equal(TreeText.Of(eager.Tree), TreeText.Of(lagging.Tree));
        }
    }

    [Fact]
    public void Removal_of_a_subtree_is_one_change_of_each_quota()
    {
        var leader = new Leader(enforceQuota: true);
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([.. _quotas.Select(q => (OpCode.Create, Frames.Create(q.Path, q.Data)))])), new Zxid(1));
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([(OpCode.Create, Frames.Create("/a")), (OpCode.Create, Frames.Create("/a/b")), .. Enumerable.Range(0, 4).Select(i => (OpCode.Create, Frames.Create($"/a/b/{i}")))])), new Zxid(2));
        leader.Apply(2);
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi((OpCode.RemoveRecursive, Frames.PathLimit("/a", 100)))), new Zxid(3));

        // There is one change for the quota of /a, one for the quota of /a/b, and one for the deletion of /a itself.
        Assert.Equal(3, leader.Changes.Usage.Count);
        leader.Apply(1);
        Assert.Equal((0, false), (leader.Changes.Usage.Count, leader.Tree.Has("/a")));
    }

    /// <summary>A regression test: this sequence of requests once crashed the leader.</summary>
    [Fact]
    public void Node_below_a_quota_can_be_created_deleted_and_created_before_the_first_commit()
    {
        var leader = new Leader(enforceQuota: true);
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([.. _quotas.Select(q => (OpCode.Create, Frames.Create(q.Path, q.Data)))])), new Zxid(1));
        leader.Apply(1);
        (OpCode Type, byte[] Body)[] requests = [(OpCode.Create, Frames.Create("/a")), (OpCode.Delete, Frames.PathVersion("/a")), (OpCode.Create, Frames.Create("/a"))];
        for (var i = 0; i < requests.Length; i++)
        {
            leader.Prepare(Request(1, requests[i].Type, requests[i].Body), new Zxid(i + 2));
        }

        leader.Apply(1);
        leader.Apply(2);
        Assert.Equal((0, true), (leader.Changes.Usage.Count, leader.Tree.Has("/a")));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Removal_after_a_bulk_load_examines_only_present_changes()
    {
        var leader = new Leader();
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, 10_000).Select(i => (OpCode.Create, Frames.Create($"/{i}")))])), new Zxid(1));
        leader.Apply(1);
        leader.Prepare(Request(1, OpCode.Create, Frames.Create("/1/a")), new Zxid(2));
        leader.Apply(1);

        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi((OpCode.RemoveRecursive, Frames.PathLimit("/1", 100)))), new Zxid(3));
        Assert.InRange(leader.Changes.Visited, 1, 10);
    }

    [Fact]
    public void Removed_subtree_is_not_visited_again()
    {
        var leader = new Leader();
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([(OpCode.Create, Frames.Create("/a")), .. Enumerable.Range(0, 1_000).Select(i => (OpCode.Create, Frames.Create($"/a/{i}")))])), new Zxid(1));
        leader.Apply(1);

        var remove = (OpCode.RemoveRecursive, Frames.PathLimit("/a", 2_000));
        var again = new[] { (OpCode.Create, Frames.Create("/a")), (OpCode.Create, Frames.Create("/a/1")), remove };
        leader.Prepare(Request(1, OpCode.Multi, Frames.Multi([remove, .. Enumerable.Repeat(again, 100).SelectMany(parts => parts)])), new Zxid(2));
        Assert.InRange(leader.Changes.Visited, 1_000, 2_000);
        leader.Apply(1);
        Assert.False(leader.Tree.Has("/a"));
    }

    [Fact]
    public void Transaction_is_never_larger_than_the_limit()
    {
        var leader = new Leader();
        int SizeWith(int data) => leader.Prepare(Request(1, OpCode.Multi, Frames.Multi((OpCode.Create, Frames.Create("/a", new string('x', data))))), new Zxid(1)).Length / 2;
        var others = SizeWith(1_000_000) - 1_000_000;
        leader.Apply(1);
        leader.Prepare(Request(1, OpCode.Delete, Frames.PathVersion("/a")), new Zxid(2));

        Assert.InRange(SizeWith(Leader.MaxTxnBytes - others + 1), 1, 100);
        Assert.Equal(Leader.MaxTxnBytes, SizeWith(Leader.MaxTxnBytes - others));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Commit_of_operations_that_pass_the_dry_run_fits_into_a_transaction()
    {
        var (zxid, key) = (new Zxid(1L << 32).Next(), new byte[250]);
        for (var size = Leader.MaxTxnBytes; ; size -= 16)
        {
            var preparer = new Leader().Preparer;
            var request = Request(1, OpCode.Multi, Frames.Multi((OpCode.Create, Frames.Create("/a", new string('x', size)))));
            if (preparer.DryRun(request, zxid, wall: 1, out _) == ErrorCode.Ok)
            {
                Assert.InRange(preparer.FinishPrepared(key, request, zxid, wall: 1).Length, size, Leader.MaxTxnBytes);
                return;
            }
        }
    }

    private static WriteRequest Next(Random random, DataTree tree)
    {
        var session = random.Next(1, Sessions + 1);
        switch (random.Next(12))
        {
            case 0:
                return Request(session, OpCode.CloseSession, []);
            case 1:
                return Request(0, OpCode.DeleteContainer, Frames.Path(Path(random)));
            case 2 or 3:
                var parts = new (OpCode, byte[])[random.Next(1, 6)];
                for (var i = 0; i < parts.Length; i++)
                {
                    parts[i] = random.Next(5) == 0 ? (OpCode.Check, Frames.PathVersion(Path(random), random.Next(-1, 3))) : Part(random);
                }

                return Request(session, OpCode.Multi, Frames.Multi(parts));
            case 4:
                return Request(session, OpCode.SetAcl, Frames.SetAcl(Path(random), random.Next(4) == 0 ? AclList.ReadOnly : AclList.Open, random.Next(-1, 2)));
            default:
                var (type, body) = Part(random);
                return Request(session, type, body);
        }
    }

    private static (OpCode Type, byte[] Body) Part(Random random)
    {
        switch (random.Next(6))
        {
            case 0 or 1:
                return (OpCode.Create, Frames.Create(Path(random), "x", random.Next(4)));
            case 2:
                return random.Next(2) == 0
                    ? (OpCode.CreateContainer, Frames.Create(Path(random), "c", 4))
                    : (OpCode.CreateTtl, Frames.Create(Path(random), "t", random.Next(5, 7), ttl: random.Next(1, 50)));
            case 3 or 4:
                return (OpCode.Delete, Frames.PathVersion(Path(random), random.Next(-1, 2)));
            default:
                return (OpCode.SetData, Frames.SetData(Path(random), "y", random.Next(-1, 3)));
        }
    }

    private static string Path(Random random)
    {
        var path = new StringBuilder();
        for (var depth = random.Next(1, 4); depth > 0; depth--)
        {
            path.Append('/').Append((char)('a' + random.Next(3)));
        }

        return path.ToString();
    }

    private static WriteRequest Request(long session, OpCode type, byte[] body) => new(session, 1, type, Credentials.None, body);

    private sealed class Leader
    {
        public const int MaxTxnBytes = 1 << 20;

        private readonly Queue<(Zxid Zxid, ReadOnlyMemory<byte> Payload)> _proposed = new();

        public Leader(bool enforceQuota = false)
        {
            Changes = new OutstandingChanges(() => Tree, seed: 7);
            Preparer = new RequestPreparer(Changes, new RequestPreparerOptions(TtlNodes: true, SkipAcl: false, ListsTrees: true, EnforceQuota: enforceQuota, Reconfiguration: false, MaxTxnBytes), new SingleServerContext(), new DataCapacityTracker(), seed: 7);
        }

        public DataTree Tree { get; } = new();

        public RequestPreparer Preparer { get; }

        public OutstandingChanges Changes { get; }

        public string Prepare(WriteRequest request, Zxid zxid)
        {
            // Time passes, so that TTL nodes expire.
            if (!Preparer.TryPrepare(request, zxid, wall: zxid.Value * 2, out var payload))
            {
                return "nothing";
            }

            _proposed.Enqueue((zxid, payload));
            return Convert.ToHexString(payload.Span);
        }

        public void Apply(int max)
        {
            while (max-- > 0 && _proposed.TryDequeue(out var next))
            {
                Tree.Apply(next.Zxid, next.Payload.Span);
                Changes.Applied(next.Zxid);
            }
        }
    }

    private sealed class SingleServerContext : IReconfigurationContext
    {
        public bool IsReconfigurationPending => false;

        public MembershipList? Current => null;

        public bool IsQuorumSynced(QuorumConfiguration next) => false;

        public bool CanTake(ServerId server, MemberRole role) => true;

        public string? AddressOf(ServerId server) => null;

        public bool IsInUse(ReadOnlySpan<byte> tree) => false;

        public bool CanAddTree => true;
    }
}
