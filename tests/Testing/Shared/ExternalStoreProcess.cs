using System.Globalization;
using System.Net.Sockets;

namespace GrainKeeper.Testing.Shared;

/// <summary>A database server or proxy in a directory of its own, which changes nothing else on the system.</summary>
public sealed class ExternalStoreProcess : IDisposable
{
    // Child processes of a killed PostgreSQL server may run a moment longer. Until they have ended, a restart fails with this message.
    private const string SharedMemoryInUse = "pre-existing shared memory block";

    private readonly TemporaryDirectory _directory;
    private readonly string[] _command;
    private readonly string _readyLine;
    private ChildProcess _process;

    private ExternalStoreProcess(TemporaryDirectory directory, string[] command, int port, string readyLine)
    {
        (_directory, _command, Port, _readyLine) = (directory, command, port, readyLine);
        _process = ChildProcess.Start(command[0], command[1..]);
    }

    /// <summary>Its port on 127.0.0.1.</summary>
    public int Port { get; }

    /// <summary>The log since the last start.</summary>
    public string Output => _process.Output;

    /// <summary>Starts a PostgreSQL server and waits until it answers. The user <c>gk</c> needs no password.</summary>
    /// <param name="settings">Settings of postgresql.conf, such as <c>max_prepared_transactions=100</c>.</param>
    public static Task<ExternalStoreProcess> StartPostgresAsync(params string[] settings) =>
        StartPostgresAsync("initdb", ["--no-sync", "--auth=trust", "--username=gk"], "database system is ready to accept connections", settings);

    /// <summary>Starts a standby that follows a PostgreSQL server until it is promoted.</summary>
    /// <param name="primary">The port of the primary.</param>
    /// <param name="settings">The same settings as those of the primary.</param>
    public static Task<ExternalStoreProcess> StartStandbyAsync(int primary, params string[] settings) => StartPostgresAsync(
        "pg_basebackup", ["--no-sync", "--write-recovery-conf", "--checkpoint=fast", "--host=127.0.0.1", $"--port={primary}", "--username=gk"], "database system is ready to accept read", settings);

    /// <summary>Starts a Redis server and waits until it answers.</summary>
    public static Task<ExternalStoreProcess> StartRedisAsync()
    {
        var directory = new TemporaryDirectory();
        var port = LoopbackPorts.Take();
        return AnswersAsync(new ExternalStoreProcess(directory, ["redis-server", "--port", $"{port}", "--bind", "127.0.0.1", "--dir", directory.Path, "--save", string.Empty], port, "Ready to accept connections"));
    }

    /// <summary>
    /// Starts MariaDB, or the MySQL server whose program the variable GRAINKEEPER_MYSQLD names. The user <c>root</c>
    /// needs no password.
    /// </summary>
    /// <param name="options">Further options of the server.</param>
    public static async Task<ExternalStoreProcess> StartMySqlAsync(params string[] options)
    {
        var directory = new TemporaryDirectory();
        var port = LoopbackPorts.Take();
        var user = await UserAsync("mysql", directory);

        // Only MariaDB can report another version.
        var mysql = Array.Exists(options, o => o.StartsWith("--version=", StringComparison.Ordinal))
            ? null
            : Environment.GetEnvironmentVariable("GRAINKEEPER_MYSQLD");
        string[] settings =
        [
            "--no-defaults", "--datadir=" + directory.Below("data"), "--innodb-buffer-pool-size=16M",
            "--innodb-flush-log-at-trx-commit=2", "--tmpdir=" + directory.Path,
            .. mysql is null ? ["--innodb-log-file-size=8M"] : new[] { "--sync-binlog=0", "--mysqlx=OFF" },
        ];
        string[] make = mysql is null
            ? [.. user, "mariadb-install-db", .. settings, "--auth-root-authentication-method=normal", "--skip-test-db"]
            : [.. user, mysql, .. settings, "--initialize-insecure"];
        await ChildProcess.RunAsync(make[0], make[1..], TimeSpan.FromMinutes(3));
        string[] run =
        [
            .. user, mysql ?? "/usr/sbin/mariadbd", .. settings, "--bind-address=127.0.0.1", $"--port={port}",
            "--socket=" + directory.Below("socket"), .. options,
        ];
        return await AnswersAsync(new ExternalStoreProcess(directory, run, port, "ready for connections"));
    }

    /// <summary>Starts PgBouncer, which pools transactions and logs in to PostgreSQL as <c>gk</c>.</summary>
    /// <param name="postgres">The port of the PostgreSQL server.</param>
    /// <param name="password">The password of its only user, <c>pooled</c>.</param>
    /// <param name="size">The number of server connections for each database.</param>
    public static Task<ExternalStoreProcess> StartPgBouncerAsync(int postgres, string password, int size = 20) =>
        StartPgBouncerAsync($"* = host=127.0.0.1 port={postgres} user=gk", password, $"default_pool_size = {size}");

    /// <summary>Starts PgBouncer, which pools transactions.</summary>
    /// <param name="databases">The lines of its section <c>databases</c>.</param>
    /// <param name="password">The password of its only user, <c>pooled</c>.</param>
    /// <param name="options">Further lines of its section <c>pgbouncer</c>.</param>
    public static async Task<ExternalStoreProcess> StartPgBouncerAsync(
        string databases, string password, string options)
    {
        var directory = new TemporaryDirectory();
        var port = LoopbackPorts.Take();
        var settings = directory.Below("pgbouncer.ini");
        await File.WriteAllTextAsync(directory.Below("users"), $"\"pooled\" \"{password}\"\n");
        await File.WriteAllTextAsync(settings, $"""
            [databases]
            {databases}
            [pgbouncer]
            listen_addr = 127.0.0.1
            listen_port = {port}
            unix_socket_dir =
            pool_mode = transaction
            {options}
            auth_type = md5
            auth_file = {directory.Below("users")}

            """);
        string[] run = [.. await UserAsync("postgres", directory), "/usr/sbin/pgbouncer", settings];
        return await AnswersAsync(new ExternalStoreProcess(directory, run, port, "process up"));
    }

    /// <summary>Restarts PgBouncer with another password.</summary>
    /// <param name="password">The password.</param>
    public async Task ChangePasswordAsync(string password)
    {
        await File.WriteAllTextAsync(_directory.Below("users"), $"\"pooled\" \"{password}\"\n");
        await StartAgainAsync();
    }

    /// <summary>Kills all its processes with SIGKILL.</summary>
    public void Kill() => _process.Kill();

    /// <summary>Starts the server again with its data and port.</summary>
    public async Task StartAgainAsync()
    {
        Restart();
        await AnswersAsync(this);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _process.Dispose();
        _directory.Dispose();
    }

    private static async Task<ExternalStoreProcess> StartPostgresAsync(string maker, string[] arguments, string readyLine, string[] settings)
    {
        var directory = new TemporaryDirectory();
        var data = directory.Below("data");
        var port = LoopbackPorts.Take();
        var user = await UserAsync("postgres", directory);
        string[] make = [.. user, Tool(maker), .. arguments, "-D", data];
        await ChildProcess.RunAsync(make[0], make[1..]);
        string[] run = [.. user, Tool("postgres"), "-D", data, "-h", "127.0.0.1", "-p", $"{port}", "-k", directory.Path, "-c", "fsync=off"];
        return await AnswersAsync(new ExternalStoreProcess(directory, [.. run, .. settings.SelectMany(s => new[] { "-c", s })], port, readyLine));
    }

    // The servers refuse to run as root. Returns the beginning of a command that runs as a user who owns the directory.
    private static async Task<string[]> UserAsync(string name, TemporaryDirectory directory)
    {
        if (!Environment.IsPrivilegedProcess)
        {
            return [];
        }

        await ChildProcess.RunAsync("chown", ["-R", name, directory.Path]);
        return ["setpriv", $"--reuid={name}", $"--regid={name}", "--clear-groups", "--"];
    }

    private static async Task<ExternalStoreProcess> AnswersAsync(ExternalStoreProcess store)
    {
        try
        {
            await Eventually.Is(
                () =>
                {
                    if (store._process.HasExited && store._process.Output.Contains(SharedMemoryInUse, StringComparison.Ordinal))
                    {
                        store.Restart();
                    }

                    return store._process.Output.Contains(store._readyLine, StringComparison.Ordinal) && Connects(store.Port);
                },
                () => store._process.Output,
                180_000);
            return store;
        }
        catch
        {
            store.Dispose();
            throw;
        }
    }

    private void Restart()
    {
        _process.Dispose();
        _process = ChildProcess.Start(_command[0], _command[1..]);
    }

    private static bool Connects(int port)
    {
        try
        {
            using var client = new TcpClient("127.0.0.1", port);
            return client.Connected;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    // Debian installs the server's programs by version, outside the path.
    private static string Tool(string name)
    {
        const string Versions = "/usr/lib/postgresql";
        var found = Directory.Exists(Versions)
            ? Directory.GetDirectories(Versions).OrderByDescending(d => double.TryParse(Path.GetFileName(d), CultureInfo.InvariantCulture, out var v) ? v : 0)
                .Select(d => Path.Combine(d, "bin", name)).FirstOrDefault(File.Exists)
            : null;
        return found ?? name;
    }
}
