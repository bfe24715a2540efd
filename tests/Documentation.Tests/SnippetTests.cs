using System.Diagnostics;
using System.Reflection;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Testing;

namespace GrainKeeper.Documentation.Tests;

/// <summary>Runs the C# examples of the documentation. The build of this project checks that they compile (<c>tests/Snippets.targets</c>).</summary>
[Trait("Tier", "Full")]
public sealed class SnippetTests : IClassFixture<ExampleDatabases>, IAsyncLifetime, IDisposable
{
    private const string Prints = "// prints ";

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(90);
    private static readonly Dictionary<(string Page, int Line), Type> Programs =
        typeof(SnippetTests).Assembly.GetTypes().Where(t => t.GetCustomAttribute<SnippetAttribute>() is { IsRunnable: true })
            .ToDictionary(t => (t.GetCustomAttribute<SnippetAttribute>()!.Page, t.GetCustomAttribute<SnippetAttribute>()!.Line));

    private readonly TemporaryDirectory _directory = new();
    private readonly string _oldDirectory = Environment.CurrentDirectory;
    private readonly TextWriter _oldOutput = Console.Out;
    private GrainKeeperTestServer _server = null!;

    public static TheoryData<string, int> RunnableExamples
    {
        get
        {
            var examples = new TheoryData<string, int>();
            foreach (var (page, line) in Programs.Keys.Order())
            {
                examples.Add(page, line);
            }

            return examples;
        }
    }

    public async Task InitializeAsync()
    {
        _server = await GrainKeeperTestServer.StartAsync();
        SnippetAttribute.Servers = _server.ConnectString;
        Environment.CurrentDirectory = _directory.Path;

        // For examples that host their own server.
        Environment.SetEnvironmentVariable("GrainKeeperServer__dataDir", _directory.Below("keeper"));
        Environment.SetEnvironmentVariable("GrainKeeperServer__clientPort", $"{LoopbackPorts.Take()}");
        Environment.SetEnvironmentVariable("ASPNETCORE_URLS", "http://127.0.0.1:0");
    }

    public async Task DisposeAsync()
    {
        Environment.CurrentDirectory = _oldDirectory;
        Console.SetOut(_oldOutput);
        await _server.DisposeAsync();
    }

    public void Dispose() => _directory.Dispose();

    [Theory]
    [MemberData(nameof(RunnableExamples))]
    public async Task Example_runs_to_its_end_and_prints_what_its_comments_state(string page, int line)
    {
        var program = Programs[(page, line)];
        await CreateTreesAsync(page);
        var output = new StringWriter();
        Console.SetOut(output);
        using var hosts = program.GetCustomAttribute<SnippetAttribute>()!.RunsUntilStopped ? new StartedHostStopper() : null;
        await ((Task)program.GetMethod("RunAsync", BindingFlags.NonPublic | BindingFlags.Static)!.Invoke(null, [Array.Empty<string>()])!).WaitAsync(Timeout);
        Assert.Equal(hosts is not null, hosts?.HasStarted ?? false);
        var expected = LinesOf(page, line).SelectMany(l => l.Split(Prints).Skip(1)).ToList();
        lock (Console.Out)
        {
            Assert.Equal(expected, output.ToString().Split(Environment.NewLine).Intersect(expected));
        }
    }

    [Fact]
    public void Comment_beside_an_output_states_what_it_prints() => Assert.Empty(
        from example in Programs.Keys
        from line in LinesOf(example.Page, example.Line)
        where line.Contains("Console.Write") && line.Contains(" // ") && !line.Contains(Prints)
        select $"{example.Page}: begin the comment with '{Prints}', or move it: {line}");

    [Fact]
    public async Task Kazoo_lock_of_the_manual_waits_for_a_holder_that_the_default_one_ignores()
    {
        var script = $"""
            from kazoo.client import KazooClient
            client = KazooClient('{_server.ConnectString}')
            client.start(60)
            {Repository.Read("docs/use/recipes.md").Split("\n    ").Single(IsKazoo).Split('\n')[0]}
            print(lock.acquire(blocking=False), client.Lock(lock.path).acquire(blocking=False))
            client.stop()
            """;
        await using var client = await _server.ConnectAsync();
        await using (await new DistributedLock(client, "/locks/report").AcquireAsync())
        {
            Assert.Equal("False True", await ChildProcess.RunAsync("/usr/bin/python3", ["-c", script]));
        }

        Assert.Equal("True False", await ChildProcess.RunAsync("/usr/bin/python3", ["-c", script]));

        static bool IsKazoo(string text) => text.StartsWith("lock = ", StringComparison.Ordinal);
    }

    private static IEnumerable<string> LinesOf(string page, int line) =>
        Repository.Read(page).Split('\n').Skip(line - 1).TakeWhile(l => l != "```");

    /// <summary>Creates the trees that the commands of a page create.</summary>
    private async Task CreateTreesAsync(string page)
    {
        foreach (var rest in Repository.Read(page).Split("gk trees create ").Skip(1))
        {
            await using var root = await _server.ConnectAsync(
                options => options with { Credentials = [GrainKeeperTestHost.Administrator] });
            await new Client.TreeDirectory(root).CreateAsync(rest.Split('\n')[0]);
        }
    }

    /// <summary>Stops each host of this process as soon as it has started. .NET publishes a diagnostic event for each host that a program builds.</summary>
    private sealed class StartedHostStopper : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>, IDisposable
    {
        private readonly List<IDisposable> _subscriptions = [];

        public StartedHostStopper() => _subscriptions.Add(DiagnosticListener.AllListeners.Subscribe(this));

        public bool HasStarted { get; private set; }

        public void OnNext(DiagnosticListener value)
        {
            if (value.Name == "Microsoft.Extensions.Hosting")
            {
                _subscriptions.Add(value.Subscribe(this));
            }
        }

        public void OnNext(KeyValuePair<string, object?> value)
        {
            if (value is { Key: "HostBuilt", Value: IHost host })
            {
                var lifetime = host.Services.GetRequiredService<IHostApplicationLifetime>();
                lifetime.ApplicationStarted.Register(() =>
                {
                    HasStarted = true;
                    lifetime.StopApplication();
                });
            }
        }

        public void OnCompleted()
        {
        }

        public void OnError(Exception error)
        {
        }

        public void Dispose() => _subscriptions.ForEach(s => s.Dispose());
    }
}
