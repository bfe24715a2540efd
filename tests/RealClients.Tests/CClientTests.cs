namespace GrainKeeper.RealClients.Tests;

/// <summary>ZooKeeper's own C client: a program that uses the library, and the client's command line.</summary>
[Collection(EnsembleCollection.Name)]
[Trait("Tier", "Full")]
public sealed class CClientTests(Ensemble ensemble)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(180);

    [Fact]
    public async Task C_client_keeps_its_session_when_its_server_is_killed()
    {
        using var directory = new TemporaryDirectory();
        var program = directory.Below("client");
        await ChildProcess.RunAsync("gcc", ["-Wall", "-O1", "-o", program, Ensemble.FileOf("c", "client.c"), "-lzookeeper_mt"]);

        using var client = ChildProcess.Start(program, [ensemble.Servers.Hosts, "/c-" + Guid.NewGuid().ToString("N")]);
        var (line, _) = await client.WaitForLineAsync(l => l.StartsWith("KILL ", StringComparison.Ordinal), Timeout);
        var killed = ensemble.KillServerAt(line["KILL ".Length..]);
        await client.WriteLineAsync("dead");

        Assert.True(await client.WaitForExitAsync(Timeout) == 0, client.Output);
        Assert.Contains("ok", client.Output.Split('\n'));
        await ensemble.Servers.WaitUntilServingAsync(killed);
    }

    [Fact]
    public async Task C_command_line_client_creates_reads_lists_and_deletes_nodes()
    {
        var root = "/cli-mt-" + Guid.NewGuid().ToString("N");
        using var client = ChildProcess.Start("/usr/lib/zookeeper/bin/cli_mt", [ensemble.Servers.Hosts]);
        var next = 0;

        async Task Expect(string line) => (_, next) = await client.WaitForLineAsync(l => l.Contains(line, StringComparison.Ordinal), Timeout, next);

        await Expect("Watcher SESSION_EVENT state = CONNECTED_STATE");
        foreach (var (command, answer) in new[]
        {
            ($"create {root}", "rc = 0"), ($"set {root} value", "rc = 0"), ($"get {root}", "value_len = 5"), ("ls /", root[1..]),
            ($"delete {root}", "rc = 0"), ($"get {root}", "rc = -101"),
        })
        {
            await client.WriteLineAsync(command);
            await Expect(answer);
        }

        await client.WriteLineAsync("quit");
        await client.WaitForExitAsync(Timeout);
    }
}
