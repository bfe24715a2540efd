using System.Net;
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
    public async Task Operation_that_cannot_be_encoded_sends_nothing_unless_its_data_is_replaced()
    {
        var client = await ConnectAsync();
        var create = TreeOperation.CreateJson("/a", double.NaN);

        await Assert.ThrowsAsync<ArgumentException>(() => client.MultiAsync([create]));
        await client.MultiOrThrowAsync([create with { Data = "1"u8.ToArray() }]);

        Assert.Equal("1", await client.GetTextAsync("/a"));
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
