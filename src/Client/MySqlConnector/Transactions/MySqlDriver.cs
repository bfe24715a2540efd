using System.Data.Common;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary><see cref="IDatabaseDriver"/> finds this class by its name.</summary>
internal sealed class MySqlDriver : IDatabaseDriver
{
    public async Task<DbTransaction?> EnlistAsync(DriverEnlistment request, CancellationToken token) =>
        await MySqlTransactionExtensions.BeginAsync(request, token).ConfigureAwait(false);

    public string SettingsOf(DbConnection connection)
    {
        var settings = new MySqlConnectionStringBuilder(connection.ConnectionString);
        settings.Remove(nameof(settings.Password));
        return settings.ConnectionString;
    }

    public int? PoolSizeOf(DbConnection connection) =>
        new MySqlConnectionStringBuilder(connection.ConnectionString) is { Pooling: true } own
            ? int.CreateSaturating(own.MaximumPoolSize)
            : null;

    public void Listen() => MySqlStatements.Listen();
}
