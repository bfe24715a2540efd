using System.Collections.Concurrent;
using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.Inspection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Deletes rows of one table whose holdings have certainly ended: those that this client has released, and those of
/// ended sessions. It uses the connection of a claim, because the client has none of its own. Thread-safe.
/// </summary>
/// <remarks>
/// The cleanup follows a claim, for at most 2 s, and deletes up to 500 released rows. Every ten minutes it also reads
/// 500 rows, and asks the servers which of their sessions have ended.
/// </remarks>
internal sealed class LockTableCleaner(GrainKeeperClient client, LockTable table)
{
    internal const int MinBatch = 64;
    internal const int MaxBatch = 500;

    // Rows that the client forgets are deleted after the end of its session.
    private const int MaxRemembered = 10_000;
    private const int LimitSeconds = 2;
    private const int SearchSeconds = 10 * 60;

    // The row of a lost holder warns holders that use Require without a claim.
    private const int OrphanSeconds = 60 * 60;

    private static readonly
        ConditionalWeakTable<GrainKeeperClient, ConcurrentDictionary<TableLocation, LockTableCleaner>> _all = [];

    private readonly Lock _gate = new();
    private readonly Dictionary<string, LockRow> _released = [];
    private long _searchedAt;

    private GrainKeeperClientOptions Options => client.Session.Options;

    internal static LockTableCleaner Of(GrainKeeperClient client, TableLocation location)
    {
        var cleaners = _all.GetOrCreateValue(client);
        if (!cleaners.ContainsKey(location) && cleaners.Count >= MaxRemembered)
        {
            cleaners.Clear();
        }

        return cleaners.GetOrAdd(location, _ => new(client, location.Table));
    }

    internal void Add(LockRow released)
    {
        using var scope = _gate.EnterScope();
        if (_released.Count < MaxRemembered)
        {
            _released[released.Id] = released;
        }
    }

    /// <summary>Does the work that is due, for a limited time. It logs a failure.</summary>
    /// <param name="connection">The connection of a claim.</param>
    /// <param name="claimed">The rows of that claim, which have replaced the released ones of their locks.</param>
    internal async Task CleanAsync(DbConnection connection, List<LockRow> claimed)
    {
        var (released, searches, isFirst) = TakeWork();
        released.RemoveAll(old => claimed.Exists(row => row.Id == old.Id));
        if (released.Count == 0 && !searches)
        {
            return;
        }

        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(LimitSeconds), ProgramContext.Time);
        var calls = new DatabaseCalls(limit.Token) { TimeoutSeconds = LimitSeconds };
        try
        {
            // The deletion could wait for a row that another holder has claimed since.
            await DeleteAsync(released.Count > 0 ? await ReadAsync(table.Find(released)).OnPool() : []).OnPool();
            await (isFirst ? WarnOfSecondTableAsync(connection, calls) : Task.CompletedTask).OnPool();
            if (searches)
            {
                var rows = await ReadAsync(table.Page($"{ProgramContext.Random.Next(1 << 24):x6}", MaxBatch)).OnPool();
                rows.AddRange(rows.Count < MaxBatch ? await ReadAsync(table.Page("0", MaxBatch)).OnPool() : []);
                await DeleteAsync(await FindOrphansAsync(rows.Distinct().Take(MaxBatch), limit.Token).OnPool())
                    .OnPool();
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Options.Logger?.LogWarning(
                "Unused rows stay in {Table} ({Reason}). If this repeats, check that the database user may DELETE "
                    + "there, and that 'gk sessions' answers",
                table.FullName,
                e.Message);
        }

        async Task<List<LockRow>> ReadAsync(string query) =>
            [.. (await calls.QueryAsync(connection, null, query).OnPool()).Select(LockRow.Parse).OfType<LockRow>()];

        Task DeleteAsync(List<LockRow> rows) =>
            rows.Count > 0 ? calls.RunAsync(connection, null, table.Delete(rows)) : Task.CompletedTask;
    }

    private (List<LockRow> Released, bool Searches, bool IsFirst) TakeWork()
    {
        var now = LockRow.Now(Options);
        using var scope = _gate.EnterScope();
        List<LockRow> released = _released.Count >= MinBatch ? [.. _released.Values.Take(MaxBatch)] : [];
        released.ForEach(row => _released.Remove(row.Id));
        var (searches, isFirst) = (Math.Abs(now - _searchedAt) >= SearchSeconds, _searchedAt == 0);
        _searchedAt = searches ? now : _searchedAt;
        return (released, searches, isFirst);
    }

    private async Task<List<LockRow>> FindOrphansAsync(IEnumerable<LockRow> rows, CancellationToken token)
    {
        var (origin, before) = (LockRow.OriginOf(Options), LockRow.Now(Options) - OrphanSeconds);
        var (own, server) = (client.Session.Id, client.Session.Server);
        var old = rows.Where(r => r.Origin == origin && r.Time < before && r.Session is { } id && id != own).ToList();
        if (old.Count == 0)
        {
            return old;
        }

        // A missing session has ended only if a server that knows of its start has answered.
        await client.SyncAsync("/", token).OnPool();
        long[] ids = [own, .. old.Select(row => row.Session!.Value).Distinct()];
        var identities = client.Session.GetTransactionCredentials()
            .Select(proof => (proof.Scheme, (ReadOnlyMemory<byte>)proof.Proof));
        var report = await new InspectionClient(Options, identities)
            .AskAsync(new(InspectionTopic.Sessions, Limit: ids.Length, Sessions: ids), token).OnPool();
        var living = report.Sessions!.Select(session => session.Id).ToHashSet();
        return living.Contains(own) && client.Session.Server == server && report.Silent?.Contains(server) == false
            ? old.FindAll(row => !living.Contains(row.Session!.Value))
            : [];
    }

    private async Task WarnOfSecondTableAsync(DbConnection connection, DatabaseCalls calls)
    {
        if (table is { Dialect: SqlDialect.Postgres, Schema: null } && Options.Logger is { } logger
            && await calls.QueryAsync(connection, null, LockTable.FindSecondTable).OnPool() is [[var schema]])
        {
            logger.LogWarning(
                "The schema {Schema} has another table {Table}, whose users are not protected from this program. "
                    + "Name the schema of the table, and use the same one for the same data",
                schema.ReplaceLineEndings(" "),
                LockTable.Name);
        }
    }
}
