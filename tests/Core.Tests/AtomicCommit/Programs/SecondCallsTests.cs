using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>A service uses a database only if it cannot miss the rows of another call.</summary>
public sealed class SecondCallsTests
{
    // The caller has an open branch "own" for the database "open", and a separate one for "used".
    private static readonly CallRequest Request =
        new(7, 3, [], new Dictionary<string, string> { ["open"] = "own", ["elsewhere"] = "other" })
        {
            Separate = ["used"],
        };

    [Theory]
    [InlineData(false, "new", false, true)]
    [InlineData(false, "new", true, false)]
    [InlineData(false, "used", false, false)]
    [InlineData(false, "open", false, false)]
    [InlineData(true, "new", true, true)]
    [InlineData(true, "used", false, true)]
    [InlineData(true, "open", false, false)]
    public void Branch_reports_the_databases_that_it_may_use(bool isIndependent, string key, bool isCalled, bool may)
    {
        var uses = new SecondCalls(isIndependent);
        uses.Begin(Request, null);

        Assert.Equal(may ? null : CallRefusal.Separate, uses.Use(key, isCalled));
        Assert.Equal(may ? [key] : [], uses.Separate);
    }

    [Theory]
    [InlineData("new", false, null)]
    [InlineData("open", false, null)]
    [InlineData("new", true, nameof(CallRefusal.Separate))]
    [InlineData("used", false, nameof(CallRefusal.Separate))]
    [InlineData("elsewhere", false, nameof(CallRefusal.Misdirected))]
    [InlineData("of a sibling", false, nameof(CallRefusal.OtherConnection))]
    [InlineData("of another connection", false, nameof(CallRefusal.OtherConnection))]
    public void Open_branch_uses_a_database_only_where_the_earlier_calls_are(string key, bool isCalled, string? refusal)
    {
        var (uses, sibling, connection) = (new SecondCalls(false), new SecondCalls(false), new object());
        SecondCalls[] all = [uses, sibling];
        uses.Begin(Request, null);
        Assert.Null(sibling.Claim("of a sibling", new(), all) ?? uses.Claim("of another connection", new(), all));
        Assert.Null(uses.Claim("open", connection, all));

        Assert.Equal(refusal, uses.Continue(key, isCalled, connection, new("own", "first"), all)?.ToString());
        Assert.Empty(uses.Separate);
    }

    [Theory]
    [InlineData("caller", false, new[] { 0, 1, 2 }, new[] { "a", "b" })]
    [InlineData("caller", false, new[] { 0, 2 }, new[] { "b" })]
    [InlineData("caller", false, new[] { 1 }, null)]
    [InlineData("caller", true, new[] { 0, 1, 2 }, null)]
    [InlineData(null, false, new[] { 0, 1, 2 }, null)]
    public void Database_is_read_if_all_connections_of_a_separate_branch_have_only_read_it(
        string? caller, bool continues, int[] readers, string[]? read)
    {
        CommitParticipant[] participants = [new("a", false), new("a", false), new("b", false)];

        Assert.Equal(
            read, SecondCalls.FindRead(new() { Caller = caller, Continues = continues }, participants, readers));
    }

    [Fact]
    public void Response_omits_the_databases_that_the_branch_has_only_read()
    {
        var uses = new SecondCalls(false);
        Assert.Null(uses.Use("read", false) ?? uses.Use("changed", false));

        uses.ForgetRead(["read"]);

        Assert.Equal(["changed"], uses.Separate);
    }

    [Fact]
    public void Its_calls_must_avoid_its_databases_and_those_of_its_callers_and_of_the_branches_beside_it()
    {
        var (around, uses) = (new SecondCalls(false), new SecondCalls(false));
        uses.Begin(Request, around);
        var unseen = uses.Unseen;

        Assert.Null(around.Use("around", false) ?? uses.Use("own", false));
        uses.NoteBeside(["beside"]);

        Assert.Equal(["around", "beside", "elsewhere", "open", "own", "used"], uses.Unseen.Order());
        Assert.Contains("own", unseen);
    }
}
