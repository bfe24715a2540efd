using System.Data.Common;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary><see cref="IDatabaseDriver"/> finds this class by its name.</summary>
internal sealed class NpgsqlDriver : IDatabaseDriver
{
    public async Task<DbTransaction?> EnlistAsync(DriverEnlistment request, CancellationToken token) =>
        await NpgsqlTransactionExtensions.BeginAsync(request, token).ConfigureAwait(false);

    public string SettingsOf(DbConnection connection)
    {
        var text = PrimaryTarget.FindSettings((NpgsqlConnection)connection)?.ConnectionString;
        return new NpgsqlConnectionStringBuilder(text ?? connection.ConnectionString) { Password = null }.ToString();
    }

    public int? PoolSizeOf(DbConnection connection) =>
        new NpgsqlConnectionStringBuilder(SettingsOf(connection)) is { Pooling: true } own ? own.MaxPoolSize : null;

    public void Listen() => NpgsqlListener.Listen();
}
