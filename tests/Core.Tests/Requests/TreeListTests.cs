using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The children of <c>/zookeeper/trees</c>, which list the trees of an ensemble.</summary>
public sealed class TreeListTests
{
    private const string Trees = "/zookeeper/trees/";
    private readonly TestLeader _leader = new() { Who = Credentials.Server };

    [Fact]
    public void Tree_needs_a_valid_name_a_persistent_node_and_capacity()
    {
        string[] invalid = ["root", "Shop", "-a", "a b", "a:", "a{", new('a', 64)];
        _leader.Expect(BadArguments, [.. invalid.Select(name => Create(Trees + name))]);
        _leader.Expect(BadArguments, Create(Trees + "a", CreateMode.Ephemeral));
        _leader.Expect(Ok, Create(Trees + "a"), Create(Trees + "0-z_9."), Create(Trees + new string('a', 63)));

        _leader.CanAddTree = false;
        _leader.Expect(QuotaExceeded, Create(Trees + "b"));
        _leader.Expect(Ok, Create(Trees + "a/Child"), Create("/zookeeper/trees-B"));
    }

    [Fact]
    public void Tree_with_unfinished_transactions_is_deleted_only_by_force()
    {
        _leader.Given(Create(Trees + "busy"), Create(Trees + "idle"), Create("/zookeeper/quota/busy"));

        _leader.Expect(NotEmpty, Delete(Trees + "busy"), RemoveAll(Trees + "busy"));
        _leader.Expect(Ok, Delete(Trees + "idle"), Delete("/zookeeper/quota/busy"));
        _leader.Expect(Ok, Multi(SetData(Trees + "busy", "force"), Delete(Trees + "busy")));
    }

    [Fact]
    public void Rules_apply_only_in_the_root_tree()
    {
        var other = new TestLeader(TestLeader.Defaults with { ListsTrees = false }) { CanAddTree = false };
        other.Who = Credentials.Server;

        other.Expect(Ok, Create(Trees + "Shop"), Create(Trees + "busy"), Delete(Trees + "busy"));
    }

    [Theory]
    [InlineData("/zookeeper/config", true)]
    [InlineData("/zookeeper/trees", true)]
    [InlineData("/zookeeper/trees/a", true)]
    [InlineData("/zookeeper/trees/", false)]
    [InlineData("/zookeeper/trees/a/b", false)]
    [InlineData("/zookeeper/quota/a", false)]
    public void Witness_keeps_only_the_lists_of_servers_and_trees(string path, bool isKept) =>
        Assert.Equal(isKept, SystemPaths.IsKeptByWitness(TreeText.Utf8(path)));

    [Theory]
    [InlineData("/zookeeper", 2)]
    [InlineData("/beekeeper", 3)]
    public void List_of_trees_is_not_counted_as_a_child(string path, int children) =>
        Assert.Equal(children, SystemPaths.WithoutHidden(new() { NumChildren = 3 }, TreeText.Utf8(path)).NumChildren);
}
