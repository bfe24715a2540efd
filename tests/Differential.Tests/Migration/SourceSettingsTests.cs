using System.Collections.Frozen;

namespace GrainKeeper.Differential.Tests.Migration;

/// <summary>Tests that <c>gk migrate check</c> finds the settings of a real ZooKeeper.</summary>
[Collection(ServersCollection.Name)]
[Trait("Tier", "Full")]
public sealed class SourceSettingsTests : IDisposable
{
    private static readonly string[] _keys =
    [
        "skipACL=yes", "extendedTypesEnabled=true", "sasl.jaasFile", "set jute.maxbuffer", "minSessionTimeout=3900",
        "4lw.commands.whitelist", "maxClientCnxns=0",
    ];

    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Check_names_each_setting_that_only_ZooKeeper_has()
    {
        var jaas = _directory.Below("jaas.conf");
        await File.WriteAllTextAsync(
            jaas, "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob=\"secret\"; };");
        using var zooKeeper = await RealZooKeeper.StartAsync(
            _directory.Below("zookeeper"),
            [
                "zookeeper.skipACL=yes", "zookeeper.extendedTypesEnabled=true", "jute.maxbuffer=2000000",
                "java.security.auth.login.config=" + jaas,
            ],
            ["minSessionTimeout=3900"]);
        await using var plain = await TestSilo.StartNewAsync(ttlNodes: false, withClientPort: true);
        await using var alike = await TestSilo.StartNewAsync(withClientPort: true, change: c => c with
        {
            Replica = c.Replica with { SkipAcl = true, MaxFrame = 2_000_000, MinSessionTimeout = 3_900 },
            Clients = c.Clients with { MaxConnectionsPerAddress = 0, FourLetterWords = FrozenSet.Create("*") },
        });

        Assert.Equal(_keys, await NamedKeysAsync(plain, zooKeeper.Port));
        Assert.Equal(["sasl.jaasFile"], await NamedKeysAsync(alike, zooKeeper.Port));
    }

    private static async Task<IEnumerable<string>> NamedKeysAsync(TestSilo ours, int source)
    {
        var (_, output, _) = await Gk.RunAsync(
            ours, ["--auth", TestSilo.Administrator, "migrate", "check", $"127.0.0.1:{source}", "--quick"]);
        return _keys.Where(key => output.Contains(key, StringComparison.Ordinal));
    }
}
