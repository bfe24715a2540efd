using System.Net;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using static GrainKeeper.Client.Tests.Values.SampleTypes;

namespace GrainKeeper.Client.Tests.Values;

/// <summary>Tests which typed calls refuse a type, and which use the client's option.</summary>
public sealed class JsonCallTests : RecipeTest
{
    [Fact]
    public async Task Every_call_refuses_a_type_before_it_changes_a_node()
    {
        var client = await ConnectAsync();
        await client.PutTextAsync("/a", """{"count":1}""");

        JsonException[] errors =
        [
            await Assert.ThrowsAsync<JsonException>(() => client.GetJsonAsync<Hidden>("/a")),
            await Assert.ThrowsAsync<JsonException>(() => client.GetJsonOrDefaultAsync<Hidden>("/missing")),
            await Assert.ThrowsAsync<JsonException>(() => client.PutJsonAsync("/a", new Hidden())),
            await Assert.ThrowsAsync<JsonException>(() => client.UpdateJsonAsync<Hidden>("/a", value => value!)),
            await Assert.ThrowsAsync<JsonException>(
                () => client.TryMultiAsync([TreeOperation.SetJson("/a", new Hidden())])),
        ];

        Assert.All(errors, e => Assert.StartsWith("JSON would lose Hidden.Count", e.Message, StringComparison.Ordinal));
        Assert.All(errors, e => Assert.True(e.IsNotApplied));
        Assert.Equal("""{"count":1}""", await client.GetTextAsync("/a"));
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
        await transaction.Tree("root", TreeOperation.SetJson("/d", value)).TryCommitAsync();

        foreach (var name in "abcd")
        {
            Assert.Equal("""{"Value":"0.0.0.0"}""", await client.GetTextAsync($"/{name}"));
            Assert.Equal(value, await client.GetJsonAsync<Box<IPAddress>>($"/{name}"));
            Assert.Equal(value, await reader.GetJsonOrDefaultAsync<Box<IPAddress>>($"/app/{name}"));
        }
    }

    /// <summary>Forwards only the members that a decorator must implement.</summary>
    public class Decorator : DispatchProxy
    {
        public IGrainKeeperClient? Inner { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == nameof(Inner.Unwrap) ? null : targetMethod.Invoke(Inner, args);
    }

    private sealed class Hidden
    {
        public int Count { get; } = 2;
    }

    private sealed class AddressConverter : JsonConverter<IPAddress>
    {
        public override IPAddress Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            IPAddress.Parse(reader.GetString()!);

        public override void Write(Utf8JsonWriter writer, IPAddress value, JsonSerializerOptions options) =>
            writer.WriteStringValue(value.ToString());
    }
}
