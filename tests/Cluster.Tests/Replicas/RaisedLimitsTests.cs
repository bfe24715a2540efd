using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>A host that raises one limit does not make the links between servers overflow.</summary>
public sealed class RaisedLimitsTests
{
    [Theory]
    [InlineData(256, 32, 32)]
    [InlineData(256, 64, 64)]
    [InlineData(1_024, 64, 128)]
    [InlineData(256, 1_024, 256)]
    public void Stream_of_a_small_server_can_hold_the_largest_transaction(long heapMiB, int txnMiB, long expectedMiB) =>
        Assert.Equal(
            expectedMiB << 20,
            new ServerLimits { Heap = heapMiB << 20 }.GetStreamBytes(new() { MaxTxnBytes = txnMiB << 20 }, new()));

    [Theory]
    [InlineData(1 << 20, 1 << 20)]
    [InlineData(1 << 30, (16 << 20) - 12)]
    public void Batch_of_transactions_fits_into_one_message(int configured, int expected)
    {
        var options = new ReplicaOptions { Zab = new() { MaxBatchBytes = configured } };

        Assert.Equal(expected, ShippedOptions.For(options, "root", default).Zab.MaxBatchBytes);
    }
}
