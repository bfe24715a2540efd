using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Console.Tests;

/// <summary>Starts servers with the configurations that the manual prints, and checks the effect of each key.</summary>
public sealed partial class PrintedConfigurationTests
{
    private const string Administrator = "digest:super:password";
    private const string Digest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=";

    /// <summary>The other blocks, by a text that they contain.</summary>
    private static readonly (string Page, string Part, string TestedBy)[] Others =
    [
        ("from-zookeeper.md", "reconfigEnabled", "these lines are ZooKeeper's"),
        ("orleans.md", "\"Orleans\"", "Orleans.Tests: ProviderSettingTests"),
        ("production.md", "sslQuorum", nameof(FirstEnsembleTests)),
        ("production.md", "\"Servers\"", nameof(FirstEnsembleTests)),
        ("security.md", "DigestLoginModule", "Silo.Tests: SaslTests"),
        ("security.md", "Krb5LoginModule", "Silo.Tests: KerberosTests"),
        ("security.md", "\"Servers\"", "Client.Tests: SharingTests"),
    ];

    private static readonly (string Page, string Text)[] Blocks =
    [
        .. from file in Directory.GetFiles(Path.Combine(Repository.Root, "docs/use"), "*.md").Order()
           from Match block in Block().Matches(File.ReadAllText(file))
           select (Path.GetFileName(file), block.Groups["text"].Value),
    ];

    public static TheoryData<string, string> OfServers
    {
        get
        {
            var all = new TheoryData<string, string>();
            foreach (var (page, text) in Blocks.Where(block => !Others.Any(other => Is(block, other))))
            {
                all.Add(page, text);
            }

            return all;
        }
    }

    [Fact]
    public void Each_block_with_another_test_exists() =>
        Assert.All(Others, other => Assert.Single(Blocks, block => Is(block, other)));

    [Theory]
    [MemberData(nameof(OfServers))]
    [Trait("Tier", "Full")]
    public async Task Each_key_of_a_printed_configuration_takes_effect(string page, string text)
    {
        await using var servers = new ConfiguredServers();
        var (port, secret) = (LoopbackPorts.TakeRange(3), servers.Folder.Below("secret"));
        EnsembleSecret.Create(secret);
        var local = Line().Replace(text, m => $"{m.Groups["key"]}127.0.0.{m.Groups["id"]}:{port}:{port + 1}");
        local = new StringBuilder(Placeholder().Replace(local, Digest))
            .Replace(";2181", $";{port + 2}").Replace("=2181", $"={port + 2}").Replace(" 2181", $" {port + 2}")
            .Replace("/etc/grainkeeper/secret", secret).ToString();
        var keys = Setting().Matches(local).ToDictionary(m => m.Groups["key"].Value, m => m.Groups["value"].Value);
        string[] gk = ["-S", $"127.0.0.1:{port + 1}", "--cluster", keys.GetValueOrDefault("clusterId", "grainkeeper")];
        string[] administrator = keys.ContainsValue(Digest) ? ["--auth", Administrator] : [];
        List<ServerConfiguration> started = [];
        foreach (var id in Enumerable.Range(1, Line().Count(text)))
        {
            var (data, own) = (servers.Folder.Below($"data{id}"), $"clientPortAddress=127.0.0.{id}");
            started.Add(await servers.StartAsync(
                id,
                keys.TryGetValue("dataDir", out var printed)
                    ? local.Replace(printed, data, StringComparison.Ordinal)
                    : $"{local}\ndataDir={data}",
                keys.ContainsKey("admin.enableServer") ? [own] : [own, "admin.enableServer=false"]));
        }

        Assert.NotEmpty(started);
        var proof = administrator is [] ? ["--secret-file", secret] : administrator;
        var founding = keys.ContainsKey("explicitFounding") ? await RunAsync(["init", .. proof]) : null;
        await RunAsync("create", "/private", "ours", "digest:other:AAAAAAAAAAAAAAAAAAAAAAAAAAA=:cdrwa");
        var members = await RunAsync([.. administrator, "get", "/zookeeper/config"]);
        foreach (var (key, value) in keys)
        {
            var hasEffect = key switch
            {
                // The servers refuse a client that names another cluster.
                "clusterId" => started.TrueForAll(c => c.ClusterId == value),
                "dataDir" => Directory.Exists(servers.Folder.Below("data1", "trees", "root")),
                "secretFile" => started.TrueForAll(c => c.RequiresSecret && c.SecretFiles.Contains(secret)),
                "clientPort" => await ServesAsync(),
                "explicitFounding" => founding!.Contains("founded", StringComparison.Ordinal)
                    && started.TrueForAll(c => c.Replica.Zab.ExplicitFounding),
                "admin.enableServer" => started.TrueForAll(c => c.Clients.AdminPort is null),
                "DigestAuthenticationProvider.superDigest" =>
                    await RunAsync([.. administrator, "get", "/private"]) == "ours\n"
                    && (await Gk.RunAsync([.. gk, "get", "/private"])).Code == 1,
                _ when key.Replace("server.", null, StringComparison.Ordinal) is [>= '1' and <= '9'] id =>
                    IsMember(id, value) && (!value.Contains(';', StringComparison.Ordinal) || await ServesAsync()),
                _ => throw new NotSupportedException($"{page} prints {key}: add a check of its effect"),
            };
            Assert.True(hasEffect, $"{page}: {key}={value} has no effect\n{founding}{members}");
        }

        // A single server lists no members, but gk has used the address of its line.
        bool IsMember(string id, string line) => started.Count == 1
            || (members.Contains($"server.{id}={string.Join(':', line.Split(':', ';')[..3])}", StringComparison.Ordinal)
                && members.Contains($"witness={id}", StringComparison.Ordinal)
                    == line.EndsWith(":witness", StringComparison.Ordinal));

        async Task<bool> ServesAsync() =>
            (await FourLetterWord.AskAsync(port + 2, "srvr")).Contains("Mode: ", StringComparison.Ordinal);

        async Task<string> RunAsync(params string[] command)
        {
            var (code, output, error) = await Gk.RunAsync([.. gk, "--timeout", "90", .. command]);
            Assert.True(code == 0, $"gk {string.Join(' ', command)}: {output}{error}");
            return output;
        }
    }

    private static bool Is((string Page, string Text) block, (string Page, string Part, string TestedBy) other) =>
        block.Page == other.Page && block.Text.Contains(other.Part, StringComparison.Ordinal);

    /// <summary>JSON with a section of ours, a JAAS file, or consecutive indented lines <c>key=value</c>.</summary>
    [GeneratedRegex("""
        ^```json\n(?<text>[^`]*?"(GrainKeeper|Orleans)":[^`]*)```
        | (?<text>^\ {4}Server\ \{[^}]*\};)
        | (?<text>(^\ {4,}[A-Za-z][a-zA-Z0-9.]*=[^\s(][^\n]*\n){2,})
        """, RegexOptions.Multiline | RegexOptions.IgnorePatternWhitespace)]
    private static partial Regex Block();

    [GeneratedRegex("""(?<key>server\.(?<id>\d)=|"(?<id>\d)": ")[\w.]+:\d+:\d+""")]
    private static partial Regex Line();

    [GeneratedRegex("super:(DIGEST|…)|\\$\\(gk digest .*\\)")]
    private static partial Regex Placeholder();

    [GeneratedRegex(
        """^ +(?<key>[\w.]+)=(?<value>.*)|"(?<key>[\w.]+)": "?(?<value>[^\s",{]+)""", RegexOptions.Multiline)]
    private static partial Regex Setting();
}
