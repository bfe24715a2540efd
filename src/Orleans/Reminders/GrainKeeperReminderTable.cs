using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Orleans.Reminders;

/// <summary>Orleans' reminder table: a node for each reminder, in the order of the grains' hashes, so that a silo reads only the reminders of its range.</summary>
/// <param name="nodes">The nodes of the service.</param>
/// <param name="logger">Receives the paths of unreadable nodes. They are skipped, because Orleans would fire none of the silo's reminders after an exception.</param>
internal sealed class GrainKeeperReminderTable(ProviderNamespace nodes, ILogger<GrainKeeperReminderTable> logger) : IReminderTable
{
    /// <summary>The maximum size of a reminder in bytes. Names are short, and many reminders are read with one request.</summary>
    public const int Largest = 16 * 1024;

    private readonly NodeTable _table = new(nodes, "reminders");

    public Task StartAsync(CancellationToken cancellationToken = default) =>
        nodes.IsBesideServer ? Task.CompletedTask : nodes.Client.ConnectedAsync(cancellationToken);

    public async Task<ReminderTableData> ReadRows(GrainId grainId)
    {
        var hash = grainId.GetUniformHashCode();
        return new ReminderTableData(Readable(await _table.ReadRangeAsync(hash == 0 ? null : hash - 1, hash)).Where(r => r.GrainId == grainId));
    }

    public async Task<ReminderTableData> ReadRows(uint begin, uint end) => new(Readable(
        begin < end
            ? await _table.ReadRangeAsync(begin, end)
            : [.. await _table.ReadRangeAsync(begin, uint.MaxValue), .. await _table.ReadRangeAsync(null, end)]));

    public async Task<ReminderEntry?> ReadRow(GrainId grainId, string reminderName) =>
        await _table.ReadAsync(EntryKey.Of(grainId, reminderName)) is { } entry ? ReminderRecord.Decode(_table.PathOf(EntryKey.Of(grainId, reminderName)), entry) : null;

    public async Task<string?> UpsertRow(ReminderEntry entry)
    {
        var data = ReminderRecord.Encode(entry);
        return data.Length <= Largest
            ? (await _table.PutAsync(EntryKey.Of(entry.GrainId, entry.ReminderName), data)).ToString()
            : throw new ArgumentException($"a reminder of {entry.GrainId.Type} has {data.Length} bytes including its name and its grain's key, but at most {Largest} are allowed: choose a shorter name", nameof(entry));
    }

    public async Task<bool> RemoveRow(GrainId grainId, string reminderName, string eTag) =>
        EntryETag.Parse(eTag) is { } tag && await _table.DeleteAsync(EntryKey.Of(grainId, reminderName), tag);

    public Task TestOnlyClearTable() => _table.DeleteAsync((_, _) => ValueTask.FromResult(true), error => throw error);

    private List<ReminderEntry> Readable(List<(string Path, NodeData Node)> entries)
    {
        var reminders = new List<ReminderEntry>(entries.Count);
        foreach (var (path, node) in entries)
        {
            try
            {
                reminders.Add(ReminderRecord.Decode(path, TableEntry.Decode(path, node)));
            }
            catch (FormatException e)
            {
                logger.LogWarning(e, "A reminder cannot be read and will not fire");
            }
        }

        return reminders;
    }
}

/// <summary>A reminder in its stored form, which is readable text.</summary>
internal sealed record ReminderRecord(string Grain, string Name, DateTime StartAt, TimeSpan Period)
{
    /// <summary>Encodes an entry.</summary>
    public static byte[] Encode(ReminderEntry entry) =>
        JsonSerializer.SerializeToUtf8Bytes(new ReminderRecord(entry.GrainId.ToString(), entry.ReminderName, entry.StartAt, entry.Period), StoredJsonContext.Default.ReminderRecord);

    /// <summary>Decodes an entry.</summary>
    /// <exception cref="FormatException">The node contains other data.</exception>
    public static ReminderEntry Decode(string path, TableEntry entry)
    {
        try
        {
            return JsonSerializer.Deserialize(entry.Data.GetValueOrDefault().Span, StoredJsonContext.Default.ReminderRecord) is { Grain: not null, Name: not null } record
                ? new ReminderEntry { GrainId = GrainId.Parse(record.Grain), ReminderName = record.Name, StartAt = record.StartAt, Period = record.Period, ETag = entry.Tag.ToString() }
                : throw TableEntry.Foreign(path);
        }
        catch (Exception e) when (e is JsonException or ArgumentException)
        {
            throw TableEntry.Foreign(path, e);
        }
    }
}
