using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Numerics;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Json;

namespace GrainKeeper.Client.Tests.Values;

public sealed partial class JsonValueTests
{
    [Fact]
    public void Tuples_and_fields_are_read_back()
    {
        Assert.Equal((4.5m, 10), Copy((Price: 4.5m, Count: 10)));
        Assert.Equal(new Vector2(1, 2), Copy(new Vector2(1, 2)));
        Assert.Equal(3, Copy(new Point { X = 3 }).X);
    }

    [Fact]
    public void Properties_without_public_setters_are_read_back()
    {
        var account = new Account().Deposit(10);

        var read = Copy(Copy(account).Deposit(20));

        Assert.Equal((account.Id, 30, 2, 20), (read.Id, read.Balance, read.Count, read.Notes["LAST"]));
        Assert.Equal([0, 10, 30], read.Balances);
        Assert.Equal([10, 20], read.Deposits);
        AssertWrittenAsByWebOptions(account);
    }

    [Fact]
    public void Values_that_would_change_are_refused_with_the_member()
    {
        AssertRefused(new Holder<Price>(new Reduced(100, 70)), "Holder.Value is Reduced, but is read back as Price");
        AssertRefused<Price>(new Reduced(100, 70), "Reduced is Reduced, but is read back as Price");
        AssertRefused<Shape[]>([new Circle(1)], "Circle.Radius is no member of the declared type Shape");
        AssertRefused(new Stack<int>([1, 2]), "Stack[0] is read back with another value");
        AssertRefused(new Page { Total = 5 }, "Page.Total is read back with another value");
        AssertRefused(new Holder<BigInteger>(5), "Holder.Value is read back with another value");
        AssertRefused(new Wallet().Add(250), "Wallet.Euros is read back with another value");
        AssertRefused(new Tally().Add(), "Tally._count is read back with another value");
    }

    [Fact]
    public void Generated_contract_is_used_unchanged_and_its_losses_are_refused()
    {
        var json = ValueJson.Default;
        Assert.Equal("{\"List\":1}"u8, TreeOperation.CreateJson("/a", new Price(1), json.Price).Data.Span);
        AssertRefused(new Account().Deposit(1), "Account.Balance is read back with another value", json.Account);
        AssertRefused(new Point { X = 3 }, "Point.X is read back with another value", json.Point);
        AssertRefused((1, 2), "ValueTuple.Items[0] is read back with another value", json.ValueTupleInt32Int32);
        AssertRefused(new Reduced(2, 1), "Reduced is Reduced, but is read back as Price", json.Price);
    }

    [Fact]
    public void Values_that_lose_nothing_keep_their_encoding()
    {
        AssertWrittenAsByWebOptions(new { Name = "a", Items = Enumerable.Range(0, 3).Select(i => new { i }) });
        AssertWrittenAsByWebOptions<object>(new Reduced(2, 1));
        AssertWrittenAsByWebOptions<Price?>(null);
        AssertWrittenAsByWebOptions(new Dictionary<string, object?> { ["a"] = 1, ["b"] = new Price(1), ["c"] = null });
        AssertWrittenAsByWebOptions(new Holder<IReadOnlyList<DateTime>>([DateTime.Now, DateTime.UtcNow]));
        AssertWrittenAsByWebOptions(new Holder<ReadOnlyMemory<byte>>(new byte[] { 1 }));
        AssertWrittenAsByWebOptions(new Holder<Holder<Uri>>(new(new("urn:a"))));
        AssertWrittenAsByWebOptions(new JsonObject { ["a"] = 1 });
        AssertWrittenAsByWebOptions(JsonDocument.Parse("[1]"));
        AssertWrittenAsByWebOptions(KeyValuePair.Create(DayOfWeek.Monday, ImmutableArray.Create(1)));
        AssertWrittenAsByWebOptions(new ConcurrentDictionary<int, Price> { [40] = new(1), [3] = new(2) });
        AssertWrittenAsByWebOptions<Pet>(new Dog(3));
        AssertWrittenAsByWebOptions(new Login { Password = "secret" });
        AssertWrittenAsByWebOptions(new WrittenOnly(3));
        AssertWrittenAsByWebOptions(new SameNames { Size = 3 });
        AssertWrittenAsByWebOptions(Enumerable.Range(0, 50_000).Select(i => new Price(i)).ToList());
    }

    [Fact]
    public void Computed_properties_caches_and_subscribers_are_no_loss()
    {
        var read = Copy(new Person { Name = "a", Changed = () => { } });
        read.Name = "b";

        Assert.Equal("B", Copy(read).Title);
    }

    [Fact]
    public void Query_runs_once()
    {
        var runs = 0;
        Assert.Equal([1, 2], Copy(Enumerable.Range(0, 2).Select(_ => ++runs)));
        Assert.Equal(2, runs);
    }

    [Fact]
    public void Cycle_is_refused_unless_the_options_handle_it()
    {
        var ring = new Ring();
        (ring.Next, ring.Others) = (ring, [ring]);

        Assert.Contains("cycle", Assert.Throws<JsonException>(() => Copy(ring)).Message, StringComparison.Ordinal);
        AssertAccepted(ring, new(JsonSerializerOptions.Web) { ReferenceHandler = ReferenceHandler.Preserve });
        AssertAccepted(ring, new(JsonSerializerOptions.Web) { ReferenceHandler = ReferenceHandler.IgnoreCycles });
    }

    [Fact]
    public void Options_may_change_values_on_purpose()
    {
        var web = JsonSerializerOptions.Web;
        AssertAccepted(new Holder<double[]>([1.5]), new(web) { Converters = { new Rounding() } });
        AssertAccepted(new Wallet().Add(250), new(web) { IgnoreReadOnlyProperties = true });
        AssertAccepted(
            new Ring { Others = null }, new(web) { DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull });
        AssertAccepted(
            new Dictionary<string, int> { ["Tea"] = 1 }, new(web) { DictionaryKeyPolicy = JsonNamingPolicy.CamelCase });
    }

    [Fact]
    public void Computed_property_does_not_change_the_field_of_its_name()
    {
        var read = Copy(new Site { Host = "a" });

        Assert.Equal("https://a", read.Url);
        Assert.Equal(["localhost", "a"], read.Names);
    }

    [Fact]
    public void Ignored_member_excuses_only_what_follows_from_it()
    {
        AssertRefused(new Purse().Add(250), "Purse.Euros is read back with another value");
        AssertWrittenAsByWebOptions(new Purse { Pin = "1" });
    }

    [Fact]
    public void Concurrent_collections_may_change_during_a_write()
    {
        var read = Copy(new Busy());

        Assert.Equal([KeyValuePair.Create("a", 1)], read.Counts);
        Assert.Equal([1, 2], read.Waiting);
    }

    [Fact]
    public void Losses_in_concurrent_collections_are_refused()
    {
        AssertRefused(
            new ConcurrentDictionary<int, Price> { [1] = new Reduced(2, 1) },
            "ConcurrentDictionary[0] is Reduced, but is read back as Price");
        AssertRefused(new ConcurrentStack<int>([1, 2]), "ConcurrentStack[0] is read back with another value");
        var web = (JsonTypeInfo<Busy>)JsonSerializerOptions.Web.GetTypeInfo(typeof(Busy));
        AssertRefused(new Busy { Counts = { ["a"] = 7 } }, "Busy.Counts[0] is read back with another value", web);
    }

    [Fact]
    public void Read_does_not_change_a_shared_default()
    {
        Assert.Equal(["admin"], DefaultJson.Of<Tagged>().Decode("/a", """{"tags":["admin"]}"""u8)!.Tags);
        Assert.Empty(new Tagged().Tags);
    }

    [Theory]
    [InlineData("1")]
    [InlineData("null")]
    [InlineData("\"1.0\"")]
    public void Constants_and_derived_properties_ignore_the_stored_text(string schema)
    {
        var json = $$"""{"host":"new","port":1,"url":"old","schema":{{schema}},"origin":"other"}""";

        var read = DefaultJson.Of<Address>().Decode("/a", Encoding.UTF8.GetBytes(json))!;

        Assert.Equal(("https://new:1", 2, "other"), (read.Url, read.Schema, read.Origin));
    }

    [Fact]
    public void Field_that_a_getter_returns_is_read_back_unless_a_setter_computes_it()
    {
        Assert.False(Copy(new Draft<int> { Text = "a" }.Save()).IsDirty);
        Assert.Equal(3, DefaultJson.Of<Draft<int>>().Decode("/a", """{"text":"new","length":9}"""u8)!.Length);
    }

    [Fact]
    public void Library_types_that_hide_their_data_are_refused()
    {
        AssertRefused(new PriorityQueue<int, int>([(1, 1)]), "PriorityQueue.Count is read back with another value");
        AssertRefused(new IOException("disk"), "IOException.Message is read back with another value");
    }

    private static byte[] Update<T>(T value, JsonTypeInfo<T>? type = null) =>
        (type is null ? DefaultJson.Of<T>() : new(type)).EncodeForUpdate("/a", value);

    private static T Copy<T>(T value) =>
        DefaultJson.Of<T>().Decode("/a", Update(value))!;

    private static void AssertWrittenAsByWebOptions<T>(T value) => Assert.Equal(
        JsonSerializer.Serialize(value, JsonSerializerOptions.Web),
        Encoding.UTF8.GetString(Update(value)));

    private static void AssertAccepted<T>(T value, JsonSerializerOptions options) => Assert.Equal(
        JsonSerializer.SerializeToUtf8Bytes(value, options),
        Update(value, (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T))));

    private static void AssertRefused<T>(T value, string loss, JsonTypeInfo<T>? type = null) => Assert.StartsWith(
        $"/a was not written, because JSON would change the value: {loss}. Use ",
        Assert.ThrowsAny<JsonException>(() => Update(value, type)).Message,
        StringComparison.Ordinal);

    private struct Point
    {
        public int X;
    }

    private sealed record Holder<T>(T Value);

    private record Price(int List);

    private sealed record Reduced(int List, int Discount) : Price(List);

    private abstract record Shape;

    private sealed record Circle(int Radius) : Shape;

    [JsonDerivedType(typeof(Dog), "dog")]
    private abstract record Pet;

    private sealed record Dog(int Age) : Pet;

    private sealed class Page : List<int>
    {
        public int Total { get; set; }
    }

    private sealed class Account
    {
        private readonly List<int> _deposits = [];
        private int _count;

        public int Balance { get; private set; }

        public Guid Id { get; } = Guid.NewGuid();

        public int Count => _count;

        public List<int> Balances { get; } = [0];

        public IReadOnlyList<int> Deposits => _deposits.AsReadOnly();

        public Dictionary<string, int> Notes { get; } = new(StringComparer.OrdinalIgnoreCase);

        public Account Deposit(int amount)
        {
            Balances.Add(Balance += amount);
            _deposits.Add(Notes["last"] = amount);
            _count++;
            return this;
        }
    }

    private sealed class Wallet
    {
        private int _cents;

        public decimal Euros => _cents / 100m;

        public Wallet Add(int cents) => new() { _cents = _cents + cents };
    }

    private sealed class Site
    {
        private readonly string _url = "https://";
        private readonly List<string> _names = ["localhost"];

        public string Host { get; set; } = "";

        public string Url => _url + Host;

        public IEnumerable<string> Names => _names.Append(Host);
    }

    private sealed class Purse
    {
        private int _cents;

        [JsonIgnore]
        public string? Pin { get; set; }

        public bool HasPin => Pin is not null;

        public decimal Euros => _cents / 100m;

        public Purse Add(int cents) => new() { _cents = _cents + cents };
    }

    private sealed class Busy : IJsonOnSerialized
    {
        public ConcurrentDictionary<string, int> Counts { get; } = new() { ["a"] = 1 };

        public ConcurrentQueue<int> Waiting { get; set; } = new([1, 2]);

        public void OnSerialized() => Waiting.Enqueue(++Counts["a"]);
    }

    private sealed class Tagged
    {
        private static readonly List<string> None = [];

        public IReadOnlyList<string> Tags { get; } = None;
    }

    private sealed record Address(string Host, int Port)
    {
        public string Origin { get; } = Environment.MachineName;

        public string Url { get; } = $"https://{Host}:{Port}";

        public int Schema { get; } = 2;
    }

    private sealed class Draft<T>
    {
        private bool _changed;
        private int _size;

        public string Text
        {
            get;
            set
            {
                field = value;
                _size = value.Length;
                _changed = true;
            }
        } = "";

        public int Length => _size;

        public bool IsDirty => _changed;

        public Draft<T> Save()
        {
            _changed = false;
            return this;
        }
    }

    private sealed class Tally
    {
        private int _count;

        public Tally Add() => new() { _count = _count + 1 };
    }

    private sealed class Login
    {
        [JsonIgnore]
        public string? Password { get; set; }

        public bool HasPassword => Password is not null;
    }

    private sealed class WrittenOnly(int half)
    {
        public int Whole { get; } = half * 2;
    }

    private sealed class SameNames
    {
        public int size;

        public int Size { get => size; set => size = value; }
    }

    private sealed class Person
    {
        public Action? Changed;
        private string? _title;

        public string Name { get; set; } = "";

        public string Title => _title ??= Name.ToUpperInvariant();

        public string Ticket => Name + Guid.NewGuid();
    }

    private sealed class Ring
    {
        public Ring? Next { get; set; }

        public List<Ring>? Others { get; set; } = [];
    }

    private sealed class Rounding : JsonConverter<double>
    {
        public override double Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            reader.GetDouble();

        public override void Write(Utf8JsonWriter writer, double value, JsonSerializerOptions options) =>
            writer.WriteNumberValue(Math.Round(value));
    }

    [JsonSerializable(typeof(Account))]
    [JsonSerializable(typeof(Point))]
    [JsonSerializable(typeof(Price))]
    [JsonSerializable(typeof((int, int)))]
    private sealed partial class ValueJson : JsonSerializerContext;
}
