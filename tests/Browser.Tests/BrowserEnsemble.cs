using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Microsoft.Playwright;

namespace GrainKeeper.Browser.Tests;

/// <summary>Three real servers and a browser, shared by all tests.</summary>
public sealed class BrowserEnsemble : IAsyncLifetime, IDisposable
{
    /// <summary>The administrator's token.</summary>
    public const string Token = "the token of the browser tests";

    /// <summary>The administrator's name and password.</summary>
    public const string Administrator = "super:tea";

    private const string Chromium = "/usr/bin/chromium";
    private readonly TemporaryDirectory _directory = new();
    private readonly Ensemble _servers;
    private IPlaywright? _playwright;
    private IBrowser? _browser;

    public BrowserEnsemble() => _servers = new Ensemble(
        3,
        "clusterId=shop",
        "admin.enableServer=true",
        "admin.hostNames=ops.example.com",
        "DigestAuthenticationProvider.superDigest=super:4fVns0y66MYxQDu7T3JaJpSI8qg=",
        "admin.tokenFile=" + _directory.Below("token"))
    {
        SettingsOf = server => [$"admin.serverPort={_servers!.AdminPort(server)}"],
    };

    /// <summary>Returns the URL of a server's dashboard.</summary>
    public string AddressOf(int server) => $"http://127.0.0.1:{_servers.AdminPort(server)}/";

    /// <summary>Returns a server's port for ZooKeeper clients.</summary>
    public int ClientPort(int server) => _servers.ClientPort(server);

    /// <inheritdoc/>
    public async Task InitializeAsync()
    {
        File.WriteAllText(Path.Combine(_directory.Path, "token"), Token);
        await _servers.StartAllAsync();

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
    public void Start(int server) => _servers.Start(server);

    /// <summary>Kills a server like <c>kill -9</c>.</summary>
    public Task KillAsync(int server) => _servers.KillAsync(server);

    /// <summary>Sends a signal to a server.</summary>
    public void Signal(int server, int signal) => _servers[server].Signal(signal);

    /// <summary>Waits until a server serves.</summary>
    public Task ServesAsync(int server) => FourLetterWord.WaitUntilServingAsync(ClientPort(server), TimeSpan.FromSeconds(120), () => _servers[server]!.HasExited);

    /// <summary>Waits until all servers serve, and returns their leader.</summary>
    public Task<int> AllServeAsync() => _servers.AllServeAsync();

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
        await _servers.DisposeAsync();
    }

    /// <inheritdoc/>
    public void Dispose() => _directory.Dispose();
}
