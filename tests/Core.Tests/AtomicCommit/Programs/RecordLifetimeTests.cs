using GrainKeeper.Common.AtomicCommit.Programs;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

public sealed class RecordLifetimeTests
{
    private const long Minute = 60_000;
    private const long Day = 24 * 60 * Minute;
    private static readonly EnlistedDatabase Own = new("db/orders", "orders") { Xids = ["7"] };
    private static readonly EnlistedDatabase Other = new("db/stock", "stock");

    [Theory]
    [InlineData(State.Committed, false, null, true)]
    [InlineData(State.Committed, true, null, true)]
    [InlineData(State.Aborted, false, null, true)]
    [InlineData(State.Aborted, true, null, true)]
    [InlineData(State.Aborted, true, true, true)]
    [InlineData(State.InDoubt, false, null, false)]
    [InlineData(State.InDoubt, false, true, false)]
    [InlineData(State.InDoubt, false, false, true)]
    internal void Record_stays_for_its_program_for_late_prepares_and_for_other_databases(
        State state, bool isInquiring, bool? hasOtherFinished, bool stays)
    {
        EnlistedDatabase[] others = hasOtherFinished is { } finished ? [Other with { IsFinished = finished }] : [];
        var record = new EnlistedTransactionRecord { Databases = [Own, .. others] };

        var next = RecordLifetime.AfterFinishing(record, state, Own, isInquiring);

        var expected = record with { Databases = [Own with { IsFinished = true }, .. others] };
        Assert.Equal(stays ? expected.Encode() : null, next?.Encode());
    }

    [Theory]
    [InlineData(State.InDoubt, "shop", false, true)]
    [InlineData(State.InDoubt, "shop", true, false)]
    [InlineData(State.InDoubt, "", false, false)]
    [InlineData(State.Committed, "shop", false, false)]
    [InlineData(State.Aborted, "shop", false, false)]
    internal void Only_a_doubt_that_its_program_cannot_see_in_the_lineage_awaits_an_operator(
        State state, string program, bool isLost, bool awaits) =>
        Assert.Equal(awaits, RecordLifetime.AwaitsOperator(new() { Program = program }, state, isLost));

    [Fact]
    public void Record_of_an_abort_ends_if_its_grains_have_prepared_no_state()
    {
        var grains = Own with { Xids = [] };

        Assert.Null(RecordLifetime.AfterFinishing(new() { Databases = [grains] }, State.Aborted, grains, true));
    }

    [Fact]
    public void Record_in_doubt_stays_for_unlisted_databases()
    {
        var record = new EnlistedTransactionRecord { HasUnlistedDatabases = true, Databases = [Own] };

        var next = RecordLifetime.AfterFinishing(record, State.InDoubt, Own, isInquiring: false);

        Assert.Equal(record.WithFinished([Own.Id]).Encode(), next?.Encode());
    }

    [Theory]
    [InlineData(true, "abort", false, true)]
    [InlineData(false, "abort", false, false)]
    [InlineData(true, null, false, false)]
    [InlineData(true, "abort", true, false)]
    public void Decision_of_an_operator_stays_for_grains_that_it_does_not_name(
        bool isInquiring, string? decision, bool hasXids, bool isUnlisted)
    {
        var own = hasXids ? Own : Own with { Xids = [] };
        var record = new EnlistedTransactionRecord { Decision = decision, Databases = [own, Other] };

        var next = RecordLifetime.AfterFinishing(record, State.Aborted, own, isInquiring);

        Assert.Equal(isUnlisted, next!.HasUnlistedDatabases);
    }

    [Theory]
    [InlineData(false, 10 * Minute, 60 * Minute, 99 * Day, false)]
    [InlineData(false, (10 * Minute) + 1, 0, 0, true)]
    [InlineData(false, 0, (60 * Minute) + 1, 0, true)]
    [InlineData(true, Day, Day, 30 * Day, false)]
    [InlineData(true, Day, 0, (30 * Day) + 1, true)]
    [InlineData(true, 0, 0, 99 * Day, false)]
    public void Finished_record_ends_after_ten_minutes_or_an_hour_and_with_unlisted_databases_after_30_days(
        bool isUnlisted, long byWorker, long byOneLeader, long byAnyLeaders, bool hasEnded)
    {
        var record = new EnlistedTransactionRecord { HasUnlistedDatabases = isUnlisted, Databases = [Own] };
        var age = new RecordAge(
            TimeSpan.FromMilliseconds(byWorker),
            TimeSpan.FromMilliseconds(byOneLeader),
            TimeSpan.FromMilliseconds(byAnyLeaders));

        Assert.Equal(hasEnded, RecordLifetime.HasEnded(record, State.Committed, age));
        Assert.Equal(hasEnded, RecordLifetime.HasEnded(record, State.Aborted, age));
    }

    [Theory]
    [InlineData(State.Aborted, true)]
    [InlineData(State.Committed, false)]
    internal void Only_the_record_of_an_abort_without_databases_ends_at_once(State state, bool hasEnded) =>
        Assert.Equal(hasEnded, RecordLifetime.HasEnded(new(), state, default));
}
