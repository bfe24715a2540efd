using System.Globalization;
using GrainKeeper.Client;
using Microsoft.Playwright;

namespace GrainKeeper.Browser.Tests;

/// <summary>Three real servers and a browser, shared by all tests.</summary>
public sealed class BrowserEnsemble : IAsyncLifetime, IDisposable
{
    /// <summary>The administrator's token.</summary>
    public const string Token = "the token of the browser tests";

    private const int PortsPerServer = 4;
    private const string Chromium = "/usr/bin/chromium";
    private readonly TemporaryDirectory _directory = new();
    private readonly int _first = LoopbackPorts.TakeRange(3 * PortsPerServer);
    private readonly ChildProcess?[] _servers = new ChildProcess?[4];
    private IPlaywright? _playwright;
    private IBrowser? _browser;

    /// <summary>Returns the URL of a server's dashboard.</summary>
    public string AddressOf(int server) => string.Create(CultureInfo.InvariantCulture, $"http://127.0.0.1:{Port(server, 3)}/");

    /// <summary>Returns a server's port for ZooKeeper clients.</summary>
    public int ClientPort(int server) => Port(server, 2);

    /// <inheritdoc/>
    public async Task InitializeAsync()
    {
        File.WriteAllText(Path.Combine(_directory.Path, "token"), Token);
        File.WriteAllLines(
            Path.Combine(_directory.Path, "zoo.cfg"),
            [
                "admin.hostNames=ops.example.com",
                "clusterId=shop", "secret=a secret of the browser tests", "admin.tokenFile=" + Path.Combine(_directory.Path, "token"),
                .. Enumerable.Range(1, 3).Select(n => string.Create(CultureInfo.InvariantCulture, $"server.{n}=127.0.0.1:{Port(n, 0)}:{Port(n, 1)};127.0.0.1:{Port(n, 2)}")),
            ]);
        foreach (var server in Enumerable.Range(1, 3))
        {
            Start(server);
        }

        // The library's default of 5 s is too short for an election or a restart of servers on a busy machine.
        Assertions.SetDefaultExpectTimeout(60_000);
        _playwright = await Playwright.CreateAsync();

        // Chromium has no sandbox when it runs as root. The resolver rules restrict the browser to this machine.
        _browser = await _playwright.Chromium.LaunchAsync(new()
        {
            ExecutablePath = Chromium,
            Args =
            [
                "--no-sandbox",
                "--no-proxy-server",
                "--host-resolver-rules=MAP ops.example.com 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            ],
        });
        await Task.WhenAll(Enumerable.Range(1, 3).Select(ServesAsync));
    }

    /// <summary>Starts a server.</summary>
    public void Start(int server) => _servers[server] = ChildProcess.Start(
        Path.Combine(AppContext.BaseDirectory, "GrainKeeper.Silo"),
        [
            "serve", "--supervised", "--id", Text(server), "--config", Path.Combine(_directory.Path, "zoo.cfg"),
            "--set", "dataDir=" + Path.Combine(_directory.Path, Text(server)), "--set", "admin.serverPort=" + Text(Port(server, 3)),
        ]);

    /// <summary>Kills a server like <c>kill -9</c>.</summary>
    public Task KillAsync(int server) => _servers[server]!.KillAsync();

    /// <summary>Waits until a server serves.</summary>
    public Task ServesAsync(int server) => FourLetterWord.WaitUntilServingAsync(ClientPort(server), TimeSpan.FromSeconds(120), () => _servers[server]!.HasExited);

    /// <summary>Connects a client.</summary>
    public Task<GrainKeeperClient> ConnectAsync() => GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = ConnectString.Parse(string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{ClientPort(1)}")), ClusterId = "shop" });

    /// <summary>Opens a page of the dashboard of a server.</summary>
    public async Task<IPage> OpenAsync(int server, string path = "", int width = 1280, ColorScheme scheme = ColorScheme.Light)
    {
        var page = await _browser!.NewPageAsync(new() { BaseURL = AddressOf(server), ViewportSize = new() { Width = width, Height = 800 }, ColorScheme = scheme, ReducedMotion = ReducedMotion.Reduce });
        page.SetDefaultTimeout(30_000);
        await page.GotoAsync("/#/" + path);
        return page;
    }

    /// <summary>Opens a page through a proxy that asks for a password.</summary>
    public async Task<IPage> OpenAsync(Uri address, HttpCredentials credentials)
    {
        var page = await _browser!.NewPageAsync(new() { HttpCredentials = credentials });
        await page.GotoAsync(address.AbsoluteUri);
        return page;
    }

    /// <inheritdoc/>
    public async Task DisposeAsync()
    {
        if (_browser is not null)
        {
            await _browser.DisposeAsync();
        }

        _playwright?.Dispose();
        foreach (var server in _servers)
        {
            server?.Dispose();
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _directory.Dispose();

    private int Port(int server, int use) => _first + ((server - 1) * PortsPerServer) + use;

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
