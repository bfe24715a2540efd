using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>Writes and transactions wait for a tree's locks in one order.</summary>
public class ArrivalOrderTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public ArrivalOrderTests()
    {
        _client = new TestClient(_ensemble.Follower).Connect(timeout: 40_000);
        _client.Create("/a");
        _client.Create("/a/x");
        _client.Create("/a/y");
        _client.Create("/b");
        _client.Received.Clear();
    }

    private TestServer Leader => _ensemble.Leader;

    [Theory]
    [InlineData(0)]
    [InlineData(1_500)]
    public void Write_follows_earlier_transactions_and_precedes_later_ones(int holding)
    {
        Leader.MustPrepare(1, Set("/a"));
        var earlier = Prepare(2, Set("/a", version: 1));
        var write = Send(Set("/a", version: 1));
        var later = Prepare(3, Set("/a", version: 2));
        _ensemble.Advance(holding);

        Leader.MustFinish(1);
        Assert.Equal(("Yes", 0, null), (Leader.VoteOf(earlier), _client.Received.Count, Leader.VoteOf(later)));
        Leader.MustFinish(2, commit: false);
        Assert.Equal([$"{write}:Ok"], _client.TakeReceived());
        Assert.Equal("Yes", Leader.VoteOf(later));
    }

    [Fact]
    public void Later_transaction_does_not_share_a_lock_for_which_a_write_waits()
    {
        Leader.MustPrepare(1, Check("/a", version: 0));
        var write = Send(Set("/a"));
        var later = Prepare(2, Check("/a", version: 1));

        Leader.MustFinish(1);
        Assert.Equal([$"{write}:Ok"], _client.TakeReceived());
        Assert.Equal("Yes", Leader.VoteOf(later));
    }

    [Fact]
    public void Write_behind_another_of_its_session_keeps_its_turn()
    {
        Leader.MustPrepare(1, Set("/a"));
        var (first, second) = (Send(Set("/a")), Send(Set("/b")));
        var later = Prepare(2, Set("/b", version: 1));

        Leader.MustFinish(1);
        Assert.Equal([$"{first}:Ok", $"{second}:Ok"], _client.TakeReceived());
        Assert.Equal("Yes", Leader.VoteOf(later));
    }

    [Fact]
    public void Waiting_deletion_of_a_subtree_reserves_only_that_subtree()
    {
        Leader.MustPrepare(1, Set("/a/x"));
        var write = Send((OpCode.RemoveRecursive, Frames.PathLimit("/a", 100)));
        var (inside, outside) = (Prepare(2, Set("/a/y")), Prepare(3, Set("/b")));
        Assert.Equal((null, "Yes"), (Leader.VoteOf(inside), Leader.VoteOf(outside)));

        Leader.MustFinish(1);
        Assert.Equal([$"{write}:Ok"], _client.TakeReceived());
        Assert.Equal("No (operation 1 on /a/y: NoNode)", Leader.VoteOf(inside));
    }

    [Fact]
    public void Later_transactions_do_not_keep_the_node_of_a_closed_session()
    {
        _client.Ask(OpCode.Create, Frames.Create("/e", flags: 1));
        Leader.MustPrepare(1, Check("/e", version: 0));
        Send((OpCode.CloseSession, []));
        var later = Prepare(2, Check("/e", version: 0));

        Leader.MustFinish(1);
        Assert.Equal("No (operation 1 on /e: NoNode)", Leader.VoteOf(later));
    }

    [Fact]
    public void Writes_that_wait_for_a_stalled_holder_reserve_nothing()
    {
        Leader.MustPrepare(1, Set("/a"));
        Send((OpCode.Multi, Frames.Multi(Set("/a"), Set("/b"))));
        Send(Set("/b"));
        var later = Prepare(2, Set("/b"));
        Assert.Null(Leader.VoteOf(later));

        _ensemble.Advance(1_010);
        Assert.Equal(("Yes", 0), (Leader.VoteOf(later), _client.Received.Count));
    }

    [Fact]
    public void Reservation_ends_when_the_writers_server_is_lost()
    {
        Leader.MustPrepare(1, Set("/a"));
        Send((OpCode.Multi, Frames.Multi(Set("/a"), Set("/b"))));
        var later = Prepare(2, Set("/b"));
        Assert.Null(Leader.VoteOf(later));

        _ensemble.Kill(_ensemble.Follower);
        _ensemble.Run();
        Assert.Equal("Yes", Leader.VoteOf(later));
    }

    [Fact]
    public void Write_keeps_its_turn_while_the_leader_cannot_propose()
    {
        var leader = new TestEnsemble(1, new() { Zab = new() { MaxOutstanding = 1 } }).Leader;
        var (writer, other) = (new TestClient(leader).Connect(), new TestClient(leader).Connect());
        other.Create("/a");
        leader.MustPrepare(1, Check("/a", version: 0));
        leader.Prepare(2, TransactionLogProbe.Operations(Check("/a", version: 0)));
        writer.Send(OpCode.SetData, Frames.SetData("/a", "new"));
        var later = leader.Prepare(3, TransactionLogProbe.Operations(Check("/a", version: 1)));
        leader.ConfirmsWrites = false;
        other.Send(OpCode.Create, Frames.Create("/outstanding"));

        leader.Finish(2, commit: false);
        leader.Ensemble.Run();
        Assert.Null(leader.VoteOf(later));
        leader.ConfirmsWrites = true;
        leader.MustFinish(1);

        Assert.Equal(("1:Ok", "Yes"), (Assert.Single(writer.TakeReceived()), leader.VoteOf(later)));
    }

    [Fact]
    public void Waiting_write_survives_the_loss_of_another_learner()
    {
        Leader.MustPrepare(1, Set("/a"));
        var write = Send(Set("/a", version: 1));

        _ensemble.Kill(_ensemble[2]);
        Leader.MustFinish(1);

        Assert.Equal([$"{write}:Ok"], _client.TakeReceived());
    }

    private static (OpCode, byte[]) Set(string path, int version = -1) =>
        (OpCode.SetData, Frames.SetData(path, "new", version));

    private static (OpCode, byte[]) Check(string path, int version) =>
        (OpCode.Check, Frames.PathVersion(path, version));

    private long Prepare(long number, (OpCode, byte[]) operation) =>
        Leader.Prepare(number, TransactionLogProbe.Operations(operation));

    private int Send((OpCode Type, byte[] Body) write)
    {
        var xid = _client.Send(write.Type, write.Body);
        _ensemble.Run();
        return xid;
    }
}
