using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tests.Zab;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>A ZooKeeper leader that has not committed anything yet sends its state with counter 0, which is not the zxid of a transaction.</summary>
public sealed class CopyAtStartOfEpochTests
{
    private static readonly Epoch Second = new(2);
    private readonly ZabNetwork _net = new(3);

    [Theory]
    [InlineData(1, 2, 3)]
    [InlineData(1, 3)]
    [InlineData(3)]
    [Trait("Tier", "Full")]
    public void Ensemble_commits_after_servers_have_copied_the_start_of_an_epoch(params int[] copies)
    {
        foreach (var id in _net.Nodes.Keys)
        {
            Seed(id, isCopy: copies.Contains(id));
        }

        _net.StartAll().Lead(3).Propose("new");
        _net.Settle();

        AssertAllHave("1.1", "1.2", "new");
    }

    [Theory]
    [InlineData(0, int.MaxValue)]
    [InlineData(3, int.MaxValue)]
    [InlineData(3, 1)]
    public void Server_with_such_a_copy_joins_a_running_ensemble(uint later, int inMemory)
    {
        Seed(1, isCopy: true);
        Seed(2, isCopy: false, Ts(2, 1, later));
        Seed(3, isCopy: false, Ts(2, 1, later));
        _net[3].RecentOnStart = inMemory;
        var leader = _net.StartAll().Lead(3, 2, 3);

        _net.Elect(3, 1);
        _net.Settle();
        leader.Propose("new");
        _net.Settle();

        AssertAllHave(["1.1", "1.2", .. Ts(2, 1, later).Select(Text), "new"]);
    }

    [Fact]
    public void Server_with_uncommitted_transactions_joins_a_leader_with_such_a_copy()
    {
        Seed(1, isCopy: false, T(2, 1));
        Seed(2, isCopy: true);
        Seed(3, isCopy: true);
        var leader = _net.StartAll().Lead(3, 2, 3);

        _net.Elect(3, 1);
        _net.Settle();
        leader.Propose("new");
        _net.Settle();

        AssertAllHave("1.1", "1.2", "new");
    }

    private void Seed(int id, bool isCopy, params Txn[] later)
    {
        if (!isCopy)
        {
            _net[id].Disk.Seed(Second, [.. Ts(1, 1, 2), .. later]);
            return;
        }

        var state = new ArrayBufferWriter<byte>();
        Array.ForEach(Ts(1, 1, 2), txn => Write(state, txn));
        _net[id].Disk.Seed(Second);
        _net[id].Disk.Image.Install(new SnapshotFile(Z(2, 0), [state.WrittenMemory]));
    }

    private void AssertAllHave(params string[] texts)
    {
        _net.AssertAgreement();
        Assert.Equal(texts, _net[1].Application.Applied.Select(Text));
        Assert.All(_net.Nodes.Values, node => Assert.Empty(node.Faults));
    }
}
