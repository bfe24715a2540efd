using System.Text;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Migration.MigrationStage;

namespace GrainKeeper.Core.Tests.Migration;

public sealed class MigrationRecordTests
{
    private static readonly MigrationRecord Record = new()
    {
        Number = 5, State = Following, Copy = 20, Before = 10, User = "zk", Password = "secret",
        SourceIds = new() { [1] = 200 },
    };

    [Theory]
    [InlineData(None, 10, false, false, null, null, null, null, null)]
    [InlineData(Following, 20, true, true, Joined, null, null, None, Completed)]
    [InlineData(Joined, 20, true, true, null, Following, Following, null, Completed)]
    [InlineData(Completed, 20, false, true, null, null, null, null, null)]
    internal void State_determines_the_permitted_decisions(
        MigrationStage state, long root, bool isActive, bool needsProxy, MigrationStage? join, MigrationStage? observe,
        MigrationStage? follow, MigrationStage? cancel, MigrationStage? complete)
    {
        var record = Record with { State = state };
        MigrationRecord?[] next =
            [record.Join(), record.Observe(), record.FollowAgain(false, null), record.Cancel(), record.Complete()];

        Assert.Equal((root, isActive, needsProxy), (record.Root.Value, record.IsActive, record.NeedsProxy));
        Assert.Equal([join, observe, follow, cancel, complete], next.Select(r => r?.State));
        Assert.All(next.OfType<MigrationRecord>(), r => Assert.Equal(6, r.Number));
        Assert.Equal(state == Completed ? false : null, record.End()?.NeedsProxy);
    }

    [Fact]
    public void Copy_is_disposable_only_while_ZooKeeper_cannot_rely_on_it()
    {
        var joined = Record.Join()!;
        var left = joined.Observe()!.FollowAgain(hasLeft: true, null)!;
        var renamed = left.FollowAgain(hasLeft: false, (true, "other", "key"))!;

        Assert.All([Record, left, renamed], r => Assert.True(r.IsDisposable));
        Assert.All(
            [joined, joined.Observe(), joined.FollowAgain(true, null), left.Join()!.Observe(), Record.Complete()],
            r => Assert.False(r!.IsDisposable));
        Assert.Equal((true, "other", "key"), (renamed.UsesTls, renamed.User, renamed.Password));
        Assert.Equal((false, "zk", "secret"), (left.UsesTls, left.User, left.Password));
    }

    [Theory]
    [InlineData(6, Following, 20, 5, Joined, 20)]
    [InlineData(5, Joined, 20, 5, None, 20)]
    [InlineData(5, Following, 21, 5, Following, 20)]
    [InlineData(4, Completed, 20, 5, None, 20)]
    [InlineData(6, Completed, 20, 5, Completed, 20)]
    [InlineData(6, Following, 21, 5, Completed, 20)]
    internal void All_servers_choose_the_same_of_two_records(
        long number, MigrationStage state, long copy, long oldNumber, MigrationStage oldState, long oldCopy)
    {
        var winner = Record with { Number = number, State = state, Copy = copy };
        var loser = Record with { Number = oldNumber, State = oldState, Copy = oldCopy };

        Assert.Equal((true, false, false), (winner.Replaces(loser), loser.Replaces(winner), winner.Replaces(winner)));
        Assert.Equal(number, winner.AdoptAt(loser, new ServerId(1), isOwn: false)?.Number);
        Assert.Null(loser.AdoptAt(winner, new ServerId(1), isOwn: true));
    }

    [Fact]
    public void Server_stores_only_its_own_end_and_no_credentials_after_the_migration()
    {
        var (first, added) = (new ServerId(1), new ServerId(2));
        var completed = Record.Complete()!;
        var (ended, stored) = (completed.End()!, completed with { User = "", Password = "" });

        Assert.Equal(Record, Record.AdoptAt(null, first, isOwn: true));
        Assert.Null(Record.AdoptAt(null, added, isOwn: false));
        Assert.Equal(stored, ended.AdoptAt(Record, added, isOwn: false));
        Assert.Null(ended.AdoptAt(completed, first, isOwn: false));
        Assert.Null(completed.AdoptAt(completed, first, isOwn: true));
        Assert.Null(ended.AdoptAt(completed with { Number = 7 }, first, isOwn: true));
        Assert.Equal(stored with { HasEnded = true }, ended.AdoptAt(completed, first, isOwn: true));
        MigrationRecord?[] present = [ended, completed, ended with { Copy = 9 }, ended with { State = None }, null];
        Assert.Equal([true, false, false, false, false], present.Select(p => completed.StoredAfter(p).HasEnded));
        Assert.False(Record.Cancel()!.StoredAfter(ended).HasEnded);
    }

    [Theory]
    [InlineData("\"source\": []", "\"source\": null")]
    [InlineData("\"sourceIds\": {}", "\"sourceIds\": null")]
    [InlineData("\"electionAddresses\": []", "\"electionAddresses\": null")]
    [InlineData("\"quorumAddresses\": []", "\"quorumAddresses\": null")]
    [InlineData("\"state\": 0", "\"state\": 6")]
    [InlineData("}", "")]
    public void Damaged_record_is_refused(string part, string damaged)
    {
        var text = Encoding.UTF8.GetString(new MigrationRecord().Encode());
        var bytes = Encoding.UTF8.GetBytes(text.Replace(part, damaged, StringComparison.Ordinal));

        Assert.Throws<FormatException>(() => MigrationRecord.Decode(bytes));
    }

    [Fact]
    public void Record_is_decoded_up_to_its_limit()
    {
        var bytes = Encoding.UTF8.GetBytes(Encoding.UTF8.GetString(Record.Encode()).PadRight(MigrationRecord.MaxBytes));

        Assert.Equivalent(Record, MigrationRecord.Decode(bytes), strict: true);
        Assert.Throws<FormatException>(() => MigrationRecord.Decode([.. bytes, (byte)' ']));
        Assert.Throws<FormatException>(() => MigrationRecord.Decode("null"u8));
    }
}
