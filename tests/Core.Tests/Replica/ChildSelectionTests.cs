using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests which names a getChildren2 with a selection returns.</summary>
public class ChildSelectionTests
{
    private const int Ephemeral = (int)CreateMode.Ephemeral;
    private const string Zeros = "000000000";

    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;
    private readonly TestClient _other;

    public ChildSelectionTests()
    {
        (_client, _other) = (new TestClient(_ensemble[1]).Connect(), new TestClient(_ensemble[1]).Connect());
        _other.Create("/l");
    }

    // The children are in the order of their creation, and the client's own ones begin with +. # stands for nine zeros.
    [Theory]
    [InlineData("lock-#1 lock-#2 lock-#3 lock-#4 +lock-#5 lock-#6", "", "lock-#1 lock-#4 lock-#5, 2 omitted")]
    [InlineData("lock-#1 lock-#2 +lock-#3 lock-#4 +lock-#5", "", "lock-#1 lock-#2 lock-#3 lock-#4 lock-#5, 0 omitted")]
    [InlineData("+lock-#1 lock-#2 lock-#3", "", "lock-#1, 0 omitted")]
    [InlineData("lock-#1 lock-#2 lock-#3 data", "", "lock-#1 lock-#3, 1 omitted")]
    [InlineData("lock-#3 lock-#4 +lock-#5 lock-#1", "", "lock-#4 lock-#5 lock-#1, 1 omitted")]
    [InlineData("k__lock__#1 k__rlock__#2 k__lock__#3 +_c_#4", "", "k__lock__#1 k__lock__#3 _c_#4, 1 omitted")]
    [InlineData("_c_r#1 _c_r#2 +_c_r#3 _c_w#4", "w", "_c_r#3, 2 omitted")]
    [InlineData("_c_r#1 _c_w#2 _c_w#3 _c_w#4 _c_r#5 +_c_r#6", "w", "_c_w#2 _c_w#4 _c_r#6, 3 omitted")]
    [InlineData("_c_w#1 _c_r#1 +_c_r#2 _c_w#2", "w", "_c_w#1 _c_r#1 _c_r#2 _c_w#2, 0 omitted")]
    [InlineData("_tx_#1 _c_#2 _c_#3 _c_#4 _c_#5 _tx_#3", "", "_tx_#1 _c_#2 _c_#5 _tx_#3, 2 omitted")]
    [InlineData("lock-#1 x#2 lock-#3 +lock-#4", "", "lock-#1 x#2 lock-#3 lock-#4")]
    [InlineData("_c_-#1 _c_--000000001 _c_-#2 +_c_-#3", "", "_c_-#1 _c_--000000001 _c_-#2 _c_-#3")]
    [InlineData("+lock-#1", "", "lock-#1")]
    [InlineData("a__READ__#1 k__rlock__#2 +b__READ__#3", "__WRIT__", "b__READ__#3, 2 omitted")]
    [InlineData("a__READ__#1 k__lock__#2 +b__READ__#3", "__WRIT__", "a__READ__#1 k__lock__#2 b__READ__#3")]
    public void Entries_that_cannot_change_the_decision_are_only_counted(string children, string rivals, string reply)
    {
        Create("/l", children);

        Assert.Equal(reply, List(ChildSelection.Entries(0, long.MaxValue, rivals)));
    }

    [Fact]
    public void Other_entries_of_the_session_count_as_foreign()
    {
        Create("/l", "+lock-#1 +lock-#2 +lock-#3");
        var czxid = Create("/l", "+lock-#4");
        Create("/l", "+lock-#5");

        Assert.Equal("lock-#1 lock-#3 lock-#4, 1 omitted", List(ChildSelection.Entries(czxid, czxid, string.Empty)));
    }

    [Fact]
    public void Last_name_ignores_later_children()
    {
        var czxid = Create("/l", "a c b");
        Create("/l", "d");

        Assert.Equal(("c, 0 omitted", ", 0 omitted"), (List(ChildSelection.Last(czxid)), List(ChildSelection.Last(0))));
    }

    [Theory]
    [InlineData("item-#1 item-#2 item-#3 item-#4", "_c_item-#3-#1 _c_item-#1-#2", "item-#2, 0 omitted")]
    [InlineData("item-#2 item-#3", "_c_item-#1-#1 _c_item-#2-#2", "item-#3, 0 omitted")]
    [InlineData("item-#1", "_c_item-#1-#1", ", 0 omitted")]
    [InlineData("item-#1 item-#3 qn-#2", "_c_item-#1-#1", "_c_item-#1-#1")]
    [InlineData("item-#1 item-#3 entry-#2", "_c_item-#1-#1", "_c_item-#1-#1")]
    [InlineData("item-#1 item--000000001", "_c_item-#1-#1", "_c_item-#1-#1")]
    public void First_item_without_a_claim_is_named_unless_the_order_is_unusual(
        string items, string claims, string reply)
    {
        _other.Create("/items");
        Create("/items", items);
        Create("/l", claims);

        Assert.Equal(reply, List(ChildSelection.UnclaimedItem("/items"u8)));
    }

    [Fact]
    public void Selection_reveals_no_names_that_an_ACL_hides()
    {
        _other.Create("/items");
        Create("/items", "item-#1");
        Create("/l", "claim");
        _other.Ask(OpCode.SetAcl, Frames.SetAcl("/items", Frames.Acl(Permissions.Create, "world", "anyone")));

        Assert.Equal("claim", List(ChildSelection.UnclaimedItem("/items"u8)));
        Assert.Equal("claim", List(ChildSelection.UnclaimedItem("/missing"u8)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.GetChildren2, Request("/items", ChildSelection.Last(0))));
    }

    [Fact]
    public void Unknown_selection_returns_all_children()
    {
        Create("/l", "a b");

        Assert.Equal("a b", List(new ChildSelection((ChildSelectionKind)7, 0, 0, default)));
    }

    private static byte[] Request(string path, ChildSelection selection)
    {
        var fields = new System.Buffers.ArrayBufferWriter<byte>();
        selection.Write(new JuteWriter(fields));
        return [.. Frames.PathWatch(path), .. fields.WrittenSpan];
    }

    private long Create(string parent, string children) => children.Split(' ').Max(name =>
    {
        var path = $"{parent}/{name.TrimStart('+').Replace("#", Zeros, StringComparison.Ordinal)}";
        var reply = (name[0] == '+' ? _client : _other).Ask(OpCode.Create, Frames.Create(path, flags: Ephemeral));
        Assert.Equal(ErrorCode.Ok, reply.Error);
        return reply.Zxid;
    });

    private string List(ChildSelection selection)
    {
        var reader = new JuteReader(_client.Ask(OpCode.GetChildren2, Request("/l", selection)).Body);
        var names = new List<string>();
        foreach (var name in GetChildren2Response.Read(ref reader).Children)
        {
            names.Insert(0, Encoding.UTF8.GetString(name));
        }

        var text = string.Join(' ', names).Replace(Zeros, "#", StringComparison.Ordinal);
        return reader.Remaining == 0 ? text : $"{text}, {reader.ReadInt()} omitted";
    }
}
