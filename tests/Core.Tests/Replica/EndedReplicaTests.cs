using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;

namespace GrainKeeper.Core.Tests.Replica;

public sealed class EndedReplicaTests
{
    [Fact]
    public void Ended_replica_refuses_each_caller_that_waits()
    {
        var effects = new List<Effect>();
        ReplicaInput[] inputs =
        [
            new ReplicaInput.ConnectionOpened(new ConnectionId(1), IPAddress.Loopback), new ReplicaInput.Tick(),
            new ReplicaInput.TransactionLogCall(
                new TransactionLogRequest.Forget(default, 0, TransactionLogProbe.Key())),
            new ReplicaInput.TransactionLogCall(
                new TransactionLogRequest.Forget(default, 7, TransactionLogProbe.Key())),
        ];

        Array.ForEach(inputs, input => EndedReplica.Refuse(input, effects));

        var refusal = new TransactionLogEvent.RequestCompleted(7, TransactionLogResult.Refused, EndedReplica.Reason);
        Assert.Equal(
            [
                new ReplicaEffect.CloseConnection(new ConnectionId(1), EndedReplica.Reason),
                new ReplicaEffect.TransactionLogNotification(refusal),
            ],
            effects);
    }
}
