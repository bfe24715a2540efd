using System.Text;
using GrainKeeper.Common.AtomicCommit.Programs;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

public sealed class EnlistedTransactionRecordTests
{
    private const string Digits = "0123456789abcdef0123456789abcdef";
    private const string Barrier = $"_tx_{Digits}-lock-0000000007";
    private static readonly EnlistedDatabase Orders = new("db/orders", "orders");
    private static readonly EnlistedDatabase Stock = new("db/stock", "stock");

    [Theory]
    [InlineData(null, State.Aborted, State.InDoubt)]
    [InlineData("abort", State.Aborted, State.Aborted)]
    [InlineData("commit", State.Committed, State.Committed)]
    [InlineData("unknown", State.InDoubt, State.InDoubt)]
    [InlineData("of a later version", State.Unknown, State.Unknown)]
    internal void Decision_counts_only_without_the_owner(string? decision, State state, State afterLoss)
    {
        var record = new EnlistedTransactionRecord { Decision = decision, Databases = [Orders] };

        Assert.Equal([state, afterLoss, State.Open, State.Open], StatesOf(record));
    }

    [Fact]
    public void Unreadable_record_has_no_state() => Assert.Equal(Enumerable.Repeat(State.Unknown, 4), StatesOf(null));

    [Fact]
    public void Loss_leaves_no_doubt_only_about_a_transaction_that_is_rolled_back_everywhere()
    {
        var all = new EnlistedTransactionRecord { Databases = [Orders, Stock] }.WithFinished(["orders", "stock"]);
        EnlistedTransactionRecord[] others =
        [
            all with { Databases = [] },
            all with { Databases = [all.Databases[0], Stock] },
            all with { HasUnlistedDatabases = true },
        ];

        Assert.Equal(State.Aborted, EnlistedTransactionRecord.StateOf(all, hasOwner: false, mayLackDecision: true));
        Assert.All(others, r => Assert.Equal(State.InDoubt, EnlistedTransactionRecord.StateOf(r, false, true)));
        Assert.False((all with { Decision = "commit" }).IsRolledBack);
    }

    [Theory]
    [InlineData("commit", "orders", true)]
    [InlineData("commit", "stock", false)]
    [InlineData("commit", "other", false)]
    [InlineData(null, "orders", false)]
    public void Database_has_carried_out_a_decision_if_it_is_finished(string? decision, string id, bool expected)
    {
        var record = new EnlistedTransactionRecord { Decision = decision, Databases = [Orders, Stock] };

        Assert.Equal(expected, record.WithFinished(["orders"]).HasCarriedOut(id));
    }

    [Fact]
    public void Finished_decision_in_the_record_of_a_worker_counts_as_carried_out_in_all_databases()
    {
        var record = new EnlistedTransactionRecord { Decision = "abort", Databases = [Orders] }
            .WithFinished(["orders"]);
        EnlistedTransactionRecord[] others =
        [
            record with { Decision = "unknown" },
            record with { Program = "shop" },
            record with { Transaction = "root:7:1" },
            record with { Databases = [] },
        ];

        Assert.True(record.HasCarriedOut("stock"));
        Assert.All(others, other => Assert.False(other.HasCarriedOut("stock")));
    }

    [Theory]
    [InlineData(null, false, true)]
    [InlineData("commit", true, true)]
    [InlineData("unknown", true, true)]
    [InlineData("unknown", false, false)]
    [InlineData("commit", false, false)]
    public void Doubt_does_not_replace_a_decision_that_the_database_has_yet_to_carry_out(
        string? decision, bool isFinished, bool changes)
    {
        var record = new EnlistedTransactionRecord
        {
            Decision = decision,
            Databases = [Orders with { IsFinished = isFinished }, Stock],
        };

        var expected = record with { Decision = "unknown", Databases = [Stock, Orders] };
        Assert.Equal(changes ? expected.Encode() : null, record.WithDoubtIn(Orders)?.Encode());
    }

    [Fact]
    public void Stored_form_is_read_and_written_unchanged()
    {
        var data = Encoding.UTF8.GetBytes("""
            {"program":"shop","host":"h","process":4,"transaction":"root:7:1","caller":"c","decision":"commit",
            "databases":[{"name":"n","id":"i","xids":["7"],"finished":true}],"barriers":["/b"],"unlisted":true}
            """.ReplaceLineEndings(""));

        Assert.Equal(data, EnlistedTransactionRecord.Decode(data)!.Encode());
    }

    [Theory]
    [InlineData("later")]
    [InlineData("null")]
    [InlineData("""{"program":null,"host":"","databases":[]}""")]
    [InlineData("""{"program":"","host":null,"databases":[]}""")]
    [InlineData("""{"program":"","host":"","databases":null}""")]
    [InlineData("""{"program":"","host":"","databases":[null]}""")]
    [InlineData("""{"program":"","host":"","databases":[{"id":"i","xids":[]}]}""")]
    [InlineData("""{"program":"","host":"","databases":[{"name":"n","xids":[]}]}""")]
    [InlineData("""{"program":"","host":"","databases":[{"name":"n","id":"i","xids":null}]}""")]
    [InlineData("""{"program":"","host":"","databases":[{"name":"n","id":"i","xids":[null]}]}""")]
    public void Other_data_is_no_record(string data) =>
        Assert.Null(EnlistedTransactionRecord.Decode(Encoding.UTF8.GetBytes(data)));

    [Fact]
    public void Progress_needs_only_the_list_of_databases()
    {
        var progress = EnlistedTransactionRecord.DecodeProgress(
            """{"decision":"commit","databases":[{"finished":true},{},null]}"""u8)!;

        Assert.Equal("commit", progress.Decision);
        Assert.Equal([true, false, false], progress.Databases.Select(d => d.IsFinished));
        Assert.Null(EnlistedTransactionRecord.DecodeProgress("""{"databases":null}"""u8));
        Assert.Null(EnlistedTransactionRecord.DecodeProgress("later"u8));
    }

    [Theory]
    [InlineData("/", "/grainkeeper/transactions", true)]
    [InlineData("/app", "/app/grainkeeper/transactions/t/owner", true)]
    [InlineData("/", "/grainkeeper/transactions2", false)]
    [InlineData("/", "/grainkeeper", false)]
    [InlineData("/grainkeeper/transactions", "/grainkeeper/transactions/t", false)]
    [InlineData("/", "/lock/" + Barrier, true)]
    [InlineData("/lock/" + Barrier, "/lock/" + Barrier, false)]
    public void Copy_omits_records_and_barriers_unless_it_begins_there(string root, string path, bool isOmitted) =>
        Assert.Equal(isOmitted, EnlistedTransactionRecord.IsOmitted(root, path));

    [Theory]
    [InlineData("/app/grainkeeper/transactions", true)]
    [InlineData("/app/grainkeeper/transactions/t", false)]
    [InlineData("/grainkeeper/transactions/grainkeeper/transactions", false)]
    public void Each_chroot_has_one_parent_of_records(string path, bool isParent) =>
        Assert.Equal(isParent, EnlistedTransactionRecord.IsParent(path));

    [Theory]
    [InlineData(Barrier, true)]
    [InlineData($"_tx_{Digits}-r0000000007", true)]
    [InlineData($"_tx_{Digits}-0000000007", false)]
    [InlineData($"_c__{Digits}-lock-0000000007", false)]
    [InlineData($"_tx_{Digits}_lock-0000000007", false)]
    [InlineData($"_tx_{Digits}-lock-000000000x", false)]
    [InlineData("_tx_0123456789abcdef0123456789abcdeX-lock-0000000007", false)]
    [InlineData(Barrier + "/child", false)]
    public void Barrier_has_an_id_and_the_name_of_a_holding(string name, bool isBarrier) =>
        Assert.Equal(isBarrier, EnlistedTransactionRecord.IsBarrier("/lock/" + name));

    private static State[] StatesOf(EnlistedTransactionRecord? record) =>
    [
        EnlistedTransactionRecord.StateOf(record, hasOwner: false, mayLackDecision: false),
        EnlistedTransactionRecord.StateOf(record, hasOwner: false, mayLackDecision: true),
        EnlistedTransactionRecord.StateOf(record, hasOwner: true, mayLackDecision: false),
        EnlistedTransactionRecord.StateOf(record, hasOwner: true, mayLackDecision: true),
    ];
}
