using System.Collections;
using System.Collections.Immutable;
using System.Collections.ObjectModel;
using System.Collections.Specialized;
using System.Globalization;
using System.Numerics;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Json;

namespace GrainKeeper.Client.Tests.Values;

/// <summary>Tests which declarations a client without options refuses, and which edits it names.</summary>
public sealed class FieldRuleTests
{
    [Fact]
    public void Refusal_names_the_type_the_member_and_the_edit()
    {
        AssertRefused<Order>("Order._lines", "exposes it (Lines) a setter", "then mark _lines [JsonIgnore]");
        AssertRefused<Manual>("Manual._count", "already restores it", "mark _count [JsonIgnore]");
        AssertRefused<Created>("Created.Id", "'private set'", "JsonIgnoreCondition.WhenReading", "Created.At");
        AssertRefused<Frozen>("Frozen.Count", "remove readonly");
        AssertRefused<Money>("Money.Cents", "'private init'");
        AssertRefused<Captured>("Captured.half", "(Whole)", "copy half to a field with [JsonIgnore]");
        AssertRefused<Lazily>("Lazily.Id", "give it a setter");
        AssertRefused<Internal>("Internal.Count", "make it a public property with a setter");
        AssertRefused<Populated>("Populated.Count", "give it a setter");
        AssertRefused<Box<ReadOnlyCollection<int>>>("Box<ReadOnlyCollection<Int32>>.Value", "as IReadOnlyList");
        AssertRefused<Box<Action>>("Box<Action>.Value", "mark it [JsonIgnore]");
        AssertRefused<Tags>("Tags._items", "only the items", "mark it [JsonIgnore]");
        AssertRefused<Unnamed>("the class Named", """[JsonDerivedType(typeof(Named), "Named")]""");
        AssertRefused<Box<StringBuilder>>("the fields of StringBuilder in Box<StringBuilder>.Value", "[JsonConverter]");
        AssertRefused<Box<ImmutableStack<int>>>("the order of ImmutableStack<Int32> in Box", "use a list");
        AssertRefused<NameValueCollection>("the values of NameValueCollection", "use a dictionary");
    }

    [Fact]
    public void Type_is_refused_wherever_it_is_declared_even_without_a_value()
    {
        AssertRefused<SpecialOrder>("Order._lines");
        AssertRefused<Box<Box<Order>>>("Order._lines");
        AssertRefused<Order[]>("Order._lines");
        AssertRefused<Dictionary<string, List<Order>>>("Order._lines");
        AssertRefused<(int, Order)>("Order._lines");
        AssertRefused<Tuple<Order>>("Order._lines");
        AssertRefused<Money?>("Money.Cents");
        AssertRefused<Event>("Order._lines");
        AssertRefused<Hiding>("Virtual.Count");
    }

    [Fact]
    public void Runtime_type_is_refused_if_the_declaration_hides_it()
    {
        AssertWriteRefused<object>(new Order(), "Order._lines");
        AssertWriteRefused(new Dictionary<string, object> { ["a"] = new[] { new Order() } }, "Order._lines");
        AssertWriteRefused(new { Inner = (object)new Money(1) }, "Money.Cents");
        AssertWriteRefused<IEnumerable<string>>(new Tags(), "Tags._items");
        AssertWriteRefused(
            new Box<Virtual>(new Overriding()),
            "the class Overriding: it is written as Virtual. Declare the value as Overriding, or mark Virtual "
                + """[JsonDerivedType(typeof(Overriding), "Overriding")]""");
    }

    [Fact]
    public void Members_with_one_name_are_refused() => Assert.EndsWith(
        "Change that member, or mark it [JsonIgnore]",
        Assert.Throws<JsonException>(DefaultJson.Of<Colliding>).Message,
        StringComparison.Ordinal);

    [Fact]
    public void Plain_types_need_no_edit()
    {
        AssertKept(new Box<Version>(new(1, 2)));
        AssertKept(new Box<Uri>(new("urn:a")));
        AssertKept((DateOnly.MaxValue, TimeOnly.MaxValue, DateTimeOffset.MaxValue, Int128.One, Half.One, 6, 7, 8, 9));
        AssertKept(Tuple.Create(1, KeyValuePair.Create("a", 2)));
        AssertKept(new System.Drawing.Rectangle(1, 2, 3, 4));
        AssertKept(new Box<(int, string)?>((1, "a")));
        AssertKept(new Chain(1, new(2, null)));
        AssertKept(new Converted(BigInteger.Pow(10, 30)));
        AssertKept(new Trimmed { Name = " a " });
        Assert.Equal(3, Copy(new Primary(3)).Count);
        Assert.Equal(3, Copy(new Overriding { Count = 3 }).Count);
        Assert.Equal(3, Copy(new Notifying { Count = 3 }).Count);
        Assert.Equal(3, Copy(new Box<JsonElement>(JsonElement.Parse("3"))).Value.GetInt32());
        Assert.Equal("""{"items":[1]}"""u8, Encode(new { Items = Array.AsReadOnly([1]) }));
    }

    [Fact]
    public void Get_only_collections_are_read_without_changing_a_shared_default()
    {
        var read = DefaultJson.Of<Lists>().Decode(
            "/a", """{"roles":["Admin"],"observed":[1,2],"missing":[3],"copied":[4],"other":5}"""u8)!;

        Assert.Equal(["guest"], Lists.DefaultRoles);
        Assert.Equal(["Admin"], read.Roles);
        Assert.Same(StringComparer.OrdinalIgnoreCase, read.Roles.Comparer);
        Assert.Equal(2, read.Additions);
        Assert.Equal("""{"roles":["Admin"],"observed":[1,2],"missing":[3],"copied":[4],"other":5}"""u8, Encode(read));
    }

    private static byte[] Encode<T>(T value) => DefaultJson.Of<T>().Encode(value);

    private static T Copy<T>(T value) => DefaultJson.Of<T>().Decode("/a", Encode(value))!;

    private static void AssertKept<T>(T value) => Assert.Equal(value, Copy(value));

    private static void AssertRefused<T>(string part, params string[] edits)
    {
        var message = Assert.Throws<JsonException>(DefaultJson.Of<T>).Message;
        Assert.StartsWith($"JSON would lose {part}", message, StringComparison.Ordinal);
        Assert.All(edits, edit => Assert.Contains(edit, message, StringComparison.Ordinal));
    }

    private static void AssertWriteRefused<T>(T value, string part) => Assert.StartsWith(
        $"JSON would lose {part}", Assert.Throws<JsonException>(() => Encode(value)).Message, StringComparison.Ordinal);

    public sealed record Box<T>(T Value);

    public sealed record Chain(int Number, Chain? Next);

    public class Order
    {
        private readonly List<string> _lines = [];

        public IReadOnlyList<string> Lines => _lines;
    }

    public sealed class SpecialOrder : Order;

    [JsonDerivedType(typeof(Ordered), "ordered")]
    public abstract record Event;

    public sealed record Ordered(Order Order) : Event;

    [JsonDerivedType(typeof(Named))]
    public record Unnamed;

    public sealed record Named(string Name) : Unnamed;

    public sealed class Manual
    {
        private int _count;

        public int Count { get => _count; set => _count = value; }

        public void Add() => Interlocked.Increment(ref _count);
    }

    public sealed class Created
    {
        public Guid Id { get; } = Guid.NewGuid();

        public DateTime At { get; } = DateTime.UtcNow;
    }

    internal sealed class Frozen
    {
        public readonly int Count = 1;
    }

    // JSON prefers the parameterless constructor of a struct.
    public readonly struct Money(int cents)
    {
        public int Cents { get; } = cents;
    }

    public sealed class Captured(int half)
    {
        public int Whole => half * 2;
    }

    public sealed class Primary(int count)
    {
        public int Count => count;
    }

    public sealed class Lazily
    {
        public string Id => field ??= Guid.NewGuid().ToString();
    }

    public sealed record Trimmed
    {
        public string Name { get; init => field = value.Trim(); } = "";
    }

    public sealed class Internal
    {
        internal int Count { get; set; }
    }

    [JsonObjectCreationHandling(JsonObjectCreationHandling.Populate)]
    public sealed class Populated
    {
        public int Count { get; } = 1;
    }

    public class Virtual
    {
        public virtual int Count { get; set; }
    }

    public sealed class Overriding : Virtual
    {
        public override int Count { get; set; }
    }

    public sealed class Hiding : Virtual
    {
        public new int Count { get; set; }
    }

    public sealed class Notifying
    {
        private readonly Lock _gate = new();

        public event EventHandler? Changed;

        public int Count { get; set; }

        public void Notify()
        {
            lock (_gate)
            {
                Changed?.Invoke(this, EventArgs.Empty);
            }
        }
    }

    internal sealed class Colliding
    {
        [JsonPropertyName("count")]
        public int Number = 1;

        public int Count { get; set; }
    }

    public sealed class Tags : IEnumerable<string>
    {
        private readonly List<string> _items = [];

        public IEnumerator<string> GetEnumerator() => _items.GetEnumerator();

        IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
    }

    public sealed class Lists
    {
        public Lists() => Observed.CollectionChanged += (_, e) => Additions += e.NewItems?.Count ?? 0;

        public static HashSet<string> DefaultRoles { get; } = new(StringComparer.OrdinalIgnoreCase) { "guest" };

        public HashSet<string> Roles { get; } = DefaultRoles;

        public ObservableCollection<int> Observed { get; } = [];

        public List<int>? Missing { get; }

        public List<int> Copied { get => [.. field]; } = [];

        [JsonExtensionData]
        public Dictionary<string, JsonElement> Rest { get; } = [];

        [JsonIgnore]
        public int Additions { get; private set; }
    }

    public sealed record Converted([property: JsonConverter(typeof(NumberAsText))] BigInteger Number);

    public sealed class NumberAsText : JsonConverter<BigInteger>
    {
        public override BigInteger Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            BigInteger.Parse(reader.GetString()!, CultureInfo.InvariantCulture);

        public override void Write(Utf8JsonWriter writer, BigInteger value, JsonSerializerOptions options) =>
            writer.WriteStringValue(value.ToString(CultureInfo.InvariantCulture));
    }
}
