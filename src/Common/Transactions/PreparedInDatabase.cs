namespace GrainKeeper.Contracts.Transactions;

/// <summary>A transaction that is prepared in a database and holds its locks.</summary>
/// <param name="Gid">Its id in the database (<c>pg_prepared_xacts</c>).</param>
/// <param name="Transaction">Its id in this ensemble.</param>
/// <param name="Since">When it was prepared by the database's clock, in milliseconds since the Unix epoch.</param>
/// <param name="Age">The time since then, in milliseconds.</param>
/// <param name="State">Its state in the log.</param>
[Immutable, Alias("gk.PreparedInDatabase")]
public sealed record PreparedInDatabase(
    string Gid, string Transaction, long Since, long Age, string State);
