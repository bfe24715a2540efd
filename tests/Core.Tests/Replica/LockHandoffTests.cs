using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Leader;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the rounds in which the leader proposes the writes of ZooKeeper's lock recipe.</summary>
public class LockHandoffTests
{
    private const int Contender = (int)CreateMode.EphemeralSequential;

    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;
    private int _holder;

    public LockHandoffTests()
    {
        _client = new TestClient(_ensemble.Leader).Connect();
        _client.Create("/lock");
        _client.Create("/other");
        _client.Create("/other/n-", flags: Contender);
        for (var i = 0; i < 3; i++)
        {
            _client.Create("/lock/n-", flags: Contender);
        }

        Release();
        _ensemble.Run();
    }

    [Fact]
    public void Each_handoff_takes_one_round_and_no_time()
    {
        var appends = _ensemble.Leader.Appends;
        for (var i = 0; i < 50; i++)
        {
            Assert.False(ProposesAtOnce(Contend));
            Release();
            _ensemble.Run();
        }

        Assert.Equal(appends + 50, _ensemble.Leader.Appends);
        Assert.Equal(["n-0000000051", "n-0000000052"], _client.Children("/lock").Order());
        Assert.All(_client.Received, reply => Assert.Equal(ErrorCode.Ok, reply.Error));
    }

    [Fact]
    public void Contenders_wait_for_at_most_MaxWait()
    {
        var before = _ensemble.Leader.Log.Count;
        Contend();
        Assert.Equal(_ensemble.Now.Monotonic + HandoffGathering.MaxWait, _ensemble.Leader.Core.NextDeadline);
        _ensemble.Advance(HandoffGathering.MaxWait - 1);
        Contend();
        Assert.Equal(before, _ensemble.Leader.Log.Count);
        _ensemble.Advance(1);
        Assert.Equal(before + 2, _ensemble.Leader.Log.Count);
    }

    [Fact]
    public void Other_write_ends_the_wait()
    {
        var before = _ensemble.Leader.Log.Count;
        Contend();
        _client.Send(OpCode.SetData, Frames.SetData("/other", "x"));
        Assert.Equal(before + 2, _ensemble.Leader.Log.Count);
    }

    [Theory]
    [InlineData("/lock/n-", CreateMode.PersistentSequential)]
    [InlineData("/lock/n-", CreateMode.Ephemeral)]
    [InlineData("/other/n-", CreateMode.EphemeralSequential)]
    public void Node_that_does_not_contend_for_the_released_lock_is_proposed_at_once(string path, CreateMode mode) =>
        Assert.True(ProposesAtOnce(() => _client.Send(OpCode.Create, Frames.Create(path, string.Empty, (int)mode))));

    [Fact]
    public void Contender_for_a_free_lock_is_proposed_at_once()
    {
        Release();
        Release();
        _ensemble.Run();
        Assert.True(ProposesAtOnce(Contend));
    }

    [Fact]
    public void Waits_without_a_release_become_rare()
    {
        var waits = new List<int>();
        for (var i = 0; i < 40; i++)
        {
            if (!ProposesAtOnce(Contend))
            {
                waits.Add(i);
            }

            _ensemble.Advance(HandoffGathering.MaxWait);
            Release();
            _ensemble.Run();
        }

        Assert.Equal([0, 1, 3, 7, 15, 31], waits);
    }

    private bool ProposesAtOnce(Action send)
    {
        var before = _ensemble.Leader.Log.Count;
        send();
        _ensemble.Run();
        return _ensemble.Leader.Log.Count > before;
    }

    private void Contend() => _client.Send(OpCode.Create, Frames.Create("/lock/n-", string.Empty, Contender));

    private void Release() => _client.Send(OpCode.Delete, Frames.PathVersion($"/lock/n-{_holder++:D10}"));
}
