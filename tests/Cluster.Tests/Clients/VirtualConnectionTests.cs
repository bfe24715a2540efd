using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Clients;

/// <summary>Tests the connection of an Orleans client to an overloaded replica.</summary>
public sealed class VirtualConnectionTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Session_is_kept_alive_while_its_batches_are_not_accepted(bool isPaused)
    {
        using var memory = new ClientMemoryLimiter(new ServerLimits(), NullLogger<ClientMemoryLimiter>.Instance);
        var replica = new FullReplica();
        var connection = new VirtualConnection(maxFrame: 1_024, maxQueuedBytes: 1_024, memory) { Connection = replica };
        connection.PauseReading(isPaused);

        var outcome = await connection.SendAsync(new FrameBatch(1, [0, 0, 0, 1, 7]), waitMilliseconds: 0);

        Assert.Equal((SendOutcome.Busy, 1), (outcome, replica.KeepAlives));
    }

    private sealed class FullReplica : IReplicaConnection
    {
        public ConnectionId Id => default;

        public int KeepAlives { get; private set; }

        public bool TryPost(IReadOnlyList<ReadOnlyMemory<byte>> frames) => false;

        public ValueTask<bool> WaitToPostAsync(CancellationToken cancellationToken) => ValueTask.FromResult(false);

        public void KeepAlive() => KeepAlives++;

        public void Close() => Assert.Fail("the connection must stay open");
    }
}
