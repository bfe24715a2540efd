using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using GrainKeeper.Common.Values;

namespace GrainKeeper.Client.Tests.Values;

public sealed class ValueComparisonTests
{
    [Fact]
    public void Values_with_the_same_content_are_equal()
    {
        static object?[] Create() =>
        [
            null, double.NaN, DayOfWeek.Monday, new Uri("urn:a"), new StringBuilder("a"), new object(), new int[2, 2],
            (1, new Box(2)), Tuple.Create(new Box(1)), new ReadOnlyMemory<byte>([1]), default(ImmutableArray<int>),
            JsonElement.Parse("[1]"), JsonNode.Parse("{\"a\":1}"), new Dictionary<Box, Box> { [new(1)] = new(2) },
            new Cached(),
        ];

        Assert.Null(ValueComparison.FindLoss(Create(), Create()));
        Assert.Null(ValueComparison.FindLoss(IPAddress.Loopback, IPAddress.Parse("127.0.0.1")));
        Assert.Null(ValueComparison.FindLoss((IReadOnlyList<int>)[1, 2], new List<int> { 1, 2 }));
    }

    [Fact]
    public void Loss_names_the_part_but_not_its_value()
    {
        const string Other = " is read back with another value";
        (object, object?, string)[] cases =
        [
            (new Box("secret"), new Box("other"), "Box.content" + Other),
            (new Box(new Crate(1)), new Box(new Box(1)), "Box.content is Crate, but is read back as Box"),
            (new[] { new Crate(1) }, new[] { new Crate(0) }, "Crate[][0].content" + Other),
            (new Box(1), new Box(1L), "Box.content is Int32, but is read back as Int64"),
            (new Box(1), null, "Box is Box, but is read back as null"),
            ((1, 2), (1, 0), "ValueTuple.Item2" + Other),
            (new List<int> { 1, 2 }, new List<int> { 2, 1 }, "List[0]" + Other),
            (new List<int> { 1 }, new List<int> { 1, 1 }, "List[1] is read back, but was not written"),
            (new HashSet<int> { 1, 2 }, new HashSet<int> { 2 }, "HashSet[0] is not read back"),
            (new Dictionary<int, int> { [1] = 1 }, new Dictionary<int, int> { [1] = 2 }, "Dictionary[0]" + Other),
            (new Memory<byte>([1]), new Memory<byte>([2]), "Memory.Span" + Other),
        ];

        Assert.All(cases, c => Assert.Equal(c.Item3, ValueComparison.FindLoss(c.Item1, c.Item2)));
    }

    [Fact]
    public void Sets_and_dictionaries_are_equal_in_any_order()
    {
        static object[] Create(IEnumerable<int> keys) =>
        [
            keys.ToDictionary(key => $"k{key}", key => new Box(key)),
            keys.Select(key => new Box(key)).ToImmutableHashSet(),
            new ConcurrentBag<int>(keys),
        ];

        var keys = Enumerable.Range(0, 10_000);
        Assert.Null(ValueComparison.FindLoss(Create(keys), Create(keys.Reverse())));
    }

    [Fact]
    public void Cycles_shared_parts_and_long_chains_are_visited_once()
    {
        static object Create(int last)
        {
            var end = new object[] { 0, last };
            return end[0] = Enumerable.Range(0, 50_000).Aggregate(end, (next, _) => [next, next]);
        }

        Assert.Null(ValueComparison.FindLoss(Create(1), Create(1)));
        Assert.Equal(
            "Object[]..[0][0][0][0][0][0][0][0][0][0][0][1] is read back with another value",
            ValueComparison.FindLoss(Create(1), Create(2)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Value_with_too_many_parts_is_refused() => Assert.Equal(
        "Object[] has more than 10000000 members and items",
        ValueComparison.FindLoss(new object[ValueComparison.MaxParts + 1], new object[ValueComparison.MaxParts + 1]));

    private class Box(object content)
    {
        public object Open() => content;
    }

    private sealed class Crate(object content) : Box(content);

    private sealed class Cached
    {
        [field: NonSerialized]
        public Guid Id { get; } = Guid.NewGuid();

        public Lazy<Guid> Later { get; } = new(Guid.NewGuid());
    }
}
