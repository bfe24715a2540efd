using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

public sealed class PagedReadTests
{
    private readonly TestClient _client = new TestClient(new TestEnsemble(1).Leader).Connect();

    public PagedReadTests()
    {
        Array.ForEach(["/t", "/t/a", "/t/a/x", "/t/a/x/y", "/t/b1", "/t/b2", "/t/c"], path => _client.Create(path));
        _client.Ask(OpCode.Create, Frames.Create("/t/secret", acl: Frames.Acl(Permissions.Create, "world", "anyone")));
        _client.Create("/t/secret/child");
    }

    [Theory]
    [InlineData("/t", "", "", 2, "a b1 ...")]
    [InlineData("/t", "", "b1", 9, "b2 c secret")]
    [InlineData("/t", "b", "", 9, "b1 b2")]
    [InlineData("/t", "b", "b1", 1, "b2")]
    [InlineData("/zookeeper", "", "", 9, "config quota")]
    [InlineData("/t/secret", "", "", 9, "NoAuth")]
    public void Page_of_children_continues_after_a_name(
        string path, string prefix, string after, int limit, string page) =>
        Assert.Equal(page, Read(OpCode.GetChildrenPage, path, prefix, after, limit));

    [Theory]
    [InlineData("", "", 2, "/t/a /t/a/x ...")]
    [InlineData("", "/t/a/x", 9, "/t/a/x/y /t/b1 /t/b2 /t/c /t/secret")]
    [InlineData("a/", "", 9, "/t/a/x /t/a/x/y")]
    [InlineData("missing/", "", 9, "")]
    [InlineData("secret/", "", 9, "NoAuth")]
    [InlineData("", "/other/a", 9, "BadArguments")]
    public void Page_of_a_subtree_continues_after_a_path(string prefix, string after, int limit, string page) =>
        Assert.Equal(page, Read(OpCode.GetSubtreePage, "/t", prefix, after, limit));

    [Fact]
    public void Page_ends_at_its_limit_of_bytes_but_has_at_least_one_name()
    {
        Array.ForEach(['a', 'b'], letter => _client.Create("/t/c/" + new string(letter, 600_000)));

        Assert.Equal(new string('a', 600_000) + " ...", Read(OpCode.GetChildrenPage, "/t/c", "", "", 9));
    }

    private string Read(OpCode type, string path, string prefix, string after, int limit)
    {
        var reply = _client.Ask(type, Frames.Bytes(w => new PageRequest(
            Encoding.UTF8.GetBytes(path), Encoding.UTF8.GetBytes(prefix), Encoding.UTF8.GetBytes(after),
            limit).Write(w)));
        if (reply.Error != ErrorCode.Ok)
        {
            return $"{reply.Error}";
        }

        var reader = new JuteReader(reply.Body[sizeof(long)..]);
        var (hasMore, names) = (reader.ReadBool(), new List<string>());
        foreach (var name in StringVector.Read(ref reader))
        {
            names.Add(Encoding.UTF8.GetString(name));
        }

        return string.Join(' ', names) + (hasMore ? " ..." : "");
    }
}
