using System.Globalization;
using System.Text.Json;

namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>A ZooKeeper ensemble and an ensemble of this product, between which <c>gk migrate</c> moves clients.</summary>
internal sealed class Move : IAsyncDisposable
{
    private const string SuperDigest = "DigestAuthenticationProvider.superDigest=" + ZooKeeperEnsemble.SuperDigest;

    /// <summary>The time in ms for a command and its repetitions while servers are killed, or have just been.</summary>
    private const int StepTimeout = 180_000;

    private readonly TemporaryDirectory _directory;
    private readonly PortForward[] _firewall;
    private readonly string[] _followOptions;
    private int _exports;

    private Move(TemporaryDirectory directory, ZooKeeperEnsemble zooKeeper, DevEnsemble ours, string[] followOptions)
    {
        (_directory, ZooKeeper, Ours, _followOptions) = (directory, zooKeeper, ours, followOptions);
        _firewall = [.. Enumerable.Range(1, zooKeeper.Count).Select(server => new PortForward(zooKeeper.Port(server)))];
    }

    /// <summary>ZooKeeper's servers.</summary>
    public ZooKeeperEnsemble ZooKeeper { get; }

    /// <summary>The servers of this product.</summary>
    public DevEnsemble Ours { get; private set; }

    /// <summary>Whether servers are killed, so that commands may have to be repeated.</summary>
    public bool IsDisturbed { get; set; }

    /// <summary>The connect string of clients that can move.</summary>
    public string Hosts => $"{ZooKeeper.Hosts},{Ours.Hosts}";

    /// <summary>Like <see cref="Hosts"/>, but the connections to ZooKeeper pass through a firewall that the test can close.</summary>
    public string FilteredHosts => $"{string.Join(',', _firewall.Select(f => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{f.Port}")))},{Ours.Hosts}";

    /// <summary>Starts both ensembles.</summary>
    public static async Task<Move> StartAsync(
        TemporaryDirectory directory, ZooKeeperEnsemble zooKeeper, int servers, PeerSecurity? security, string setting)
    {
        var starting = zooKeeper.StartAsync();
        var ours = await DevEnsemble.StartAsync(
            servers, directory.Below("ours"), [SuperDigest, setting, .. security?.Settings ?? []]);
        try
        {
            await starting;
            return new Move(directory, zooKeeper, ours, security is null ? [] : PeerSecurity.FollowOptions);
        }
        catch
        {
            ours.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Runs a <c>gk</c> command, which must succeed. If <see cref="IsDisturbed"/> is set, the first attempt is
    /// interrupted at a random time, and the command is then repeated until it succeeds.
    /// </summary>
    /// <returns>Its output.</returns>
    public async Task<string> GkAsync(params string[] args)
    {
        if (IsDisturbed)
        {
            using var interruption = new CancellationTokenSource(Random.Shared.Next(2_000));
            await RunAsync(args, interruption.Token);
        }

        return await GkAsync(IsDisturbed ? StepTimeout : 0, args);
    }

    private async Task<string> GkAsync(int timeout, string[] args)
    {
        var (code, output, error) = (0, string.Empty, string.Empty);
        await Eventually.Is(
            async () => ((code, output, error) = await RunAsync(args)).Item1 == 0, () => $"gk {string.Join(' ', args)}: {code}\n{output}\n{error}\n{Ours.Output}\n{ZooKeeper.Log}", timeout);
        return output;
    }

    private Task<(int Code, string Output, string Error)> RunAsync(string[] args, CancellationToken token = default)
    {
        const string Administrator = "digest:" + ZooKeeperEnsemble.Administrator;
        string[] auth = args is ["migrate", "check" or "compare" or "switch" or "copy", ..] ? ["--source-auth", Administrator] : [];
        return Gk.RunAsync(["--server", Ours.Gateways, "--auth", Administrator, .. args, .. auth], token: token);
    }

    /// <summary>Makes the new servers copy ZooKeeper's data and follow its changes.</summary>
    public async Task FollowAsync()
    {
        Assert.Contains("following 127.0.0.1 at 0x", await GkAsync(["migrate", "follow", ZooKeeper.Hosts, "--replace", "--yes", .. _followOptions]), StringComparison.Ordinal);
        Assert.Contains("transactions behind", await GkAsync("migrate", "status"), StringComparison.Ordinal);
    }

    /// <summary>Moves all clients to this product.</summary>
    public async Task SwitchAsync() => Assert.Contains("serving without ZooKeeper", await GkAsync("migrate", "switch", "--yes"), StringComparison.Ordinal);

    /// <summary>Moves all clients to this product without a <c>reconfig</c>: ZooKeeper refuses its clients, and is stopped when the new servers have everything.</summary>
    public async Task StopAndSwitchAsync()
    {
        Array.ForEach(_firewall, f => f.IsClosed = true);

        // Restarts ZooKeeper twice without a write. Some of the new servers then still have the zxid of the last
        // transaction, and others that of the start of the epoch.
        for (var start = 0; start < 2; start++)
        {
            ZooKeeper.Dispose();
            await ZooKeeper.StartAsync();
        }

        await Eventually.Is(async () => await RunAsync(["migrate", "status"]) is (0, var output, _) && output.Contains(", 0 transactions behind", StringComparison.Ordinal), () => Ours.Output);
        ZooKeeper.Dispose();
        Assert.Contains("serving without ZooKeeper", await GkAsync("migrate", "switch", "--stopped", "--yes"), StringComparison.Ordinal);
        Array.ForEach(_firewall, f => f.IsClosed = false);
    }

    /// <summary>Moves all clients back to ZooKeeper, whose servers start with the data of this product.</summary>
    public async Task GoBackAsync()
    {
        ZooKeeper.Dispose();

        // Waits for all servers, because one that is being restarted could survive when the ensemble is killed below.
        await Task.WhenAll(Enumerable.Range(1, Ours.Servers).Select(Ours.WaitUntilServingAsync));
        await GkAsync("migrate", "back");
        Ours.Dispose();
        var exports = new List<(long Zxid, string Directory)>();
        for (var server = 1; server <= Ours.Servers; server++)
        {
            var target = _directory.Below($"export{++_exports}");
            var data = Path.Combine(Ours.Directory, server.ToString(CultureInfo.InvariantCulture));

            // Retries, because the killed server may still lock its directory for a moment.
            var report = JsonDocument.Parse(await GkAsync(StepTimeout, ["migrate", "back", "--from", data, "--to", target, "-o", "json"])).RootElement;
            Assert.Empty(report.GetProperty("warnings").EnumerateArray());
            exports.Add((Convert.ToInt64(report.GetProperty("zxid").GetString(), 16), target));
        }

        ZooKeeper.Replace(Path.Combine(exports.Max().Directory, "version-2"));
        await ZooKeeper.StartAsync();
    }

    /// <summary>Waits until ZooKeeper has deleted the ephemeral nodes of the stopped clients.</summary>
    public Task WaitForExpiryAsync() => FourLetterWord.WaitForAnswerAsync(
        ZooKeeper.Port(1), "mntr", "zk_ephemerals_count\t0\n", TimeSpan.FromMilliseconds(2 * StepTimeout), () => false);

    /// <summary>Copies ZooKeeper's nodes. Repeats that if a node changes, as when sessions expire.</summary>
    /// <returns>The report in JSON.</returns>
    public async Task<string> CopyAsync(string target)
    {
        (int Code, string Output, string Error) result = (0, string.Empty, string.Empty);
        await Eventually.Is(
            async () => !(result = await RunAsync(["migrate", "copy", ZooKeeper.Hosts, target, "-o", "json"]))
                .Error.Contains("was changed during the copy", StringComparison.Ordinal),
            () => result.Error,
            2 * StepTimeout);
        Assert.True(result.Code == 0, result.Error);
        return result.Output;
    }

    /// <summary>Starts servers of this product without data.</summary>
    public async Task RestartOursAsync() => Ours = await Ours.StartAgainAsync();

    public async ValueTask DisposeAsync()
    {
        Ours.Dispose();
        foreach (var port in _firewall)
        {
            await port.DisposeAsync();
        }
    }
}
