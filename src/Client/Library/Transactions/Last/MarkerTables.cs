using System.Data.Common;
using System.Globalization;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>Runs the <see cref="DecisionTables"/>. A subclass has the connection. Thread-safe.</summary>
internal abstract class MarkerTables : IMarkerStore
{
    private const int DeleteBatchSize = 500;
    private volatile FoundTables? _known;

    /// <summary>What a statement needs from its connection.</summary>
    protected enum Access
    {
        Read,

        /// <summary>If it returns a row, no failover can undo that, or has done so. More columns may follow.</summary>
        ConfirmedRead,

        /// <summary>It may be lost in a crash, and must not wait long for a lock.</summary>
        Write,

        /// <summary>Records will depend on it.</summary>
        DurableWrite,
    }

    private static DecisionTables Sql => DecisionTables.Default;

    /// <summary>Returns the tables. It creates them if they are missing, and otherwise rarely sends anything.</summary>
    /// <param name="server">The server of the program's connection.</param>
    /// <param name="token">Cancels the attempt.</param>
    /// <returns>Null if this database is on another server.</returns>
    /// <exception cref="InvalidOperationException">The tables cannot be created.</exception>
    public async Task<FoundTables?> RequireAsync(string? server, CancellationToken token)
    {
        if (_known is { } known && known.Server == server)
        {
            return known;
        }

        AmbientWork.Leave();
        var (place, found) = await LookAsync(token).OnPool();
        if (found is not null || place?.Server != server)
        {
            return found?.Server == server ? found : null;
        }

        DbException? failure = null;
        var statements = Sql.Create(Guid.NewGuid());
        foreach (var statement in statements)
        {
            try
            {
                await QueryAsync(statement, Access.DurableWrite, token).OnPool();
            }
            catch (DbException e)
            {
                failure ??= e;
            }
        }

        return (await LookAsync(token).OnPool()).Found ?? throw new InvalidOperationException(
            $"it has no prepared transactions, and the tables for its decisions cannot be created ({failure?.Message})"
            + $". Run this as its owner, and grant SELECT, INSERT and DELETE on both: {string.Join("; ", statements)}",
            failure);
    }

    /// <summary>Follows a failed marker. The tables may have been dropped, or have a new name.</summary>
    public void Forget() => _known = null;

    public async Task<DecidingDatabase?> IdentifyAsync(CancellationToken token) =>
        (await LookAsync(token).OnPool()).Found?.Database;

    public async Task<bool?> ReadAsync(Delegation delegation, CancellationToken token)
    {
        var read = Sql.Read(delegation.Marker.Key, delegation.Database.Name);

        // A former primary accepts an abort, although its successor has the commit.
        return await QueryAsync(read, Access.ConfirmedRead, token).OnPool() switch
        {
            [[EnlistedTransactionRecord.Commit, ..]] => true,
            [[EnlistedTransactionRecord.Abort, ..]] => false,
            _ => null,
        };
    }

    public Task InsertAbortAsync(Delegation delegation, CancellationToken token) =>
        QueryAsync(Sql.Insert(delegation.Marker, commits: false, delegation.Database.Name), Access.Write, token);

    public async Task<IReadOnlyList<Marker>> ListAsync(CancellationToken token) =>
    [
        .. (await QueryAsync(Sql.List, Access.Read, token).OnPool())
            .Where(row => Guid.TryParseExact(row[0] as string, "D", out _))
            .Select(row => new Marker((string)row[0], Convert.ToInt32(row[1], CultureInfo.InvariantCulture))),
    ];

    public async Task DeleteAsync(IReadOnlyList<string> keys, CancellationToken token)
    {
        foreach (var some in keys.Chunk(DeleteBatchSize))
        {
            try
            {
                await QueryAsync(Sql.Delete(some), Access.Write, token).OnPool();
            }
            catch (DbException e) when (Recipes.DatabaseErrors.IsTemporary(e))
            {
                // Another worker deletes the same rows, or programs keep the file locked. The next round continues.
                return;
            }
        }
    }

    /// <summary>Runs one statement in a transaction of its own, within a few seconds, and returns its rows.</summary>
    protected abstract Task<List<object[]>> QueryAsync(string statement, Access access, CancellationToken token);

    /// <summary>Returns null if the database does not exist yet.</summary>
    protected abstract Task<Place?> LocateAsync(CancellationToken token);

    private async Task<(Place? Place, FoundTables? Found)> LookAsync(CancellationToken token)
    {
        var place = await LocateAsync(token).OnPool();
        var found = place is { Prefix: { } prefix }
            && await QueryAsync(Sql.ReadName, Access.Read, token).OnPool() is [[string text]]
            && Guid.TryParse(text, out var name) && text == name.ToString()
                ? new FoundTables(new(place.Address, name), new(prefix), place.Server)
                : null;
        _known = found;
        return (place, found);
    }

    /// <summary>Where the connection leads.</summary>
    /// <param name="Address">See <see cref="DecidingDatabase"/>.</param>
    /// <param name="Server">See <see cref="ITransactionResource.Server"/>.</param>
    /// <param name="Prefix">See <see cref="DecisionTables"/>; null unless both tables exist.</param>
    protected sealed record Place(string Address, string? Server, string? Prefix);
}

/// <summary>The tables of a last database.</summary>
/// <param name="Database">Its address and name.</param>
/// <param name="Sql">The statements for a session with any search path.</param>
/// <param name="Server">The server that has reported them.</param>
internal sealed record FoundTables(DecidingDatabase Database, DecisionTables Sql, string? Server)
{
    /// <summary>Returns the exception for a marker that has not found these tables.</summary>
    public static Exception Missed(DbException cause) => Errors.DatabaseOutages.Create(
        $"its transaction does not see the tables {DecisionTables.Identity} and {DecisionTables.Decisions}, which are "
        + $"new or have changed ({cause.Message}): try again");
}
