using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests a standby that has received a full copy, but not the write that was made during it.</summary>
public sealed class FuzzyCopyTests
{
    private readonly TestServer _active = new TestEnsemble(1).Leader;
    private readonly List<ReadOnlyMemory<byte>> _slices = [];
    private readonly TestClient _client;
    private Zxid _begun;

    public FuzzyCopyTests()
    {
        _active.Command(new StandbyCommand.SetRecord(_active.CreateRecord()));
        _client = new TestClient(_active).Connect();
        ReadSlices("/during");
    }

    [Fact]
    public void Copy_is_stored_only_with_the_writes_during_it()
    {
        var tree = new CopyingStandby().Shop;

        SendSlices(tree);
        Assert.Equal(Zxid.Zero, tree.Image.Last);

        SendWrite(tree);
        AssertStored(tree);
    }

    [Fact]
    public void Copy_waits_for_a_write_that_arrives_slowly()
    {
        var tree = new CopyingStandby().Shop;
        SendSlices(tree);
        var ticket = tree.LastAsked<StandbyQuestion.Fetch>();

        for (var time = 0; time < 60_000; time += 500)
        {
            tree.Ensemble.Advance(500);
            tree.Run(new ReplicaInput.RemoteReceiving(ticket));
        }

        tree.Answer(ticket, new StandbyAnswer.Transactions(_active.Image.Last, [_active.Log[^1]]));
        AssertStored(tree);
    }

    [Fact]
    public void Copy_whose_source_has_stopped_is_abandoned_and_can_be_repeated()
    {
        var tree = new CopyingStandby().Shop;
        SendSlices(tree);

        tree.Ensemble.Advance(21_000);
        tree.Run(new ReplicaInput.Tick());
        Assert.Equal((Zxid.Zero, false), (tree.Image.Last, tree.State.IsReleased));

        SendSlices(tree);
        SendWrite(tree);
        AssertStored(tree);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Snapshot_without_the_writes_during_it_is_reported_as_an_obstacle_to_a_promotion(bool hasWrite)
    {
        // The translated record makes the same server a standby.
        var slices = _slices.Select(s => StandbyTranslation.Of(s)).OfType<ReadOnlyMemory<byte>>();
        var write = _active.Log[^1];
        _active.Image.Install(new SnapshotFile(_begun, [.. slices]));
        if (hasWrite)
        {
            _active.Image.Append(write);
        }

        _active.Restart();
        _active.Run(new ReplicaInput.Tick());

        var status = _active.Core.Status.Standby!;
        Assert.Equal((PairRole.Standby, !hasWrite), (status.Role, MixedHistories.IsDescribedBy(status.Inconsistency)));

        _active.Command(new StandbyCommand.GiveTicket(9));
        _active.Command(new StandbyCommand.CheckTrees(9));
        _active.Command(new StandbyCommand.Promote(9, 2, IsStated: true));
        Assert.Equal(hasWrite, _active.Core.Status.Serving);
    }

    [Fact]
    public void Large_copy_is_stored_in_parts_after_the_last_of_several_writes_during_it()
    {
        var tree = new CopyingStandby().Shop;
        Array.ForEach(["/a", "/b", "/c"], path => _client.Create(path, new string('x', 600_000)));
        ReadSlices("/first", "/second");
        SendSlices(tree);

        SendWrite(tree, fromEnd: 2);
        tree.Ensemble.Advance(10);
        Assert.Equal(Zxid.Zero, tree.Image.Last);
        SendWrite(tree);
        tree.Ensemble.Advance(10);

        AssertStored(tree);
        Assert.Equal(_active.State.Tree.DataBytes, tree.State.Tree.DataBytes);
    }

    [Fact]
    public void Copy_does_not_replace_the_server_list_of_the_standby()
    {
        var standby = ServerChanges.Start(ServerChanges.Options).Leader;
        new TestClient(standby).Connect().Change(1, 2, 3, 4, 5);
        var own = standby.CreateRecord().First with { Name = "us" };
        standby.Command(new StandbyCommand.SetRecord(_active.State.Standby! with { IsSecond = true, Second = own }));
        Array.ForEach(["/a", "/b", "/c"], path => _client.Create(path));
        ReadSlices("/last");

        SendSlices(standby);
        SendWrite(standby);

        AssertStored(standby);
        Assert.Equal([1, 2, 3, 4, 5], standby.State.LatestMembership!.Quorum.Participants.Select(id => id.Value));
    }

    private void ReadSlices(params string[] created)
    {
        _slices.Clear();
        var reader = _active.Core.OpenState();
        _begun = reader.Zxid;
        Array.ForEach(created, path => _client.Create(path));
        for (var hasMore = true; hasMore;)
        {
            var data = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(data, 1 << 20);
            _slices.Add(data.WrittenMemory);
        }
    }

    private void SendSlices(TestServer tree)
    {
        tree.Answer(tree.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Diverged([], false));
        foreach (var (index, data) in _slices.Index())
        {
            var asked = tree.StandbyEffects.OfType<ReplicaEffect.AskRemote>()
                .Last(a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Copy copy && copy.Index == index);
            tree.Answer(asked.Ticket, new StandbyAnswer.Slice(1, index, _begun, index == _slices.Count - 1, data));
        }
    }

    private void SendWrite(TestServer tree, int fromEnd = 1) => tree.Answer(
        tree.LastAsked<StandbyQuestion.Fetch>(),
        new StandbyAnswer.Transactions(_active.Image.Last, [_active.Log[^fromEnd]]));

    private void AssertStored(TestServer tree)
    {
        tree.Restart();
        Assert.Equal((_active.Image.Last, true), (tree.State.LastApplied, tree.State.Tree.IsExact));
        Assert.True(tree.State.Tree.TryFind("/during"u8, out _));
    }
}
