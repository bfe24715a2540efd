namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>The records that a log holds for one role.</summary>
/// <param name="Key">The role.</param>
/// <param name="Records">Its records, in the order in which they were written; at least one.</param>
internal sealed record StoredTransactionRole(TransactionRoleKey Key, IReadOnlyList<TransactionRecord> Records)
{
    /// <summary>Decodes a role's records.</summary>
    /// <exception cref="FormatException">One of them was written by a newer version.</exception>
    public static StoredTransactionRole Of(TransactionRecordSet role)
    {
        // A tree that has carried out the decision gets the record by which other resources show this. Otherwise the
        // role would ask the tree again.
        var records = role.Records();
        return role.IsFinished && records.OfType<TransactionRecord.Decided>().LastOrDefault() is { } decided
            ? new(role.Key, [.. records, decided with { Descriptor = null }])
            : new(role.Key, records);
    }

    /// <summary>Removes the roles that are not settled from a table, and returns them.</summary>
    /// <exception cref="FormatException">A record was written by a newer version.</exception>
    public static StoredTransactionRole[] TakeUnsettled(TransactionRecordTable table) =>
        [.. table.Unsettled.ToArray().Select(role => Of(table.Remove(role.Key)!))];
}
