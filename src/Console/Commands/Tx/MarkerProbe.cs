using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>The statements that an operator runs in a transaction's last database, before deciding a doubt.</summary>
/// <param name="Address">The database, as printable text.</param>
/// <param name="Statements">The statements. They contain only UUIDs of the records.</param>
internal sealed record MarkerProbe(string Address, IReadOnlyList<string> Statements)
{
    /// <summary>The instructions, with each statement on its own line.</summary>
    internal IEnumerable<string> Lines =>
    [
        $"its program may still commit, so run these statements in {Address} before you decide:",
        .. Statements.Select(statement => "  " + statement),
        "the first may fail. Decide nothing until the second returns a row: check the database, and end the program's",
        "connection. Commit if it returns commit, or if any participant has the changes. Otherwise abort",
    ];

    /// <summary>Returns null unless a record is in doubt or deciding, and a last database is known.</summary>
    /// <param name="records">A record, and those of its branches.</param>
    internal static MarkerProbe? Of(IReadOnlyList<EnlistedTransactionHistory> records) =>
        records.Any(each => each.IsUndecided)
        && records.Where(each => each.DecidedBy is not null).MaxBy(each => each.DecidedBy!.Name is not null)
            is { DecidedBy: { } database } named
        && (named.Caller ?? named.Id!) is var key && CallToken.IsRecordName(key)
            ? new(named.LastAddress!, [.. DecisionTables.Default.Probe(key, database.Name).Select(text => text + ";")])
            : null;
}
