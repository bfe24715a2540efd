namespace GrainKeeper.Client.Transactions;

/// <summary>The databases that take part in transactions.</summary>
/// <param name="Databases">The databases, by name.</param>
/// <param name="Problems">Why servers did not answer, by server id. Information that only those servers have is missing.</param>
public sealed record DatabaseList(IReadOnlyList<DatabaseInfo> Databases, IReadOnlyDictionary<int, string> Problems);
