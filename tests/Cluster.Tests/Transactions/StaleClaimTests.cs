using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Tests outdated replies to a participant grain's claims. The test calls the grain in place of the leader. The leader
/// therefore has no records, and replies to each claim that the grain's transaction has finished.
/// </summary>
[Collection(nameof(SingleServerCollection))]
public sealed class StaleClaimTests(SingleServerBank fixture)
{
    private const string First = "root:1:1001";
    private const string Second = "root:1:1002";

    [Theory]
    [InlineData("same-epoch", 1)]
    [InlineData("later-epoch", 2)]
    public async Task Reply_to_a_claim_does_not_release_a_transaction_that_was_prepared_again_after_the_claim(string account, long epoch)
    {
        var grain = fixture.Server.Grains.GetGrain<IAccountGrain>(account);
        var signer = fixture.Server.Services.GetRequiredService<ParticipantCallSigner>();
        var prepared = new TaskCompletionSource<ParticipantAnswer>(TaskCreationOptions.RunContinuationsAsynchronously);
        var reads = 0;

        // The grain reads its state at its activation, and between the reply to each claim and the release of finished transactions.
        fixture.Bank.Storage.BeforeAccess = (name, _) => name == account && Interlocked.Increment(ref reads) > 2
            ? Task.Run(async () => await PrepareAsync(First, epoch, (await prepared.Task).Activation))
            : Task.CompletedTask;
        prepared.SetResult(await PrepareAsync(First, 1));
        Assert.Equal(VoteKind.Yes, (VoteKind)(await prepared.Task).Vote);

        var blocked = await PrepareAsync(Second, epoch);

        Assert.Equal((VoteKind.No, $"{Second} waits for {First}, which has locked account.{account}", First), ((VoteKind)blocked.Vote, blocked.Reason, await grain.GetHolder()));

        // The reply to the next claim is up to date, and releases the lock.
        fixture.Bank.Storage.BeforeAccess = (_, _) => Task.CompletedTask;
        Assert.Equal(VoteKind.Yes, (VoteKind)(await PrepareAsync(Second, epoch)).Vote);

        // A call that does not name the grain's activation makes the grain send a claim first.
        Task<ParticipantAnswer> PrepareAsync(string id, long leaderEpoch, Guid claimed = default) =>
            grain.PrepareTransaction(signer.Call("account." + account, id, leaderEpoch, claimed), "-10"u8.ToArray(), lockWaitMilliseconds: 0);
    }
}
