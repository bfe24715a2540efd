namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Checks that Npgsql has committed the transactions of scopes. All scopes that end within <see cref="Interval"/> share
/// one query for each database. Thread-safe.
/// </summary>
internal static class CommitChecks
{
    // Npgsql commits only after the decision is reported, so an immediate query would be wasted.
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(50);
    private static readonly Lock _lock = new();
    private static readonly Dictionary<(string Settings, string Instance), Check> _waiting = [];

    /// <summary>Returns true if all transactions are committed; false if one is not, or if the query fails.</summary>
    /// <param name="observers">Connections to the database.</param>
    /// <param name="database">The database. Ids of transactions are valid only on its server.</param>
    /// <param name="xids">The ids that the database has assigned.</param>
    /// <param name="token">Cancels the wait.</param>
    public static async Task<bool> AreCommittedAsync(
        SeparateConnections observers,
        ObservedDatabase database,
        IReadOnlyList<string> xids,
        CancellationToken token)
    {
        var key = (observers.Settings, database.Instance);
        Check? check;
        lock (_lock)
        {
            if (!_waiting.TryGetValue(key, out check))
            {
                List<string> all = [];
                _waiting[key] = check = new Check(all, Task.Run(() => QueryAsync(all), CancellationToken.None));
            }

            check.Xids.AddRange(xids);
        }

        return (await check.Committed.WaitAsync(token).ConfigureAwait(false)).IsSupersetOf(xids);

        async Task<HashSet<string>> QueryAsync(List<string> all)
        {
            await Task.Delay(Interval, CancellationToken.None).ConfigureAwait(false);
            lock (_lock)
            {
                _waiting.Remove(key);
            }

            var query = $"SELECT x::text FROM unnest('{{{string.Join(',', all)}}}'::xid8[]) AS x "
                + "WHERE pg_xact_status(x) = 'committed'";
            try
            {
                var results = await PoolerReservation
                    .UseAsync(observers, c => PreparedTransactionCommands.QueryAsync(c, [query], token), token)
                    .ConfigureAwait(false);
                return [.. results[0].Select(row => (string)row[0])];
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // Each scope then queries the database itself, and reports its own error.
                return [];
            }
        }
    }

    private sealed record Check(List<string> Xids, Task<HashSet<string>> Committed);
}
