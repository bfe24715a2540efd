using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Cluster.Tests.TestingHost;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests that a grain with an unfinished commit delays neither a stop nor other writes.</summary>
[Trait("Tier", "Full")]
public sealed class UnfinishedCommitTests
{
    [Fact]
    public async Task Read_that_waits_for_a_commit_does_not_delay_the_deactivation_at_a_stop()
    {
        IGrainContext? reader = null;
        await using var cluster = new MiniCluster(1, withGrains: true, configureSilo: silo => silo
            .AddParticipantGrain<SavingsGrain>(storage: SharedGrainStorage.Name, allow: ["world:anyone"])
            .AddIncomingGrainCallFilter(call =>
            {
                var running = call.Invoke();
                if (call.MethodName == nameof(SavingsGrain.ReadAsync))
                {
                    reader = call.TargetContext;
                    reader.Deactivate(new(DeactivationReasonCode.ShuttingDown, "The silo is stopping."));
                }

                return running;
            })
            .Services.AddKeyedSingleton<IGrainStorage>(SharedGrainStorage.Name, new SharedGrainStorage()));
        await cluster.StartAsync(1);
        await using var client = await cluster.ConnectAsync(1);
        cluster[1].Services.GetRequiredService<TransactionHosts>().StopsRoleBefore = (machine, effect) =>
            machine is CoordinatorStateMachine && effect is TransactionEffect.Send
            {
                Envelope.Message: TransactionMessage.Decide { Decision: Decision.Commit },
            };
        await Eventually.Is(
            async () => await (await client.Transactions.BeginAsync(new() { WaitForParticipants = false }))
                .Grain("a", new Payment(1)).TryCommitAsync() is TransactionOutcome.Committed,
            "the commit");

        var error = await Assert.ThrowsAsync<ServerUnavailableException>(
            () => cluster[1].Grains.GetGrain<ISavingsGrain>("a").ReadAsync());

        Assert.Contains("is being deactivated", error.Message, StringComparison.Ordinal);
        await reader!.Deactivated.WaitAsync(TimeSpan.FromMinutes(1));
    }

    [Fact]
    public async Task Backup_pauses_nothing_while_a_grain_cannot_store_a_commit()
    {
        await using var bank = await BankCluster.OpenAsync(servers: 1);
        bank.Storage.BeforeAccess = (_, isWrite) => isWrite ? throw new IOException("it is full") : Task.CompletedTask;
        await Eventually.Is(
            async () => await bank.RunAsync(
                BankCluster.Transfer(await bank.AllotAsync(), CommitProtocol.TwoPhase, ("alice", 1)))
                is { Status: TransactionStatus.Committed },
            "the commit");
        await Eventually.Is(() => bank.LeadersHost(1).FailingParticipants == 1, "the failure");
        var services = bank.Cluster[1].Services;
        var pauser = services.GetRequiredService<WritePauser>();
        var other = new TransactionDescriptor(CommitProtocol.TwoPhase, [new("account.bob")], 0);

        await pauser.BeginAsync("root", new(7, false, [], []) { DrainsGrains = true });
        var answer = await pauser.BeginAsync("root", new(7, true, [], []));

        Assert.StartsWith("a grain cannot finish transaction root:", answer.Reason, StringComparison.Ordinal);
        Assert.True(services.GetRequiredService<GrainTransactionGate>().PassAsync(other).IsCompleted);
        Assert.False(await pauser.EndAsync("root", 7));
    }
}
