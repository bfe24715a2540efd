using System.Data.Common;
using GrainKeeper.Platform;

namespace GrainKeeper.Client.Transactions;

/// <summary>What works need from the package for a driver. A program may never call that package itself.</summary>
internal interface IDatabaseDriver
{
    private static readonly Lazy<IDatabaseDriver?> PostgresPackage = new(() => PackageLoader.Find<IDatabaseDriver>(
        "GrainKeeper.Client.Transactions.NpgsqlDriver, GrainKeeper.Client.Npgsql"));

    private static readonly Lazy<IDatabaseDriver?> MySqlPackage = new(() => PackageLoader.Find<IDatabaseDriver>(
        "GrainKeeper.Client.Transactions.MySqlDriver, GrainKeeper.Client.MySqlConnector"));

    /// <summary>Null if the program does not reference the package.</summary>
    static IDatabaseDriver? Postgres => PostgresPackage.Value;

    /// <inheritdoc cref="Postgres"/>
    static IDatabaseDriver? MySql => MySqlPackage.Value;

    Task<DbTransaction?> EnlistAsync(DriverEnlistment request, CancellationToken token);

    /// <inheritdoc cref="DriverEnlistment.SettingsOf"/>
    string SettingsOf(DbConnection connection);

    /// <inheritdoc cref="DriverEnlistment.PoolSizeOf"/>
    int? PoolSizeOf(DbConnection connection);

    /// <summary>Makes the driver report to <see cref="WorkStatements"/>.</summary>
    void Listen();
}
