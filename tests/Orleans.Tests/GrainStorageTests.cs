using GrainKeeper.Orleans.Storage;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Serialization;
using Orleans.Serialization.Serializers;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the requirements of Orleans for grain storage.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class GrainStorageTests(GrainKeeperFixture grainKeeperFixture)
{
    private readonly ServiceProvider _services = new ServiceCollection().AddSerializer().BuildServiceProvider();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Grain_state_can_be_written_and_cleared_only_with_current_ETag(bool deletes)
    {
        // Runs every sequence of three steps after the first write, and compares the results with those of a dictionary.
        var storage = NewStorage(deletes);
        Step[] steps = [Step.Write, Step.Clear, Step.WriteStale, Step.ClearStale, Step.WriteNew];
        await Task.WhenAll(Enumerable.Range(0, 5 * 5 * 5).Select(async number =>
        {
            var grain = GrainId.Create("model", number.ToString("x", null));
            var seen = new GrainState<Text> { State = new Text() };
            string? stale = null;
            foreach (var (i, step) in new[] { Step.Write, steps[number % 5], steps[number / 5 % 5], steps[number / 25] }.Index())
            {
                var exists = seen.ETag is not null;
                var state = new GrainState<Text> { State = new Text { Value = $"{i}" }, ETag = step switch { Step.WriteNew => null, Step.WriteStale or Step.ClearStale => stale ?? "0.7", _ => seen.ETag } };
                var error = await Record.ExceptionAsync(() => step is Step.Clear or Step.ClearStale ? storage.ClearStateAsync("state", grain, state) : storage.WriteStateAsync("state", grain, state));
                var allowed = step is Step.Write or Step.Clear || (step == Step.WriteNew && !exists);
                Assert.True(allowed ? error is null : error is InconsistentStateException, $"{number}: {step} {error}");
                if (allowed)
                {
                    stale = seen.ETag ?? stale;
                    seen = state;
                    Assert.Equal((step != Step.Clear, step == Step.Clear && (deletes || !exists)), (state.RecordExists, state.ETag is null));
                    Assert.Equal(step == Step.Clear ? string.Empty : $"{i}", state.State.Value);
                }

                var read = new GrainState<Text> { State = new Text { Value = "old" }, ETag = "old", RecordExists = true };
                await storage.ReadStateAsync("state", grain, read);
                Assert.Equal((seen.ETag, seen.RecordExists, seen.State.Value), (read.ETag, read.RecordExists, read.State.Value));
            }
        }));
    }

    [Fact]
    public async Task ETag_conflict_message_names_service_provider_grain_and_both_ETags()
    {
        var storage = NewStorage(false);
        var grain = GrainId.Create("account", "alice");
        var first = new GrainState<Text> { State = new Text() };
        await storage.WriteStateAsync("balance", grain, first);
        var second = new GrainState<Text> { State = new Text(), ETag = first.ETag };
        await storage.WriteStateAsync("balance", grain, second);
        var error = await Assert.ThrowsAsync<InconsistentStateException>(() => storage.WriteStateAsync("balance", grain, first));
        Assert.Equal((second.ETag, first.ETag), (error.StoredEtag, error.CurrentEtag));
        Assert.Equal(
            $"The state balance of grain account/alice of service shop was not written by the provider provider: another activation has changed it; the stored ETag is {second.ETag}, the activation has {first.ETag}",
            error.Message);
    }

    [Fact]
    public async Task Grain_states_are_separate_per_state_name_and_provider()
    {
        var grain = GrainId.Create("type", "ключ/of a grain");
        var nodes = grainKeeperFixture.NewNodes();
        string[] names = ["a", "b", "a/b", new string('s', 500), new string('s', 501)];
        foreach (var provider in new[] { "one", "two" })
        {
            await Task.WhenAll(names.Select(name => New(nodes, provider).WriteStateAsync(name, grain, new GrainState<Text> { State = new Text { Value = provider + name } })));
        }

        foreach (var (provider, name) in names.SelectMany(n => new[] { ("one", n), ("two", n) }))
        {
            var read = new GrainState<Text> { State = new Text() };
            await New(nodes, provider).ReadStateAsync(name, grain, read);
            Assert.Equal(provider + name, read.State.Value);
        }
    }

    [Fact]
    public async Task Oversized_grain_state_is_rejected_and_previous_state_remains()
    {
        var storage = NewStorage(false);
        var state = new GrainState<Text> { State = new Text { Value = new string('x', 1_000_000) } };
        var grain = GrainId.Create("type", "large");
        await storage.WriteStateAsync("state", grain, state);
        var tag = state.ETag;
        state.State.Value += new string('x', 50_000);
        var error = await Assert.ThrowsAsync<OrleansException>(() => storage.WriteStateAsync("state", grain, state));
        Assert.Contains("jute.maxbuffer", error.Message, StringComparison.Ordinal);
        await storage.ReadStateAsync("state", grain, state);
        Assert.Equal((tag, 1_000_000), (state.ETag, state.State.Value.Length));
    }

    private GrainKeeperGrainStorage NewStorage(bool deletes) => New(grainKeeperFixture.NewNodes(), "provider", deletes);

    private GrainKeeperGrainStorage New(Nodes.ProviderNamespace nodes, string name, bool deletes = false)
    {
        var options = new GrainKeeperGrainStorageOptions { DeleteStateOnClear = deletes, GrainStorageSerializer = new OrleansGrainStorageSerializer(_services.GetRequiredService<Serializer>()) };
        return new GrainKeeperGrainStorage(name, options, nodes, Options.Create(new ClusterOptions { ServiceId = "shop" }), _services.GetRequiredService<IActivatorProvider>(), () => null, NullLogger<GrainKeeperGrainStorage>.Instance);
    }

    private enum Step
    {
        Write,
        Clear,
        WriteStale,
        ClearStale,
        WriteNew,
    }
}
