namespace GrainKeeper.Documentation.Tests;

/// <summary>PostgreSQL and MariaDB with their default settings, prepared only by the scripts of the manual.</summary>
public sealed class ExampleDatabases : IAsyncLifetime
{
    private ExternalStoreProcess? _postgres;
    private ExternalStoreProcess? _mySql;

    public Task InitializeAsync() => Task.WhenAll(StartPostgresAsync(), StartMySqlAsync());

    public Task DisposeAsync()
    {
        _postgres?.Dispose();
        _mySql?.Dispose();
        return Task.CompletedTask;
    }

    private static string ScriptOf(string page) => Repository.Read(page).Split("<<'SQL'\n")[1].Split("\nSQL\n")[0];

    private async Task StartPostgresAsync()
    {
        _postgres = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB");
        using var directory = new TemporaryDirectory();
        var setting = Repository.Read("docs/use/tutorial.md").Split("<<<'")[1].Split('\'')[0];
        await File.WriteAllTextAsync(directory.Below("setup.sql"), $"{setting};\n{ScriptOf("docs/use/tutorial.md")}");
        var address = $"postgresql://gk@127.0.0.1:{_postgres.Port}/postgres";
        await ChildProcess.RunAsync("psql", ["-v", "ON_ERROR_STOP=1", "-f", directory.Below("setup.sql"), address]);
        await _postgres.StartAgainAsync();
        SnippetAttribute.Postgres = $"Host=127.0.0.1;Port={_postgres.Port}";
    }

    private async Task StartMySqlAsync()
    {
        _mySql = await ExternalStoreProcess.StartMySqlAsync();
        SnippetAttribute.MySql = $"Server=127.0.0.1;Port={_mySql.Port}";
        await using var root = new MySqlConnector.MySqlConnection(SnippetAttribute.MySql + ";User=root;Pooling=false");
        await Dapper.SqlMapper.ExecuteAsync(root, ScriptOf("docs/use/transactions-programs.md"));
    }
}
