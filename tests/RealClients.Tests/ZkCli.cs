namespace GrainKeeper.RealClients.Tests;

/// <summary>ZooKeeper's command line client, driven line by line.</summary>
internal sealed class ZkCli : IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(180);
    private const string Flags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";
    private readonly ChildProcess _client;
    private int _next;

    private ZkCli(ChildProcess client) => _client = client;

    public static ZkCli Start(string hosts, params string[] options) => StartWith(Flags, hosts, options);

    /// <summary>Starts a client that authenticates by SASL.</summary>
    public static ZkCli StartAs(string jaasFile, string hosts) => StartWith($"{Flags} -Djava.security.auth.login.config={jaasFile}", hosts);

    /// <summary>Waits until the client is connected.</summary>
    /// <param name="state"><c>SyncConnected</c> or <c>ConnectedReadOnly</c>.</param>
    public Task ConnectedAsync(string state) => WaitForOutputAsync(l => l.Contains($"state:{state} type:None", StringComparison.Ordinal));

    /// <summary>Enters a command, and waits for a line that contains a text.</summary>
    public async Task ExpectAsync(string command, string text)
    {
        await _client.WriteLineAsync(command);
        await WaitForOutputAsync(l => l.Contains(text, StringComparison.Ordinal) && !l.Contains(command, StringComparison.Ordinal));
    }

    /// <summary>Enters commands, the last of which ends the client.</summary>
    /// <returns>The complete output.</returns>
    public async Task<string> FinishAsync(string script)
    {
        await _client.WriteLineAsync(script);
        await _client.WaitForExitAsync(Timeout);
        return _client.Output;
    }

    public void Dispose() => _client.Dispose();

    private static ZkCli StartWith(string flags, string hosts, params string[] options) => new(ChildProcess.Start(
        "/bin/sh", ["-c", "exec /usr/share/zookeeper/bin/zkCli.sh \"$@\" 2>&1", "zkCli.sh", .. options, "-server", hosts], environment: [("CLIENT_JVMFLAGS", flags)]));

    private async Task WaitForOutputAsync(Func<string, bool> matches) => (_, _next) = await _client.WaitForLineAsync(matches, Timeout, _next);
}
