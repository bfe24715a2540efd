using System.Text;
using System.Text.Json.Nodes;
using GrainKeeper.Common.AtomicCommit.Programs;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.LastRecords;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>
/// Tests what a transaction with a last database stores in the tree and in that database. Later versions must read
/// these texts, so never change one to make a test pass.
/// </summary>
public sealed class LastFormatTests
{
    private const string Key = "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee";
    private const string By = $$"""
        "decidedBy":{"address":"db/shop","name":"{{Name}}"}
        """;

    private const string Delegated = $$"""
        {"program":"stock","host":"h","caller":"{{Key}}","decision":"last",
         "databases":[{"name":"db/items","id":"items","xids":["7"]}],{{By}}}
        """;

    [Fact]
    public void Delegated_record_has_a_fixed_form()
    {
        var record = Decode(Delegated)!;

        Assert.Equal((State.Deciding, Shop, Key), (StateOf(record), record.DecidedBy, record.MarkerOf("branch")));
        var written = JsonNode.Parse(record.Encode());
        Assert.True(JsonNode.DeepEquals(JsonNode.Parse(Delegated), written), $"{written}");
    }

    [Fact]
    public void Delegation_makes_each_reader_wait_also_after_a_loss()
    {
        var record = Seen("t").Record;

        Assert.Equal(State.Deciding, EnlistedTransactionRecord.StateOf(record, false, mayLackDecision: true));
        Assert.Equal(
            [State.Open, State.Unknown, State.Deciding], Enum.GetValues<State>().Where(state => state.IsPending));
        Assert.Equal("t", record.MarkerOf("t"));
    }

    [Fact]
    public void New_decision_keeps_the_members_of_later_versions()
    {
        var voted = """{"later":{"a":[1]},"decision":"commit","databases":[{"id":"items","later":2}]}"""u8;

        var delegated = EnlistedTransactionRecord.WithDecision(voted, "last", Shop);
        var aborted = EnlistedTransactionRecord.WithDecision(delegated, "abort");

        const string Expected =
            $$"""{"later":{"a":[1]},"decision":"last","databases":[{"id":"items","later":2}],{{By}}}""";
        Assert.Equal(Expected, Encoding.UTF8.GetString(delegated));
        Assert.Equal(Expected.Replace("last", "abort", StringComparison.Ordinal), Encoding.UTF8.GetString(aborted));
    }

    [Theory]
    [InlineData("null")]
    [InlineData("7")]
    [InlineData("{}")]
    [InlineData("""{"address":"db/shop"}""")]
    [InlineData("""{"address":"db/shop","name":"no UUID"}""")]
    [InlineData($$"""{"address":null,"name":"{{Name}}"}""")]
    public void Delegation_without_the_address_and_the_name_of_its_database_is_unreadable(string database)
    {
        var text = $$"""{"program":"p","host":"h","databases":[],"decision":"last","decidedBy":{{database}}}""";

        Assert.Equal(State.Unknown, StateOf(Decode(text)));
    }

    [Fact]
    public void Tables_have_a_fixed_form() => Assert.Equal(
        [
            "CREATE TABLE grainkeeper_decisions (id VARCHAR(36) NOT NULL PRIMARY KEY, outcome VARCHAR(6) NOT NULL, "
                + "epoch INT NOT NULL DEFAULT 0)",
            "CREATE TABLE grainkeeper_database (id INT NOT NULL PRIMARY KEY, name VARCHAR(36) NOT NULL)",
            $"INSERT INTO grainkeeper_database (id, name) VALUES (1, '{Name}')",
        ],
        DecisionTables.Default.Create(Guid.Parse(Name)));

    [Fact]
    public void Marker_is_inserted_and_read_only_in_the_database_with_the_name()
    {
        var sql = new DecisionTables("s.");

        const string From = $"FROM s.grainkeeper_database WHERE id = 1 AND name = '{Name}'";
        Assert.Equal(
            $"INSERT INTO s.grainkeeper_decisions (id, epoch, outcome) SELECT '{Key}', 7, (SELECT 'commit' {From})",
            sql.Insert(new(Key, 7), commits: true, Shop.Name));
        Assert.Equal(
            $"SELECT outcome FROM s.grainkeeper_decisions WHERE id = '{Key}' AND EXISTS (SELECT 1 {From})",
            sql.Read(Key, Shop.Name));
        Assert.Equal("SELECT name FROM s.grainkeeper_database WHERE id = 1", sql.ReadName);
        Assert.Equal("SELECT id, epoch FROM s.grainkeeper_decisions", sql.List);
        Assert.Equal($"DELETE FROM s.grainkeeper_decisions WHERE id IN ('{Key}', '{Name}')", sql.Delete([Key, Name]));
    }

    [Fact]
    public void Operator_may_probe_without_the_name() => Assert.Equal(
        [
            $"INSERT INTO grainkeeper_decisions (id, epoch, outcome) SELECT '{Key}', 0, "
                + "(SELECT 'abort' FROM grainkeeper_database WHERE id = 1)",
            $"SELECT outcome FROM grainkeeper_decisions WHERE id = '{Key}' "
                + "AND EXISTS (SELECT 1 FROM grainkeeper_database WHERE id = 1)",
        ],
        DecisionTables.Default.Probe(Key, null));

    [Fact]
    public void Key_that_is_no_UUID_enters_no_statement()
    {
        const string Text = "it's no UUID";

        Assert.Throws<FormatException>(() => DecisionTables.Default.Insert(new(Text, 1), commits: false, Shop.Name));
        Assert.Throws<FormatException>(() => DecisionTables.Default.Read(Text, Shop.Name));
        Assert.Throws<FormatException>(() => DecisionTables.Default.Delete([Key, Text]));
    }

    private static EnlistedTransactionRecord? Decode(string text) =>
        EnlistedTransactionRecord.Decode(Encoding.UTF8.GetBytes(text));

    private static State StateOf(EnlistedTransactionRecord? record) =>
        EnlistedTransactionRecord.StateOf(record, hasOwner: false, mayLackDecision: false);
}
