using System.Diagnostics;
using System.Text;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Console.Tests;

/// <summary>
/// The ensemble of docs/use/production.md, in this process. bash expands the page's commands, and this class runs
/// those of <c>gk</c> with the page's configuration files. <c>packaging/guide</c> runs the whole page with packages.
/// </summary>
public sealed class FirstEnsemble : IAsyncLifetime
{
    private const string Recorder = """
        set -e
        apt-get() { :; }
        scp() { :; }
        ssh() { [[ $2 != cat* ]] || cat >$id.cfg; }
        gk() { printf '%s\t' "$GK_SERVER" "$GK_CLUSTER" "$GK_TLS_TRUST" "$GK_TLS_CERT" "$@"; echo; }

        """;

    private readonly List<Task<TestSilo>> _servers = [];
    private string[] _options = [];

    /// <summary>The commands of the page until the ensemble is ready.</summary>
    public static string Script { get; } = string.Join('\n', Repository.Read("docs/use/production.md")
        .Split("## Connect")[0].Split('\n').Where(l => l is [' ', ' ', ' ', ' ', ..]).Select(l => l[4..]));

    /// <summary>The silo port of all servers. The other ports follow it.</summary>
    public int Port { get; } = LoopbackPorts.TakeRange(3);

    private TemporaryDirectory Folder { get; } = new();

    public string CertificateOf(string name) => Folder.Below("certs", name + ".pem");

    public Task<TestSilo> ServerAsync(int id) => _servers[id - 1];

    public Task<(int Code, string Output, string Error)> RunAsync(string user, string command) =>
        Gk.RunAsync([.. _options, "--tls-cert", CertificateOf(user), .. command.Split(' ')]);

    public async Task InitializeAsync()
    {
        var script = new StringBuilder(Recorder + Script)
            .Replace("a.example b.example c.example", "127.0.0.1 127.0.0.2 127.0.0.3")
            .Replace(":2888", ":$silo").Replace(":3888", ":$((silo + 1))").Replace("=2281", "=$((silo + 2))")
            .Replace("=/etc/grainkeeper", "=$PWD/certs");
        using var bash = Process.Start(new ProcessStartInfo("bash", ["-c", $"silo={Port}\n{script}"])
        {
            WorkingDirectory = Folder.Path, RedirectStandardOutput = true,
        })!;
        var commands = (await bash.StandardOutput.ReadToEndAsync()).TrimEnd('\n').Split('\n');
        Assert.EndsWith("\tcheck\t--strict\t", commands[^1], StringComparison.Ordinal);
        foreach (var words in commands.Select(line => line.Split('\t')[..^1]))
        {
            if (words[4] == "init")
            {
                _servers.AddRange(Enumerable.Range(1, 3).Select(id => StartAsync(id)));
            }
            else if (words[4] == "check")
            {
                await Task.WhenAll(_servers);
                await PassesAsync();
                continue;
            }

            _options = ["-S", words[0], "--cluster", words[1], "--tls-trust", words[2], "--timeout", "90"];
            var result = await Gk.RunAsync(words[4] == "certs"
                ? [.. words[4..], "--dir", Folder.Below("certs")]
                : [.. _options, "--tls-cert", words[3], .. words[4..]]);
            Assert.True(result.Code == 0, $"gk {string.Join(' ', words[4..])}: {result}");
        }
    }

    /// <summary>Repeats a command until its result is right, because a busy server can answer too late.</summary>
    public async Task ExpectAsync(
        string user, string command, Func<(int Code, string Output, string Error), bool> holds)
    {
        (int, string, string) last = default;
        await Eventually.Is(async () => holds(last = await RunAsync(user, command)), () => $"{command}: {last}");
    }

    public Task PassesAsync() => FindsAsync();

    /// <summary>Expects findings with these beginnings, besides that about the test's temporary directories.</summary>
    public Task FindsAsync(params string[] expected) => ExpectAsync("admin", "check --strict", result =>
    {
        var all = result.Output.Split("warning: ")[1..];
        var found = Array.FindAll(all, finding => !finding.StartsWith("storage ", StringComparison.Ordinal));
        return (result.Code, result.Error, found.Length) == (all is [] ? 0 : 1, string.Empty, expected.Length)
            && found.Zip(expected).All(pair => pair.First.StartsWith(pair.Second, StringComparison.Ordinal));
    });

    public async Task DisposeAsync()
    {
        await Task.WhenAll(_servers.Select(async server => await (await server).DisposeAsync()));
        Folder.Dispose();
    }

    /// <summary>Starts a server with the file of one of the three, and with further settings.</summary>
    public Task<TestSilo> StartAsync(int id, params string[] settings) => TestSilo.StartNewAsync(change: usual =>
        ServerConfigurationLoader.Load(new()
        {
            File = Folder.Below($"{id}.cfg"),
            Settings =
            [
                $"dataDir={usual.DataDirectory}", $"secureClientPortAddress=127.0.0.{id}", "admin.enableServer=false",
                "syncTimeout=30000", "metricsProvider.httpPort=0", .. settings,
            ],
        }));
}
