using System.Net;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Json;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using static GrainKeeper.Client.Tests.Values.JsonSamples;
using static GrainKeeper.Client.Tests.Values.SampleTypes;

namespace GrainKeeper.Client.Tests.Values;

/// <summary>Tests which typed calls warn, refuse, and use the client's option.</summary>
public sealed class JsonCallTests : RecipeTest
{
    [Fact]
    public async Task Put_and_operations_write_a_value_with_a_loss_and_warn_once()
    {
        using var log = new RecordingLoggerProvider();
        var client = await ConnectAsync(LoopbackReplica.Options("one:1") with { Logger = log.CreateLogger("client") });

        foreach (var wallet in new[] { new(), Fill(new Wallet()), Fill(new Wallet()) })
        {
            await client.PutJsonAsync("/a", wallet);
            await client.MultiOrThrowAsync([TreeOperation.SetJson("/a", new Box<Wallet>(wallet))]);
        }

        Assert.Equal("""{"value":{"euros":0.07}}""", await client.GetTextAsync("/a"));
        Assert.Collection(
            log.Problems,
            warning => Assert.Matches("^/a is written, .*: Wallet.Euros .*JsonOptions$", warning),
            warning => Assert.Matches("^/a is written, .*: Box.Value.Euros ", warning));
    }

    [Fact]
    public async Task Put_examines_only_the_first_writes_and_survives_a_failed_comparison()
    {
        var (client, reads) = (await ConnectAsync(), 0);
        var contract = new DefaultJsonTypeInfoResolver().GetTypeInfo(typeof(Settings), JsonSerializerOptions.Web);
        contract.OnDeserialized = _ => reads++;

        for (var i = 0; i < 2 * JsonCodec.ExaminedWrites; i++)
        {
            await client.PutJsonAsync("/a", new(), (JsonTypeInfo<Settings>)contract);
        }

        await client.PutJsonAsync("/a", new Guarded { Key = "k", Text = "a" });
        Assert.Equal((JsonCodec.ExaminedWrites, """{"text":"a"}"""), (reads, await client.GetTextAsync("/a")));
    }

    [Fact]
    public async Task Update_does_not_erase_a_collection_that_its_read_has_dropped()
    {
        var client = await ConnectAsync();
        var web = (JsonTypeInfo<Cart>)JsonSerializerOptions.Web.GetTypeInfo(typeof(Cart));
        await client.PutJsonAsync("/a", Fill(new Keyed()));
        await client.PutTextAsync("/b", """{"Value":{"x":[{"lines":[]},{"lines":["tea"]}]}}""");

        await AssertRefusedAsync("items of Keyed.Lines", client.UpdateJsonAsync<Keyed>("/a", v => v!));
        await AssertRefusedAsync("items of Cart.Lines", client.UpdateJsonAsync("/a", v => v!, web));
        await AssertRefusedAsync(
            "items of Keyed.Lines", client.UpdateJsonAsync<Box<Dictionary<string, Keyed[]>>>("/b", v => v!));

        Assert.Equal(0, (await client.GetDataAsync("/a")).Stat.Version);
        Assert.Equal(0, (await client.GetDataAsync("/b")).Stat.Version);
    }

    [Fact]
    public async Task Update_accepts_an_outdated_total_but_no_lost_state()
    {
        var client = await ConnectAsync();

        await client.UpdateJsonAsync<Basket>("/a", _ => new Basket([1, 2]) with { Prices = [1, 2, 4] });
        await AssertRefusedAsync("FirstPrice", client.UpdateJsonAsync<Offer>("/b", _ => new(5) { Price = 4 }));
        await AssertRefusedAsync("_lines", client.UpdateJsonAsync<OnlyFiltered>("/b", _ => Fill(new OnlyFiltered())));

        Assert.Equal(7, (await client.GetJsonAsync<Basket>("/a")).Total);
        Assert.Null(await client.ExistsAsync("/b"));
    }

    [Fact]
    public void Operation_that_no_client_can_encode_throws_at_once()
    {
        Assert.Throws<ArgumentException>(() => TreeOperation.CreateJson("/a", double.NaN));
        Assert.Throws<NotSupportedException>(() => TreeOperation.SetJson("/a", typeof(int)));
    }

    [Fact]
    public async Task Option_applies_through_a_decorator_and_to_the_value_at_the_creation_of_an_operation()
    {
        var client = DispatchProxy.Create<IGrainKeeperClient, Decorator>();
        ((Decorator)client).Inner = await ConnectAsync(LoopbackReplica.Options("one:1") with { JsonOptions = new() });
        var value = new Login { Name = "first" };

        var create = TreeOperation.CreateJson("/a", value);
        value.Name = "second";
        await client.MultiOrThrowAsync([create, create with { Path = "/c", Data = "1"u8.ToArray() }]);
        await client.PutJsonAsync("/b", value);

        Assert.Equal("""{"Name":"first"}""", await client.GetTextAsync("/a"));
        Assert.Equal("""{"Name":"second"}""", await client.GetTextAsync("/b"));
        Assert.Equal("1", await client.GetTextAsync("/c"));
    }

    [Fact]
    public async Task Field_that_JSON_cannot_write_is_omitted_alone_and_its_data_is_a_loss()
    {
        var client = await ConnectAsync();

        await SoonAsync(Task.Run(() => client.PutJsonAsync("/a", new Worker { Count = 1, Kind = typeof(int) })));
        await client.UpdateJsonAsync<Worker>("/a", worker => new() { Count = worker!.Count + 1 });
        await AssertRefusedAsync("Kind", client.UpdateJsonAsync<Worker>("/a", _ => new() { Kind = typeof(int) }));

        Assert.Equal("""{"count":2,"kind":null}""", await client.GetTextAsync("/a"));
    }

    [Fact]
    public async Task Member_keeps_its_first_value_if_the_type_filters_or_changes_its_source()
    {
        var client = await ConnectAsync();
        await client.PutJsonAsync("/a", new Batch([1, 2, 3], [4, 5], new(2020, 1, 1)));

        await client.UpdateJsonAsync<Batch>("/a", batch =>
        {
            batch!.Advance();
            return batch;
        });

        var read = await client.GetJsonAsync<Batch>("/a");
        Assert.Equal((2, 3, 9, 10), (read.Open.Count, read.InitialCount, read.Sum, read.Limit.Day));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Option_of_a_hosted_client_applies_to_calls_multis_and_transactions_below_a_chroot()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        var options = new JsonSerializerOptions { Converters = { new AddressConverter() } };
        await using var reader = await server.ConnectAsync(o => o with { JsonOptions = options });
        await reader.CreateAsync("/app");
        await using var services = new ServiceCollection().AddLogging().AddGrainKeeperClient(settings =>
        {
            settings.Servers = server.ConnectString + "/app";
            settings.UseJsonOptions(options);
        }).BuildServiceProvider();
        var (client, value) = (services.GetRequiredService<IGrainKeeperClient>(), new Box<IPAddress>(IPAddress.Any));

        await client.PutJsonAsync("/a", value);
        await client.UpdateJsonAsync<Box<IPAddress>>("/b", _ => value);
        await client.MultiOrThrowAsync([TreeOperation.CreateJson("/c", value), TreeOperation.CreateText("/d", "")]);
        await using var transaction = await client.Transactions.BeginAsync();
        await transaction.Tree("root", TreeOperation.SetJson("/d", value)).CommitAsync();

        foreach (var name in "abcd")
        {
            Assert.Equal("""{"Value":"0.0.0.0"}""", await client.GetTextAsync($"/{name}"));
            Assert.Equal(value, await client.GetJsonAsync<Box<IPAddress>>($"/{name}"));
            Assert.Equal(value, await reader.GetJsonOrDefaultAsync<Box<IPAddress>>($"/app/{name}"));
        }
    }

    private static async Task AssertRefusedAsync(string member, Task update) => Assert.Contains(
        member, (await Assert.ThrowsAsync<JsonException>(() => update)).Message, StringComparison.Ordinal);

    /// <summary>Forwards only the members that a decorator must implement.</summary>
    public class Decorator : DispatchProxy
    {
        public IGrainKeeperClient? Inner { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == nameof(Inner.Unwrap) ? null : targetMethod.Invoke(Inner, args);
    }

    private sealed class Worker
    {
        public readonly TaskCompletionSource<int> Done = new();
        public int Count;
        public Type? Kind;
    }

    private sealed class Batch(List<int> open, int[] top, DateOnly due)
    {
        public List<int> Open { get; } = open;

        public int[] Top { get; } = [.. top.Take(1)];

        public DateOnly Due { get; private set; } = due;

        public int InitialCount { get; } = open.Count;

        public int Sum { get; } = top.Sum();

        public DateOnly Limit { get; } = due.AddDays(9);

        public void Advance()
        {
            Open.RemoveAt(0);
            Due = Due.AddDays(1);
        }
    }

    private sealed class Guarded
    {
        [JsonIgnore]
        public string? Key { get; set; }

        public string? Text { get => Key is null ? throw new InvalidOperationException() : field; set; }
    }

    private sealed class AddressConverter : JsonConverter<IPAddress>
    {
        public override IPAddress Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            IPAddress.Parse(reader.GetString()!);

        public override void Write(Utf8JsonWriter writer, IPAddress value, JsonSerializerOptions options) =>
            writer.WriteStringValue(value.ToString());
    }
}
