using System.Text;
using GrainKeeper.Orleans.Nodes;
using GrainKeeper.Orleans.Reminders;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the requirements of Orleans for a reminder table.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class ReminderTableTests : IDisposable
{
    private readonly RecordingLoggerProvider _log = new();
    private readonly ProviderNamespace _nodes;
    private readonly GrainKeeperReminderTable _table;

    public ReminderTableTests(GrainKeeperFixture grainKeeperFixture)
    {
        _nodes = grainKeeperFixture.NewNodes();
        _table = new GrainKeeperReminderTable(_nodes, _log.For<GrainKeeperReminderTable>());
    }

    public void Dispose() => _log.Dispose();

    [Fact]
    public async Task Reminder_with_any_name_can_be_replaced_and_removed_with_current_ETag()
    {
        foreach (var name in new[] { "foo/bar\\#b_a_z?", "..", "Напоминание 🕰 \u0001", new string('n', 3_000), "a~b" })
        {
            var reminder = Reminder(name, "key/with\\all #of? it");
            var first = await _table.UpsertRow(reminder);
            var read = await _table.ReadRow(reminder.GrainId, name);
            Assert.Equal((reminder.GrainId, name, reminder.StartAt, reminder.Period, first), (read!.GrainId, read.ReminderName, read.StartAt, read.Period, read.ETag));

            reminder.StartAt = reminder.StartAt.AddTicks(1);
            var second = await _table.UpsertRow(reminder);
            Assert.Equal(reminder.StartAt, (await _table.ReadRow(reminder.GrainId, name))!.StartAt);
            Assert.False(await _table.RemoveRow(reminder.GrainId, name, first!), "replaced since");
            Assert.False(await _table.RemoveRow(reminder.GrainId, "another", second!));
            Assert.True(await _table.RemoveRow(reminder.GrainId, name, second!));
            Assert.False(await _table.RemoveRow(reminder.GrainId, name, second!), "gone");

            // The new node starts with the same versions as the old one.
            await _table.UpsertRow(reminder);
            Assert.False(await _table.RemoveRow(reminder.GrainId, name, first!), "the ETag of the deleted reminder");
            Assert.NotNull(await _table.ReadRow(reminder.GrainId, name));
        }

        Assert.Null(await _table.ReadRow(Reminder("x").GrainId, "x"));
        var error = await Assert.ThrowsAsync<ArgumentException>(() => _table.UpsertRow(Reminder(new string('n', GrainKeeperReminderTable.Largest))));
        Assert.Contains("at most 16384", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Concurrent_reminder_writes_return_distinct_ETags()
    {
        var reminder = Reminder("r");
        var tags = await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => _table.UpsertRow(reminder)));
        Assert.Equal(8, tags.Distinct().Count());
        Assert.Contains((await _table.ReadRow(reminder.GrainId, "r"))!.ETag, tags);
    }

    [Fact]
    public async Task Reminders_are_read_by_hash_range_and_by_grain()
    {
        Assert.Empty((await _table.ReadRows(0, 0)).Reminders);
        var all = Enumerable.Range(0, 300).Select(i => Reminder($"r{i % 2}", $"grain{i / 2}")).ToList();
        await Task.WhenAll(all.Select(_table.UpsertRow));
        var hashes = all.Select(r => r.GrainId.GetUniformHashCode()).Order().ToArray();
        var random = new Random(7);
        (uint Begin, uint End)[] ranges =
        [
            (0, uint.MaxValue), (0, 0), (uint.MaxValue, uint.MaxValue), (uint.MaxValue, 0), (hashes[10], hashes[20]), (hashes[20], hashes[10]), (hashes[10], hashes[10]), (hashes[10] - 1, hashes[10]),
            .. Enumerable.Range(0, 10).Select(_ => ((uint)random.NextInt64(uint.MaxValue), (uint)random.NextInt64(uint.MaxValue))),
        ];
        foreach (var (begin, end) in ranges)
        {
            var expected = hashes.Where(h => begin < end ? h > begin && h <= end : h > begin || h <= end);
            Assert.Equal(expected, (await _table.ReadRows(begin, end)).Reminders.Select(r => r.GrainId.GetUniformHashCode()).Order());
        }

        Assert.Equal(["r0", "r1"], (await _table.ReadRows(all[0].GrainId)).Reminders.Select(r => r.ReminderName).Order());
        Assert.Empty((await _table.ReadRows(Reminder("r0", "other").GrainId)).Reminders);
        await _table.TestOnlyClearTable();
        Assert.Empty((await _table.ReadRows(0, 0)).Reminders);
    }

    [Theory]
    [InlineData("text")]
    [InlineData("0")]
    [InlineData("0\n")]
    [InlineData("0\n{}")]
    [InlineData("0\nnull")]
    [InlineData("0\n{\"grain\":\"no key\",\"name\":\"r\"}")]
    public async Task Unreadable_reminder_is_reported_and_others_are_read(string text)
    {
        var (unreadable, readable) = (Reminder("unreadable"), Reminder("readable"));
        await _table.UpsertRow(unreadable);
        await _table.UpsertRow(readable);
        var path = new NodeTable(_nodes, "reminders").PathOf(EntryKey.Of(unreadable.GrainId, "unreadable"));
        await _nodes.Client.SetDataAsync(path, Encoding.UTF8.GetBytes(text));

        Assert.Equal("readable", Assert.Single((await _table.ReadRows(0, 0)).Reminders).ReminderName);
        Assert.Equal("readable", Assert.Single((await _table.ReadRows(readable.GrainId)).Reminders).ReminderName);
        var problem = $"node {path} was not written by this library: delete it, or choose another Root";
        Assert.Equal(
            [$"A reminder cannot be read and will not fire: {problem}",
            $"A reminder cannot be read and will not fire: {problem}"], _log.Problems);
        Assert.Equal(problem, (await Assert.ThrowsAsync<FormatException>(() => _table.ReadRow(unreadable.GrainId, "unreadable"))).Message);
    }

    private static ReminderEntry Reminder(string name, string key = "key") => new()
    {
        GrainId = GrainId.Create("with-reminders", key), ReminderName = name, StartAt = new DateTime(2026, 1, 2, 3, 4, 5, 678, DateTimeKind.Utc), Period = TimeSpan.FromMinutes(90),
    };
}
