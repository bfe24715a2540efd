using System.Buffers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests a standby that has received a full copy, but not the write that was made during it.</summary>
public sealed class FuzzyCopyTests
{
    private readonly TestServer _active = new TestEnsemble(1).Leader;
    private readonly List<ReadOnlyMemory<byte>> _slices = [];
    private readonly Zxid _begun;

    public FuzzyCopyTests()
    {
        _active.Command(new StandbyCommand.SetRecord(_active.CreateRecord()));
        var client = new TestClient(_active).Connect();
        var reader = _active.Core.OpenState();
        _begun = reader.Zxid;
        client.Create("/during");
        for (var hasMore = true; hasMore;)
        {
            var data = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(data, 1 << 20);
            _slices.Add(data.WrittenMemory);
        }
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

    private void SendWrite(TestServer tree) => tree.Answer(
        tree.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Transactions(_active.Image.Last, [_active.Log[^1]]));

    private void AssertStored(TestServer tree)
    {
        tree.Restart();
        Assert.Equal((_active.Image.Last, true), (tree.State.LastApplied, tree.State.Tree.IsExact));
        Assert.True(tree.State.Tree.TryFind("/during"u8, out _));
    }
}
