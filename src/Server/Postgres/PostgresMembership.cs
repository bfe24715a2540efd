using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>Stores the membership in PostgreSQL.</summary>
internal sealed class PostgresMembership : IMembershipStore
{
    public string Name => "PostgreSQL";

    public string? Check(string connection) => PostgresConnectionString.Check(connection);

    public void Configure(ISiloBuilder silo, string connection)
    {
        silo.Services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(new PostgresSchemaInitializer(connection));
        silo.UseAdoNetClustering(o =>
        {
            o.Invariant = "Npgsql";
            o.ConnectionString = connection;
        });
    }
}

/// <summary>Creates the tables of Orleans' membership if they are missing, before Orleans uses them.</summary>
internal sealed class PostgresSchemaInitializer(string connectionString) : ILifecycleParticipant<ISiloLifecycle>
{
    private const string Resource = "PostgresSchema.sql";

    // The key of an advisory lock. The value is arbitrary, but equal on all servers: they may start at the same time, and only one of them
    // creates the tables.
    private const long Turn = 0x674B_5C4E_4D41;

    public void Participate(ISiloLifecycle lifecycle) => lifecycle.Subscribe(nameof(PostgresSchemaInitializer), ServiceLifecycleStage.First, CreateAsync);

    private async Task CreateAsync(CancellationToken cancellationToken)
    {
        try
        {
            await using var source = NpgsqlDataSource.Create(connectionString);
            await using var connection = await source.OpenConnectionAsync(cancellationToken);
            if (await PostgresCommands.QueryScalarAsync<bool>(connection, "SELECT current_setting('transaction_read_only')::bool", cancellationToken))
            {
                throw new ServerStartException(ExitCodes.CannotStart, $"clustering.connectionString: {PostgresErrors.ReadOnly}");
            }

            if (await ExistsAsync(connection, cancellationToken))
            {
                await UpgradeAsync(connection, cancellationToken);
                return;
            }

            await using var transaction = await connection.BeginTransactionAsync(cancellationToken);
            await using var wait = new NpgsqlCommand($"SELECT pg_advisory_xact_lock({Turn})", connection);
            await wait.ExecuteNonQueryAsync(cancellationToken);
            await using var script = new NpgsqlCommand(ReadScript(), connection);
            await script.ExecuteNonQueryAsync(cancellationToken);
            await transaction.CommitAsync(cancellationToken);
        }
        catch (PostgresException e)
        {
            throw new ServerStartException(
                ExitCodes.CannotStart, $"the membership tables in PostgreSQL are missing and cannot be created: {e.MessageText}; allow the server's role to create them, or run {Resource} as another role", e);
        }
        catch (NpgsqlException e)
        {
            throw new ServerStartException(ExitCodes.CannotStart, $"PostgreSQL, which stores the membership, does not respond: {e.Message.TrimEnd('.')}; check clustering.connectionString and the database", e);
        }
    }

    /// <summary>Corrects the queries of earlier versions, if the role may change them.</summary>
    private static async Task UpgradeAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        const string MayUpdate = "SELECT has_table_privilege('orleansquery', 'UPDATE')";
        if (await PostgresCommands.QueryScalarAsync<bool>(connection, MayUpdate, cancellationToken))
        {
            var script = ReadScript();
            await using var update = new NpgsqlCommand(
                script[script.LastIndexOf("UPDATE OrleansQuery", StringComparison.Ordinal)..], connection);
            await update.ExecuteNonQueryAsync(cancellationToken);
        }
    }

    private static async Task<bool> ExistsAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        await using var ask = new NpgsqlCommand("SELECT to_regclass('orleansquery') IS NOT NULL AND to_regclass('orleansmembershiptable') IS NOT NULL", connection);
        return await ask.ExecuteScalarAsync(cancellationToken) is true;
    }

    private static string ReadScript()
    {
        using var stream = typeof(PostgresSchemaInitializer).Assembly.GetManifestResourceStream(Resource)!;
        using var reader = new StreamReader(stream);
        return reader.ReadToEnd();
    }
}
