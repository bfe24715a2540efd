using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class CommitBatchAuthenticatorTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Only_the_proof_of_its_sender_for_this_receiver_admits_a_batch(bool isSenderKnown)
    {
        var (sender, receiver) = (Create(1), Create(2));
        var right = sender.WrapperFor(new ServerId(2))(1, [7]);
        Assert.True(!isSenderKnown || receiver.IsProven(right));
        CommitBatch[] wrong =
        [
            right with { Proof = null! },
            right with { Proof = [] },
            right with { Proof = new byte[right.Proof.Length] },
            right with { Proof = right.Proof[..^1] },
            right with { Sender = 3 },
            right with { SenderIncarnation = right.SenderIncarnation + 1 },
            sender.WrapperFor(new ServerId(3))(1, [7]),
            Create(1, secret: 9).WrapperFor(new ServerId(2))(1, [7]),
        ];

        // A refused batch must not be remembered as proven.
        Assert.All([.. wrong, .. wrong], batch => Assert.False(receiver.IsProven(batch)));
        Assert.True(receiver.IsProven(right));
    }

    private static CommitBatchAuthenticator Create(int server, byte secret = 1) =>
        new(new ServerId(server), new PeerLinkSigner(new[] { secret }, "cluster", "root", "commit"));
}
