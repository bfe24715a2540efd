using System.Diagnostics;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>Starts, kills and queries the server processes of the demo. Not thread-safe.</summary>
internal sealed class DemoEnsemble : IAsyncDisposable
{
    public const int Size = 5;
    public const int Majority = 3;

    /// <summary>How often a step is tried if a busy machine keeps it from showing its result.</summary>
    public const int MaxAttempts = 5;

    /// <summary>The limit of every wait.</summary>
    public static readonly TimeSpan Limit = TimeSpan.FromMinutes(3);

    private readonly SortedDictionary<int, (DevServer Server, Task<int> Exit)> _running = [];
    private readonly HttpClient _http = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Limit };
    private readonly DevDirectory _directory;
    private readonly TextWriter _log;
    private string? _keptLog;

    private DemoEnsemble(DevOptions options, CancellationToken token)
    {
        (Options, Token) = (options, token);
        _directory = DevDirectory.Open(options);
        _log = TextWriter.Synchronized(new StreamWriter(LogFile) { AutoFlush = true });
    }

    public DevOptions Options { get; }

    /// <summary>Is cancelled when the user ends the demo.</summary>
    public CancellationToken Token { get; }

    /// <summary>The numbers of the running servers, in order.</summary>
    public int[] Running => [.. _running.Keys];

    public int[] Stopped => [.. Enumerable.Range(1, Size).Except(_running.Keys)];

    private string LogFile => Path.Combine(Options.Directory, "servers.log");

    public static DevOptions OptionsOf(string directory, int port) => new(Size, directory, port, null, []);

    /// <exception cref="ServerStartException">A port is in use, or the data cannot be written.</exception>
    public static DemoEnsemble Create(int port, CancellationToken token)
    {
        DevPortCheck.Check(OptionsOf(string.Empty, port), needsDashboards: true);
        try
        {
            var directory = Directory.CreateTempSubdirectory("grainkeeper-demo-");
            return new DemoEnsemble(OptionsOf(directory.FullName, port), token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new ServerStartException(
                ExitCodes.CannotStart, $"{Path.GetTempPath()} cannot be written; set TMPDIR to another directory", e);
        }
    }

    /// <summary>Starts servers, and waits until each has loaded the root tree.</summary>
    public async Task StartAsync(params int[] numbers)
    {
        foreach (var number in numbers)
        {
            var start = DevServerStartInfo.Create(
                "demo", "server", $"{number}", $"{Options.BasePort}", Options.Directory);

            // These servers spend most of their time in the JIT compiler, so optimized code would not pay off.
            start.Environment["DOTNET_TieredPGO"] = "0";
            start.Environment["DOTNET_TC_CallCountingDelayMs"] = "2000";
            start.Environment["DOTNET_EnableWriteXorExecute"] = "0";
            start.Environment["DOTNET_gcServer"] = "0";

            // A killed process would leave its diagnostic sockets in the temporary directory.
            start.Environment["DOTNET_EnableDiagnostics"] = "0";
            var server = new DevServer(number, () => start, _log.WriteLine, () => { });
            _running.Add(number, (server, server.RunOnceAsync(CancellationToken.None)));

            // After Ctrl-C, the demo's clients need a majority to close their sessions without a timeout.
            Token.Register(() => server.AskAsync("resume"));
        }

        await UntilAsync(
            $"the start of server {DemoOutput.Join(numbers)}",
            () => Task.FromResult(numbers.All(n => _running[n].Server.Status.Role != ServerRole.Stopped)));
    }

    public async Task KillAsync(int number)
    {
        _running[number].Server.Kill();
        await ExitOf(number).WaitAsync(Limit, CancellationToken.None);
        _running.Remove(number);
    }

    /// <summary>Withdraws the request for a crash, and returns whether the server has crashed before.</summary>
    public async Task<bool> EndCrashAsync(int number)
    {
        await Task.WhenAny(_running[number].Server.AskAsync("resume"), ExitOf(number)).WaitAsync(Limit, Token);
        return ExitOf(number).IsCompleted && _running.Remove(number);
    }

    /// <summary>Sends a request to a <see cref="DemoServer"/>.</summary>
    public async Task<string> AskAsync(int number, string request)
    {
        var answer = _running[number].Server.AskAsync(request);
        await Task.WhenAny(answer, ExitOf(number)).WaitAsync(Limit, Token);
        await CheckProcessesAsync();
        return await answer;
    }

    public async Task<DevServerStatus> StatusAsync(int number, string tree = TreeName.Root) =>
        DevServerStatus.Parse(await AskAsync(number, $"status {tree}")) ?? DevServerStatus.Down;

    /// <summary>Waits until all running servers serve a tree under the same running leader.</summary>
    public async Task<(int Leader, int Epoch)> AwaitLeaderAsync(string tree = TreeName.Root)
    {
        HashSet<(int Leader, int Epoch)> named = [];
        await UntilAsync($"a leader of tree {tree}", async () =>
        {
            named.Clear();
            foreach (var number in Running)
            {
                var status = await StatusAsync(number, tree);
                named.Add(status.Serves ? (status.Leader, status.Epoch) : default);
            }

            return named.Count == 1 && _running.ContainsKey(named.First().Leader);
        });
        return named.First();
    }

    public string GatewayOf(int number) => $"127.0.0.1:{Options.Entries.ElementAt(number - 1).GatewayPort}";

    /// <summary>The options of an administrator's client that uses one server.</summary>
    public GrainKeeperClientOptions ClientOf(int number, string tree = TreeName.Root) => new()
    {
        Servers = ConnectString.Parse(GatewayOf(number)),
        Tree = tree,
        Credentials =
            [ClientCredentials.Parse($"digest:super:{File.ReadAllText(_directory.AdministratorFile).Trim()}")],
        SessionTimeout = TimeSpan.FromSeconds(40),
        AttemptTimeout = TimeSpan.FromSeconds(20),
        ConnectTimeout = Limit,
        QueueTimeout = Limit,
    };

    public Task<GrainKeeperClient> ConnectAsync(int number, string tree = TreeName.Root) =>
        GrainKeeperClient.ConnectAsync(ClientOf(number, tree), Token);

    /// <summary>Reads data of the dashboard, which one server collects from all.</summary>
    public async Task<T> GetAsync<T>(string route, JsonTypeInfo<T> type) =>
        (await _http.GetFromJsonAsync($"{Options.DashboardOf(Running[0])}/api/{route}", type, Token))!;

    /// <summary>Waits for a condition. It is also repeated while a server refuses HTTP requests.</summary>
    public async Task UntilAsync(string awaited, Func<Task<bool>> holds)
    {
        for (var watch = Stopwatch.StartNew(); watch.Elapsed < Limit; await Task.Delay(50, Token))
        {
            await CheckProcessesAsync();
            try
            {
                if (await holds())
                {
                    return;
                }
            }
            catch (HttpRequestException e)
            {
                _log.WriteLine($"[demo] {e.Message}");
            }
        }

        throw new DemoException($"the wait for {awaited} has exceeded {Limit.TotalMinutes} minutes");
    }

    /// <summary>Exempts the servers' log from the deletion of the data, and returns its future path.</summary>
    public string KeepLog() => _keptLog = Options.Directory + ".log";

    public async ValueTask DisposeAsync()
    {
        foreach (var number in Running)
        {
            await KillAsync(number);
        }

        _http.Dispose();
        await _log.DisposeAsync();
        _directory.Dispose();
        if (_keptLog is not null)
        {
            File.Move(LogFile, _keptLog);
        }

        Directory.Delete(Options.Directory, recursive: true);
    }

    private Task<int> ExitOf(int number) => _running[number].Exit;

    private async Task CheckProcessesAsync()
    {
        if (Array.Find(Running, n => ExitOf(n).IsCompleted) is var number && _running.Remove(number, out var ended))
        {
            throw new DemoException($"server {number} has ended unexpectedly, with exit code {await ended.Exit}");
        }
    }
}
