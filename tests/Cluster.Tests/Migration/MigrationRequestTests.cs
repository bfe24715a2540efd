using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Migration;
using Microsoft.Extensions.DependencyInjection;

using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>Administrators' requests, and decisions about a migration that reach servers later.</summary>
public sealed class MigrationRequestTests
{
    private const int ClientPort = 2181;

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Requests_are_refused_while_their_result_is_uncertain_and_corrected_credentials_are_used()
    {
        using var zooKeeper = new ZooKeeperClientPort("server.1=127.0.0.1:1:2:participant");
        await using var cluster = new MiniCluster(3, c => c with { Clients = c.Clients with { ClientPort = ClientPort } }, withGrains: true);
        await cluster.StartAsync(1);
        var services = cluster[1].Services;
        var (manager, store) = (services.GetRequiredService<MigrationManager>(), services.GetRequiredService<MigrationStore>());
        async Task<string> AskAsync(MigrationRequest request)
        {
            var status = await manager.HandleAsync(request);
            Assert.Equal(ClientPort, status.ClientPort);
            return status.Refusal;
        }

        // Retries the request, because on a busy machine the server's query to ZooKeeper may time out.
        Task AcceptAsync(MigrationRequest request) => Eventually.Is(async () => (await AskAsync(request)).Length == 0, "the request to be accepted");

        // The request must be refused: without a quorum, this server's tree may be empty although the ensemble has nodes.
        var follow = new MigrationRequest { Action = MigrationAction.Follow, Source = [zooKeeper.Address], Replace = true };
        Assert.Contains("does not serve at server 1", await AskAsync(follow), StringComparison.Ordinal);

        // Servers that have joined ZooKeeper's ensemble must not leave while it commits nothing, because its leader may be waiting for them.
        var cancel = new MigrationRequest { Action = MigrationAction.Cancel };
        await manager.ExchangeAsync(new MigrationRecord
        {
            Number = 1,
            State = MigrationStage.Joined,
            HasJoined = true,
            Copy = 0xabc,
            Source = [zooKeeper.Address],
            SourceIds = new() { [1] = 254, [2] = 253, [3] = 252 },
            EpochOffset = 1_000_000,
        }.Encode());
        zooKeeper.IsCommitting = false;
        Assert.Contains("ZooKeeper commits no transactions", await AskAsync(cancel), StringComparison.Ordinal);
        Assert.Contains("ZooKeeper commits no transactions", await AskAsync(follow), StringComparison.Ordinal);

        // A ZooKeeper server without a leader can still answer reads, so a successful read does not prove that ZooKeeper commits.
        (zooKeeper.IsCommitting, zooKeeper.SyncError) = (true, ErrorCode.NotReadOnly);
        Assert.Contains("ZooKeeper commits no transactions", await AskAsync(cancel), StringComparison.Ordinal);
        Assert.Equal(MigrationStage.Joined, store.Record?.State);

        zooKeeper.SyncError = ErrorCode.Ok;
        await AcceptAsync(follow with { User = "zk", Password = "correct" });
        Assert.Equal(
            (MigrationStage.Following, "zk", "correct"),
            (store.Record!.State, store.Record.User, store.Record.Password));
        await AcceptAsync(follow);
        Assert.Equal("correct", store.Record.Password);

        // The other two servers may still be members of ZooKeeper's ensemble, and may commit the transaction that ends it.
        Assert.Contains("a majority of the new servers must run", await AskAsync(cancel), StringComparison.Ordinal);
        Assert.Equal(MigrationStage.Following, store.Record.State);

        // A second migration from the same ZooKeeper would replace everything that was written since the first one completed.
        await manager.ExchangeAsync((store.Record with
        {
            Number = 9,
            State = MigrationStage.Completed,
            ElectionAddresses = ["127.0.0.1:2"],
        }).Encode());
        var renamed = follow with { Source = [zooKeeper.Address.Replace("127.0.0.1", "localhost", StringComparison.Ordinal)] };
        Assert.Contains("this ensemble has replaced ZooKeeper, whose servers run again with their old data", await AskAsync(renamed), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Copies_can_be_replaced_after_an_abandoned_switch_and_a_server_that_was_added_prevents_the_next_one()
    {
        using var zooKeeper = new ZooKeeperClientPort("server.1=127.0.0.1:1:2:participant");
        await using var cluster = new MiniCluster(2, c => c with { Servers = [.. c.Servers.Select(s => s.Id.Value == 1 ? s : s with { Role = MemberRole.Observer })] }, withGrains: true);
        await cluster.StartAsync(1);
        var services = cluster[1].Services;
        var (manager, store) = (services.GetRequiredService<MigrationManager>(), services.GetRequiredService<MigrationStore>());
        await manager.ExchangeAsync(new MigrationRecord
        {
            Number = 1,
            State = MigrationStage.Joined,
            HasJoined = true,
            Copy = 0xabc,
            Source = [zooKeeper.Address],
            SourceIds = new() { [1] = 254 },
            EpochOffset = 1_000_000,
        }.Encode());

        var follow = new MigrationRequest { Action = MigrationAction.Follow, Source = [zooKeeper.Address] };
        await Eventually.Is(async () => (await manager.HandleAsync(follow)).Refusal.Length == 0, "the request to be accepted");
        Assert.Equal((MigrationStage.Following, true), (store.Record!.State, store.Record.HasLeft));

        const string Added = "server 2 was added after 'gk migrate follow', and cannot follow ZooKeeper: use 'gk migrate cancel'";
        Assert.StartsWith(Added, (await manager.HandleAsync(follow)).Refusal, StringComparison.Ordinal);
        Assert.StartsWith(Added, (await manager.HandleAsync(new MigrationRequest { Action = MigrationAction.Join })).Refusal, StringComparison.Ordinal);
    }

    [Fact]
    public void Server_has_everything_that_ZooKeeper_had_at_the_start_of_an_epoch_if_it_has_entered_it()
    {
        var (start, own) = (Zxid.Of(new Epoch(6), 0), Zxid.Of(new Epoch(5), 7).Value);
        Assert.True(MigrationRules.HasAll(start, own, epoch: 6));
        Assert.False(MigrationRules.HasAll(start, own, epoch: 5));
        Assert.False(MigrationRules.HasAll(Zxid.Of(new Epoch(6), 1), own, epoch: 6));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Server_that_will_be_added_does_not_follow_ZooKeeper_and_gets_the_data_after_the_migration()
    {
        await using var cluster = new MiniCluster(4, c => c with
        {
            Replica = c.Replica with { Reconfiguration = true },
            Servers = c.Self.Value == 4 ? [.. c.Servers.Select(s => s.Id == c.Self ? s with { Role = MemberRole.Observer } : s)] : [.. c.Servers.Take(3)],
        }, withGrains: true);
        await cluster.StartAsync(1, 2);
        var record = new MigrationRecord
        {
            Number = 1,
            State = MigrationStage.Completed,
            Copy = 0xabc,
            EpochOffset = 1_000_000,
        };
        await Task.WhenAll(cluster.Running.Select(s => s.Services.GetRequiredService<MigrationManager>().ExchangeAsync(record.Encode())));
        await cluster.StartAsync(4);

        // Server 4 must not accept this record, because it has no id in ZooKeeper's ensemble.
        var following = record with
        {
            Number = 2,
            Copy = 0xdef,
            State = MigrationStage.Following,
            SourceIds = new() { [1] = 254, [2] = 253, [3] = 252 },
        };
        Assert.NotEqual(following.Encode(), await cluster[4].Services.GetRequiredService<MigrationManager>().ExchangeAsync(following.Encode()));
        await Eventually.Is(async () => (await cluster[4].StatusAsync()).Phase == ServerPhase.Broadcast, () => $"{cluster[1].Log}\n--- 4\n{cluster[4].Log}");
    }
}
