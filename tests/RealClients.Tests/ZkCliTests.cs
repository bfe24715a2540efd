using System.Text.RegularExpressions;
using GrainKeeper.Client;

namespace GrainKeeper.RealClients.Tests;

/// <summary>ZooKeeper's command line client: the same script gives the same output with a real ZooKeeper and with this ensemble.</summary>
[Collection(EnsembleCollection.Name)]
[Trait("Tier", "Full")]
public sealed partial class ZkCliTests(Ensemble ensemble, ZooKeeperWithQuotas reference) : IClassFixture<ZooKeeperWithQuotas>
{
    private const string Script = """
        create /cli one
        get /cli
        set /cli two
        get -s /cli
        stat /cli
        set -v 0 /cli three
        create -s /cli/n- first
        create -s /cli/n- second
        create -e /cli/mine mine
        create -c /cli/container
        create /cli/none/below x
        create /cli again
        ls /cli
        ls -s /cli
        ls -R /cli
        getAllChildrenNumber /cli
        getEphemerals /cli
        getAcl /cli
        whoami
        addauth digest user:password
        setAcl /cli/n-0000000000 auth:user:password:cdrwa
        getAcl /cli/n-0000000000
        setAcl /cli/n-0000000000 nonsense:x:r
        stat -w /cli
        set /cli three
        ls -w /cli
        create /cli/c x
        addWatch -m PERSISTENT_RECURSIVE /cli
        set /cli/c y
        removewatches /cli
        sync /cli
        delete -v 7 /cli/c
        delete /cli
        deleteall /cli
        ls /cli
        delete /none
        create -e /told told
        stat -w /told
        set /told all
        """;

    /// <summary>The last event of <see cref="Script"/>. The test waits for it, because zkCli ends without waiting for the thread that prints events.</summary>
    private const string LastEvent = "type:NodeDataChanged path:/told";

    private const string QuotaScript = """
        create /quota 12345
        listquota /quota
        setquota -n 2 /quota
        setquota -N 3 /quota
        setquota -B 20 /quota
        listquota /quota
        create /quota/a 12345
        create /quota/b 12345
        create /quota/c x
        listquota /quota
        set /quota/a 1234567890
        set /quota/a 12345678901
        delete /quota/b
        create /quota/c 123456
        create /quota/c 12345
        setquota -b 100 /quota
        listquota /quota
        delquota -N /quota
        listquota /quota
        create /quota/d
        delquota -n /quota
        delquota -b /quota
        delquota -B /quota
        listquota /quota
        set /quota/a 123456789012345678901234567890
        delquota /quota
        listquota /quota
        ls -R /zookeeper/quota
        setquota -n 1 /quota/none
        setquota -n 1 /quota
        setquota -n 1 /quota/a
        delquota /quota
        deleteall /quota
        quit

        """;

    [Fact]
    public async Task zkCli_output_is_same_as_with_ZooKeeper()
    {
        var expected = await WatchAsync(reference.Host);

        Assert.Equal(expected, await WatchAsync(ensemble.Servers.Hosts));
        Assert.Contains("Node already exists: /cli", expected, StringComparison.Ordinal);
        Assert.Contains("type:NodeDataChanged path:/cli/c", expected, StringComparison.Ordinal);
    }

    [Fact]
    public async Task zkCli_quota_commands_behave_as_with_ZooKeeper()
    {
        var expected = await RunAsync(reference.Host, QuotaScript);

        Assert.Equal(expected, await RunAsync(ensemble.Servers.Hosts, QuotaScript));
        Assert.Equal(3, expected.Split("Quota has exceeded").Length - 1);
        Assert.Contains("Output quota for /quota count=2,bytes=-1=;byteHardLimit=20;countHardLimit=3", expected, StringComparison.Ordinal);
        await ensemble.Servers.WaitForOutputAsync("Quota exceeded: /quota [current count=3, softCountLimit=2]");
    }

    [Fact]
    public async Task zkCli_works_below_a_chroot()
    {
        var chroot = "/chroot-" + Guid.NewGuid().ToString("N");
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = ConnectString.Parse(ensemble.Servers.Gateways) });
        await client.CreateAsync(chroot);

        var printed = await RunAsync(ensemble.Servers.Hosts + chroot, "create /below y\nget /below\nls /\nquit\n");

        Assert.Contains("Created /below\n", printed, StringComparison.Ordinal);
        Assert.Contains("\ny\n[below]", printed, StringComparison.Ordinal);
        await client.SyncAsync(chroot);
        Assert.Equal(["below"], (await client.GetChildrenAsync(chroot)).Names);
    }

    [Fact]
    public async Task Java_client_authenticates_by_SASL_with_standard_JAAS_file()
    {
        using var client = ZkCli.StartAs(ensemble.JaasFile, ensemble.Servers.Hosts);
        await client.ConnectedAsync("SaslAuthenticated");
        var printed = await client.FinishAsync("create /java-sasl x auth::cdrwa\ngetAcl /java-sasl\nwhoami\ndelete /java-sasl\nquit\n");

        Assert.Contains("'sasl,'bob\n: cdrwa\n", printed, StringComparison.Ordinal);
        Assert.Contains("sasl: bob\n", printed, StringComparison.Ordinal);
    }

    private static async Task<string> WatchAsync(string hosts)
    {
        using var client = ZkCli.Start(hosts);
        await client.ConnectedAsync("SyncConnected");
        await client.ExpectAsync(Script, LastEvent);
        return Normalise(await client.FinishAsync("quit\n"));
    }

    private static async Task<string> RunAsync(string hosts, string script)
    {
        using var client = ZkCli.Start(hosts);
        await client.ConnectedAsync("SyncConnected");
        return Normalise(await client.FinishAsync(script));
    }

    /// <summary>
    /// Removes the log, times, zxids and sessions, and moves events to the end, because a separate thread prints them. Also removes the last event, that of closing zkCli itself,
    /// because zkCli ends without waiting for that thread.
    /// </summary>
    private static string Normalise(string output)
    {
        var lines = output.Split('\n').SkipWhile(l => !l.Contains("state:SyncConnected type:None", StringComparison.Ordinal)).Skip(1)
            .Where(l => !LogLine().IsMatch(l) && !l.Contains("state:Closed type:None", StringComparison.Ordinal) && l.Trim().Length > 0)
            .OrderBy(l => l.StartsWith("WatchedEvent", StringComparison.Ordinal));
        return Varying().Replace(string.Join('\n', lines), "$1 = …") + "\n";
    }

    [GeneratedRegex(@"^\d{4}-\d\d-\d\d |^\[zk: |^JLine|^log4j|^WATCHER::$|^\s+at ")]
    private static partial Regex LogLine();

    [GeneratedRegex(@"\b([cmp]Zxid|[cmp]zxid|[cm]time|ephemeralOwner) = [^\n]*")]
    private static partial Regex Varying();
}
