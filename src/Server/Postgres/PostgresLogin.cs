using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Logs in to the hosts of a database. After a refusal it reads the password from the database's file again, so that
/// a rotation needs no restart. Other settings stay, because prepared transactions belong to their database and role.
/// Thread-safe.
/// </summary>
/// <param name="options">The database.</param>
/// <param name="hosts">A pool for each host.</param>
/// <param name="logger">Receives each change of the file's state once.</param>
internal sealed class PostgresLogin(PostgresOptions options, IReadOnlyList<NpgsqlDataSource> hosts, ILogger logger)
{
    private readonly Lock _lock = new();
    private volatile string? _password = new NpgsqlConnectionStringBuilder(options.ConnectionString).Password;
    private Task _reading = Task.CompletedTask;
    private string? _problem;

    /// <summary>Opens a connection. Tries a second time if the file has a new password.</summary>
    public async Task<NpgsqlConnection> OpenAsync(NpgsqlDataSource host, CancellationToken token)
    {
        var used = _password;
        try
        {
            return await host.OpenConnectionAsync(token);
        }
        catch (NpgsqlException e) when (!e.IsTransient && options.ConnectionFile is { } path)
        {
            // A refusal has many forms: PostgreSQL's, a pooler's, and Npgsql's own if it has no password.
            await ReadAsync(path).WaitAsync(token);
            if (_password == used)
            {
                throw;
            }
        }

        return await host.OpenConnectionAsync(token);
    }

    // Concurrent logins share a read, so a file system that hangs blocks only one thread.
    private Task ReadAsync(string path)
    {
        lock (_lock)
        {
            return _reading = _reading.IsCompleted ? Task.Run(() => Report(path, Read(path))) : _reading;
        }
    }

    /// <summary>Applies the file's password. Returns what is wrong with the file, without its text, or null.</summary>
    private string? Read(string path)
    {
        string text;
        try
        {
            text = PostgresConnectionString.ReadFile(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return $"it cannot be read: {e.Message}";
        }

        if (PostgresConnectionString.Check(text) is { } wrong)
        {
            return $"the connection string {wrong}";
        }

        var read = new NpgsqlConnectionStringBuilder(text);
        if (read.Username != new NpgsqlConnectionStringBuilder(options.ConnectionString).Username)
        {
            return "it names another Username, which applies only after a restart";
        }

        if (read.Password is { } password && password != _password)
        {
            foreach (var host in hosts)
            {
                host.Password = password;
            }

            _password = password;
            logger.LogInformation("{Database} uses the new password in {Path}", options, path);
        }

        return null;
    }

    private void Report(string path, string? problem)
    {
        if (problem is not null && problem != _problem)
        {
            logger.LogWarning(
                "{Database} has refused a login. The server keeps its password until {Path} is corrected: {Problem}",
                options,
                path,
                problem);
        }

        _problem = problem;
    }
}
