using System.Text;
using System.Text.Json.Nodes;
using GrainKeeper.Client;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.History;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests;

public sealed class TerminalTextTests(SharedSilo silo) : IClassFixture<SharedSilo>
{
    private const string Foreign = "a\e[8m\u009b\r\u202e\nz";
    private const string Name = "n\u202e";
    private const string Long = "0123456789012345678901234567890123456789";

    [Theory]
    [InlineData("getAcl /" + Name, @"digest:a\u001b[8m\u009b\r\u202e\nz:")]
    [InlineData("history / -r", @"\u001b")]
    [InlineData("get /" + Name, "a\\u001b[8m\\u009b\\r\\u202e\nz")]
    [InlineData("get -o json /" + Name, @"n\u202e")]
    [InlineData("ls /", @"n\u202e")]
    [InlineData("ls / -R", @"n\u202e")]
    [InlineData("ls / --data", @"\u202e\nz")]
    [InlineData("export / -", @"n\u202e")]
    [InlineData("tree /", @"n\u202e")]
    [InlineData("whoami --auth digest:" + Foreign + ":pw", @"\u202e\nz")]
    [InlineData("get /" + Foreign, "\\u202e\n  z")]
    public async Task Foreign_text_reaches_the_screen_as_text(string command, string expected)
    {
        string[] args = ["-S", await FillAsync(), "--cluster", TestSilo.Cluster, .. command.Split(' ')];
        var (_, output, error) = await Gk.RunAsync(args, interactive: true);
        Assert.Contains(expected, output + error, StringComparison.Ordinal);
        Assert.DoesNotMatch("\e\\[8m|[\u009b\u202e]|\r[^\n]", output + error);
    }

    [Fact]
    public async Task Scripts_get_data_and_names_unchanged()
    {
        var servers = await FillAsync();
        Assert.Equal(Foreign, (await SharedSilo.RunAsync(servers, ["get", "/" + Name, "--raw"])).Output);
        Assert.Equal(Name + "\n", (await SharedSilo.RunAsync(servers, ["ls", "/"])).Output);
        Assert.Equal(Foreign, (string?)JsonNode.Parse($"\"{TerminalText.Escape(Foreign)}\""));
    }

    [Fact]
    public void Drawing_is_filtered_even_if_its_command_does_not_escape()
    {
        using var output = new MemoryStream();
        new Terminal(() => Stream.Null, output, TextWriter.Null, false).Render(new Spectre.Console.Text("a\eb"));
        Assert.Equal(@"a\u001bb", Encoding.UTF8.GetString(output.ToArray()));
    }

    [Theory]
    [InlineData("a b", "a\nb", @"'a b' 'a\nb'")]
    [InlineData(@"\n", "\n", @"'\\n' '\n'")]
    [InlineData(Long + ",\n  a: 1,\n  b: 2\n", Long + ",\n  a: 7,\n  b: 2\n", "'…a: 1,…' '…a: 7,…'")]
    [InlineData("v=1," + Long + ",n=2", "v=2," + Long + ",n=3", "'v=1,…' 'v=2,…'; '…n=2' '…n=3'")]
    [InlineData(Long + ",a,c", Long + ",a,b,c", "(nothing) '…b,…'")]
    [InlineData(Long + ",a,b,c", Long + ",a,c", "'…b,…' (nothing)")]
    [InlineData(Long, Long + "\n", @"'…01234567890123456789' '…01234567890123456789\n'")]
    [InlineData(Long + ",a", Long + ", aa", "'…a' '… aa'")]
    [InlineData("H=a;" + Long + ";P=5", "H=b;" + Long + ";P=500", "'H=a;…' 'H=b;…'; '…P=5' '…P=500'")]
    [InlineData("a", "b" + Long, "'a' 'b0123456789012345678901234567890…';  (more: see -o json)")]
    [InlineData(Long, Long, "'01234567890123456789012345678901…' (unchanged)")]
    [InlineData("\u00ffab", "\u00ffac", "(3 bytes) at 2: 62 (3 bytes) at 2: 63")]
    public void History_shows_where_data_differs(string before, string after, string expected) =>
        Assert.Equal(expected, string.Join("; ", Compare(before, after).Select(p => $"{p.From} {p.To}")));

    [Fact]
    public void Different_data_never_looks_the_same()
    {
        for (var seed = 0; seed < 5_000; seed++)
        {
            var random = new Random(seed);
            var letters = new string("a "[seed % 2], random.Next(200)) + "b,\n\t ";
            var before = random.GetString(letters, random.Next(200));
            var after = before.Insert(random.Next(before.Length + 1), random.GetString("ab,\n ", random.Next(1, 4)));
            Assert.True(Compare(before, after).Exists(p => p.From != p.To && p.From.Length > 0), $"seed {seed}");
        }
    }

    private static List<(string From, string To)> Compare(string before, string after) =>
        DataExcerpts.Of(Encoding.Latin1.GetBytes(before), Encoding.Latin1.GetBytes(after));

    private async Task<string> FillAsync()
    {
        var servers = await silo.NewChrootAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(servers));
        await client.CreateAsync("/" + Name, Foreign);
        await client.SetAclAsync("/" + Name, new([.. AclList.Open, new(Permissions.Read, "digest", Foreign + ":h")]));
        return servers;
    }
}
