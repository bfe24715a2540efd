using System.Data;
using System.Data.Common;
using System.Reflection;

namespace GrainKeeper.Client.Transactions;

/// <summary>Enlists a connection with the package for its driver, if the program references that package.</summary>
/// <param name="Transaction">The transaction.</param>
/// <param name="Connection">The connection.</param>
/// <param name="Isolation">Its isolation level.</param>
/// <param name="NeedsLocal">Whether the result must be the driver's transaction object.</param>
internal sealed record DriverEnlistment(
    TransactionBuilder Transaction, DbConnection Connection, IsolationLevel Isolation, bool NeedsLocal)
{
    private const string Namespace = "GrainKeeper.Client.Transactions";
    private const string Method = "EnlistForRunAsync";
    private const BindingFlags Internal = BindingFlags.Static | BindingFlags.NonPublic;

    internal delegate Task<DbTransaction?> Enlist(DriverEnlistment request, CancellationToken token);

    /// <summary>Whether the program has passed a closed connection, so that its session may be ended.</summary>
    public bool OwnsSession { get; init; }

    private static Enlist? Postgres => field ??=
        Type.GetType($"{Namespace}.NpgsqlTransactionExtensions, GrainKeeper.Client.Npgsql")
            ?.GetMethod(Method, Internal)?.CreateDelegate<Enlist>();

    private static Enlist? MySql => field ??=
        Type.GetType($"{Namespace}.MySqlTransactionExtensions, GrainKeeper.Client.MySqlConnector")
            ?.GetMethod(Method, Internal)?.CreateDelegate<Enlist>();

    public Task<DbTransaction?> RunAsync(CancellationToken token) =>
        (Connection.GetType().Namespace switch { "Npgsql" => Postgres, "MySqlConnector" => MySql, _ => null })
            ?.Invoke(this, token)
        ?? throw new NotSupportedException(
            $"{Connection.GetType()} cannot be enlisted: use Npgsql with the package GrainKeeper.Client.Npgsql, or "
            + "MySqlConnector with GrainKeeper.Client.MySqlConnector");
}
