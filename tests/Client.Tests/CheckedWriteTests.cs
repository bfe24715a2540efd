using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests updates and counters on a node that changes between their read and their write.</summary>
public sealed class CheckedWriteTests : RecipeTest
{
    [Theory]
    [InlineData(false, "1")]
    [InlineData(true, "1")]
    [InlineData(true, "")]
    public async Task Addition_starts_again_from_a_node_that_was_created_again(bool isCounter, string first)
    {
        var (client, other) = (await ConnectAsync(), await ConnectAsync());
        await other.CreateAsync("/n", first);
        BeforeWriteOf(first.Length == 0 ? "0" : "11", async () =>
        {
            await other.DeleteAsync("/n");
            await other.CreateAsync("/n", "500");
        });

        var sum = await SoonAsync(isCounter
            ? new DistributedCounter(client, "/n").AddAsync(10)
            : client.UpdateJsonAsync<long>("/n", n => n + 10));

        Assert.Equal((510, "510"), (sum, await client.GetTextAsync("/n")));
    }

    [Fact]
    public async Task Update_runs_once_although_children_and_the_ACL_change()
    {
        var (client, other, runs) = (await ConnectAsync(), await ConnectAsync(), 0);
        await other.CreateAsync("/n", "1");
        BeforeWriteOf("11", async () =>
        {
            await other.CreateAsync("/n/child");
            await other.SetAclAsync("/n", AclList.Open);
        });

        var sum = await SoonAsync(client.UpdateJsonAsync<int>("/n", n => n + (10 * ++runs)));

        Assert.Equal((11, 1, 1), (sum, runs, (await client.GetDataAsync("/n")).Stat.NumChildren));
    }

    [Fact]
    public async Task Refused_write_throws_the_error_of_a_setData()
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/n", "1"u8.ToArray(), acl: AclList.ReadOnly);

        Exception[] errors =
        [
            await Assert.ThrowsAsync<NoAuthException>(() => client.SetDataAsync("/n", "2")),
            await Assert.ThrowsAsync<NoAuthException>(() => client.UpdateJsonAsync<int>("/n", n => n + 1)),
            await Assert.ThrowsAsync<NoAuthException>(() => new DistributedCounter(client, "/n").AddAsync()),
        ];

        Assert.Single(errors.Select(e => e.Message).Distinct());
    }

    /// <summary>Starts a change at the first write of a value, and loses that write until the change is done.</summary>
    private void BeforeWriteOf(string value, Func<Task> change)
    {
        byte[] record = [.. "/n\0\0\0"u8, (byte)value.Length, .. System.Text.Encoding.UTF8.GetBytes(value)];
        var changed = new Lazy<Task>(() => Task.Run(change));
        Replica.OnFrames = batch => batch.AsSpan().IndexOf(record) < 0
            || !RequestsIn(batch).Any(type => type is OpCode.SetData or OpCode.Multi)
            || changed.Value.IsCompleted;
    }
}
