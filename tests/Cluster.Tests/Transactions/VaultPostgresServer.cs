using GrainKeeper.Common.AtomicCommit;
using Npgsql;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>A PostgreSQL server with two vaults. Their participants store their log records in different trees.</summary>
internal sealed class VaultPostgresServer : IAsyncDisposable
{
    private readonly ExternalStoreProcess _store;

    private VaultPostgresServer(ExternalStoreProcess store) => (_store, Bank, Branch) = (store, new VaultDatabase("bank", store.Port), new VaultDatabase("branch", store.Port, TreeBankCluster.Right));

    public VaultDatabase Bank { get; }

    public VaultDatabase Branch { get; }

    public IReadOnlyList<ParticipantId> Participants => [Bank.Options.Participant, Branch.Options.Participant];

    public static async Task<VaultPostgresServer> OpenAsync(int balance)
    {
        // The server flushes its writes, so a crash loses no committed data. A small memory and a single flush of the file system after a crash, instead of one per file, make it restart quickly.
        var server = new VaultPostgresServer(await ExternalStoreProcess.StartPostgresAsync("fsync=on", "recovery_init_sync_method=syncfs", "shared_buffers=2MB", "max_prepared_transactions=100"));
        try
        {
            await using var source = NpgsqlDataSource.Create($"Host=127.0.0.1;Port={server._store.Port};Username=gk;Database=postgres");
            foreach (var vaultDatabase in (VaultDatabase[])[server.Bank, server.Branch])
            {
                await using var command = source.CreateCommand($"CREATE DATABASE {vaultDatabase.Options.Name}");
                await command.ExecuteNonQueryAsync();
                await vaultDatabase.OpenAsync(balance);
            }

            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    /// <summary>Ends all processes of the server like SIGKILL.</summary>
    public void Kill() => _store.Kill();

    /// <summary>Restarts the server with its data.</summary>
    public async Task StartAgainAsync()
    {
        await _store.StartAgainAsync();
        Bank.Reconnect();
        Branch.Reconnect();
    }

    public async ValueTask DisposeAsync()
    {
        await Bank.DisposeAsync();
        await Branch.DisposeAsync();
        _store.Dispose();
    }
}
