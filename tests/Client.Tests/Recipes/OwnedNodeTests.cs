using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests the removal of a lock's entry in the background.</summary>
public sealed class OwnedNodeTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Renewed_session_deletes_no_entry_of_the_earlier_one()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        await client.CreateAsync("/lock", acl: new AclList([new AclEntry(Permissions.Create, "world", "anyone")]));
        var (owner, senders) = (client.SessionId, new ConcurrentQueue<long>());
        replica.OnProcessed = batch =>
        {
            if (batch.AsSpan().IndexOf("/lock/entry-0"u8) >= 0)
            {
                senders.Enqueue(client.SessionId);
            }

            return true;
        };

        // The ACL refuses each deletion, so the session is renewed during the growing pause between two attempts.
        var removal = RecipeCall.RunAsync(client, null, "/lock", CreateAndRemoveAsync, CancellationToken.None);
        await Eventually.Is(() => senders.Count >= 6, "six deletions");
        await client.SyncAsync();
        replica.EndSession(owner);
        await Eventually.Is(() => removal.IsCompletedSuccessfully, "the end of the removal");

        Assert.Equal([owner], senders.Distinct());
        await replica.StopAsync();

        async Task CreateAndRemoveAsync(RecipeCall call)
        {
            var entry = new OwnedNode(client, "/lock/entry-", CreateMode.EphemeralSequential);
            await entry.CreateAsync(call, default);
            await entry.RemoveAsync();
        }
    }

    [Fact]
    public async Task Cleanup_waits_for_each_abandoned_node()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync();

        var endedAtOnce = await RecipeCall.RunAsync(client, null, "/a", AbandonAsync, CancellationToken.None);

        Assert.Equal((false, 0), (endedAtOnce, replica.Status.Ephemerals));
        await replica.StopAsync();

        async Task<bool> AbandonAsync(RecipeCall call)
        {
            var created = new OwnedNode(client, "/a", CreateMode.Ephemeral);
            await created.CreateAsync(call, default);
            replica.Clock.Stop();
            call.Abandon(created);
            call.Abandon(new OwnedNode(client, "/never-created", CreateMode.Ephemeral));
            var cleanup = call.WaitForCleanupAsync();
            var isCompleted = cleanup.IsCompleted;
            await cleanup;
            replica.Clock.Resume();
            return isCompleted;
        }
    }

    [Fact]
    public async Task Node_below_an_existing_parent_needs_no_permission_to_create_that_parent()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync();
        await client.CreateAsync("/p");
        await client.SetAclAsync("/", AclList.ReadOnly);
        var node = new OwnedNode(client, "/p/a", CreateMode.Ephemeral);

        var stat = await RecipeCall.RunAsync(client, null, "/p", c => node.KeepAsync(c, default), default);

        Assert.Equal(client.SessionId, stat.EphemeralOwner);
        await replica.StopAsync();
    }
}
