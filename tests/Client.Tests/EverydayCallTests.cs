using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit.Sql;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the extensions for JSON, text, multis and cancellation.</summary>
public sealed partial class EverydayCallTests : RecipeTest
{
    [Fact]
    public async Task Put_creates_the_parents_and_then_replaces_the_value()
    {
        var client = await ConnectAsync();
        Assert.Null(await client.GetJsonOrDefaultAsync<Item>("/a/b/c"));
        await Assert.ThrowsAsync<NoNodeException>(() => client.GetJsonAsync<Item>("/a/b/c"));

        Assert.Equal(0, (await client.PutJsonAsync("/a/b/c", new Item(1))).Version);
        Assert.Equal("""{"count":1}""", await client.GetTextAsync("/a/b/c"));
        Assert.Equal(1, (await client.PutJsonAsync("/a/b/c", new Item(2), ItemJson.Default.Item)).Version);

        Assert.Equal(new Item(2), await client.GetJsonAsync("/a/b/c", ItemJson.Default.Item));
        Assert.Null(await client.GetJsonOrDefaultAsync<int?>("/a/b"));
    }

    [Fact]
    public async Task Put_fails_below_a_missing_chroot()
    {
        var client = await ConnectAsync(LoopbackReplica.Options("one:1/missing"));
        await Assert.ThrowsAsync<NoNodeException>(() => client.PutTextAsync("/a/b", "x"));
        await Assert.ThrowsAsync<NoNodeException>(() => client.UpdateJsonAsync<int>("/a/b", n => n));
    }

    [Fact]
    public async Task Typed_calls_keep_a_tuple_and_updates_refuse_a_value_that_would_change()
    {
        var client = await ConnectAsync();
        await client.PutJsonAsync("/a", (1, 2));
        await client.UpdateJsonAsync<(int A, int B)>("/a", pair => (pair.B, pair.A + pair.B));
        var (stack, cycle) = (new Stack<int>([1, 2]), new object[1]);
        cycle[0] = cycle;

        Exception[] errors =
        [
            await Assert.ThrowsAsync<JsonException>(() => client.UpdateJsonAsync<object[]>("/c", _ => cycle)),
            await Assert.ThrowsAsync<JsonException>(() => client.UpdateJsonAsync<Stack<int>>("/b", _ => stack)),
        ];

        Assert.All(errors, e => Assert.True(e is { IsNotApplied: true, IsTransient: false }));
        Assert.Equal((2, 3), await client.GetJsonAsync<(int, int)>("/a"));
        Assert.Equal((2, 3), await client.GetJsonOrDefaultAsync<(int, int)>("/a"));
        Assert.Null(await client.ExistsAsync("/b"));
    }

    [Fact]
    public async Task Update_at_the_path_of_a_released_lock_loses_no_concurrent_update()
    {
        var (client, other) = (await ConnectAsync(), await ConnectAsync());
        var held = await other.GetLock("/a").AcquireAsync();
        var interference = new Lazy<Task<int>>(() => Task.Run(async () =>
        {
            await held.DisposeAsync();
            await (await other.GetLock("/b").AcquireAsync()).DisposeAsync();
            await Eventually.Is(async () => await other.ExistsAsync("/b") is null, "the deletion of unused locks");
            return await other.UpdateJsonAsync<int>("/a", n => n + 1);
        }));

        Assert.Equal(2, await Task.Run(() => client.UpdateJsonAsync<int>("/a", Add)));

        int Add(int n) => n + interference.Value.GetAwaiter().GetResult();
    }

    [Fact]
    public async Task Invalid_JSON_names_its_node_and_is_not_overwritten()
    {
        var client = await ConnectAsync();
        await client.PutTextAsync("/a", "tea");

        var error = await Assert.ThrowsAsync<JsonException>(() => client.UpdateJsonAsync<int>("/a", n => n + 1));

        Assert.StartsWith("/a does not contain Int32", error.Message, StringComparison.Ordinal);
        Assert.Equal("tea", await client.GetTextAsync("/a"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Concurrent_updates_of_a_missing_node_each_apply_once()
    {
        var clients = await ConnectAsync(4);

        var results = await Task.WhenAll(
            Enumerable.Range(0, 64).Select(i => clients[i % 4].UpdateJsonAsync<int>("/a/b/n", n => n + 1)));

        Assert.Equal(Enumerable.Range(1, 64), results.Order());
        Assert.Equal(64, await clients[0].GetJsonAsync<int>("/a/b/n"));
    }

    [Fact]
    public async Task Failed_multi_throws_the_error_of_its_operation_and_changes_nothing()
    {
        var client = await ConnectAsync();
        await client.MultiOrThrowAsync([TreeOperation.CreateText("/a", "x"), TreeOperation.CreateJson("/b", 1)]);

        var error = await Assert.ThrowsAsync<BadVersionException>(() =>
            client.MultiOrThrowAsync([TreeOperation.SetText("/a", "y"), TreeOperation.SetJson("/b", 2, version: 5)]));

        Assert.Equal(("/b", "x", "1"), (error.Path, await client.GetTextAsync("/a"), await client.GetTextAsync("/b")));
    }

    [Fact]
    public async Task Token_can_be_the_last_argument_but_default_keeps_its_released_meaning()
    {
        var (client, cancelled) = (await ConnectAsync(), new CancellationToken(canceled: true));
        await client.CreateAsync("/a", "0", default, default);
        await client.SetDataAsync("/a", "1", CancellationToken.None);

        await Assert.ThrowsAsync<BadVersionException>(() => client.SetDataAsync("/a", "2", default));
        await Assert.ThrowsAsync<BadVersionException>(() => client.DeleteAsync("/a", default));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => client.DeleteAsync("/b", cancelled));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => client.GetTextAsync("/a", cancelled));

        Assert.Equal("1", await client.GetTextAsync("/a", default));
    }

    [Fact]
    public void Statement_takes_values_as_parameters()
    {
        Assert.Equal<SqlValue>(
            [new SqlValue.Text("it's"), new SqlValue.BigInt(1), new SqlValue.Numeric("2.50"), new SqlValue.Null()],
            SqlStatements.Create("select $1, $2, $3, $4", ["it's", 1, 2.50m, null]).Parameters);
        Assert.Throws<ArgumentException>(() => SqlStatements.Create("select $1", [new Item(1)]));
    }

    private sealed record Item(int Count);

    [JsonSerializable(typeof(Item))]
    private sealed partial class ItemJson : JsonSerializerContext;
}
