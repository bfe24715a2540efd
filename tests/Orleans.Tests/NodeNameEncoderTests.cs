using System.Text;
using GrainKeeper.Common.Tree;
using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the encoding of Orleans' names as node names.</summary>
public sealed class NodeNameEncoderTests
{
    [Fact]
    public void Node_names_for_any_Orleans_names_are_valid_distinct_and_limited_in_length()
    {
        string[] texts = ["", ".", "..", "%", "%2E", "a", "A", "a/b", "a~b", "a b", "\0", "\uD800", "ключ", "🕰", "a#b", new('a', 200), new('a', 201), new('a', 202), new string('a', 201) + "/"];
        string[] names =
        [
            .. texts.Select(NodeNameEncoder.Of),
            .. texts.Where(t => !string.IsNullOrWhiteSpace(t)).Select(t => NodeNameEncoder.Of(GrainId.Create("type", t))),
            .. texts.Select(t => NodeNameEncoder.Of(GrainId.Create("type", "key"), t)),
        ];
        Assert.All(names, n => Assert.True(n.Length <= NodeNameEncoder.Longest && PathValidator.Check(Encoding.UTF8.GetBytes("/" + n)).IsValid, n));
        Assert.Equal(names.Length, names.Distinct().Count());
    }
}
