namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Stores the ages of settled roles in logs and snapshots. A mark states that the roles before it have become older. It
/// has the form of the removal of a role that cannot exist, so earlier versions ignore it.
/// </summary>
internal static class AgeMark
{
    /// <summary>The most ms in a mark of a log. A role just before it can be younger than it states.</summary>
    public const int MaxOfLog = 5_000;

    /// <summary>No tree can have this name.</summary>
    private const string Home = ".age";

    /// <summary>Returns the mark for a positive number of ms.</summary>
    public static TransactionRoleKey Of(long milliseconds) =>
        new(new(Home, 1, milliseconds), TransactionRole.Leader(1));

    /// <summary>Returns the ms of a mark; 0 for the key of a role.</summary>
    public static long Read(TransactionRoleKey key) =>
        key is { Role.Kind: TransactionRoleKind.Leader, Id.Home: Home } ? key.Id.Sequence : 0;
}
