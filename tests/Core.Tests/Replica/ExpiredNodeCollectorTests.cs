using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

public sealed class ExpiredNodeCollectorTests
{
    private readonly TestServer _server = new TestEnsemble(1).Leader;
    private readonly Deletions _deletions = new();

    [Fact]
    public void Released_lock_is_deleted_with_the_ancestors_that_exist_only_for_it_as_soon_as_the_leader_can_propose()
    {
        var (tree, lifetime) = (_server.State.Tree, Placeholder.LifetimeOf(Placeholder.AncestorMode, false, 0));
        new TestClient(_server).Connect().Create("/app");
        tree.ApplyNext(TestTransactions.Create(tree, "/app/locks", [], NodeKind.Ttl, lifetime));
        var collector = new ExpiredNodeCollector(new ReplicaOptions(), _server.State, _deletions, now: 0);
        Enumerable.Range(0, 257).ToList().ForEach(_ => collector.DeleteSoon("/app/locks/a"u8, now: 10));
        Assert.Equal(10, collector.NextDeadline);

        collector.Tick(new Now(10, 0));
        Assert.Equal((0, 15), (_deletions.Paths.Count, collector.NextDeadline));
        _deletions.HasCapacity = true;
        collector.Tick(new Now(15, 0));

        Assert.Equal(
            [("/app/locks/a", 256), ("/app/locks", 256)],
            _deletions.Paths.CountBy(p => p).Select(p => (p.Key, p.Value)));
        Assert.Equal(60_000, collector.NextDeadline);
    }

    [Fact]
    public void Search_continues_with_the_nodes_for_which_the_leader_had_no_capacity()
    {
        new TestClient(_server).Connect().Ask(OpCode.CreateTtl, Frames.Create("/ttl", flags: 5, ttl: 1));
        var collector = new ExpiredNodeCollector(new ReplicaOptions(), _server.State, _deletions, now: 0);
        var later = _server.Ensemble.Now.Wall + 100;

        collector.Collect(new Now(0, later));
        Assert.Equal((0, 5), (_deletions.Paths.Count, collector.NextDeadline));
        _deletions.HasCapacity = true;
        collector.Tick(new Now(5, Wall: 0));

        Assert.Equal(("/ttl", 60_005), (Assert.Single(_deletions.Paths), collector.NextDeadline));
    }

    private sealed class Deletions : IInternalRequestProcessor
    {
        public List<string> Paths { get; } = [];

        public bool HasCapacity { get; set; }

        public void Submit(in WriteRequest request) => Paths.Add(new JuteReader(request.Body.Span).ReadString());
    }
}
