using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests <c>gk verify</c>, which gets no server.</summary>
public sealed class VerifyTests
{
    private const string Content = """
        {"gk":"backup","version":3,"time":"T","trees":[{"tree":"root","zxid":"0x9"},{"tree":"shop","zxid":"0x2"}]}
        {"gk":"export","version":3,"tree":"root","from":"/","time":"T","zxid":"0x9"}
        {"path":"/"}
        {"path":"/zookeeper/quota/a"}
        {"gk":"end","nodes":2,"ephemerals":0,"unreadable":0}
        {"gk":"export","version":3,"tree":"shop","from":"/","time":"T","zxid":"0x2"}
        {"path":"/"}
        {"path":"/a","data":"b3Blbg==","kind":"container"}
        {"path":"/a/b","acl":[{"perms":"r","scheme":"digest","id":"u:h"}]}
        {"gk":"end","nodes":3,"ephemerals":0,"unreadable":0}

        """;

    [Fact]
    public async Task Intact_backup_is_described()
    {
        const string Text = """
            - is intact: 5 nodes, made at T
            tree root after 0x9: 2 nodes, 0 bytes of data
            tree shop after 0x2: 3 nodes, 4 bytes of data

            """;
        const string Json = """{"file":"-","time":"T","format":3,"nodes":5,"trees":["""
            + """{"tree":"root","zxid":"0x9","nodes":2,"dataBytes":0},"""
            + """{"tree":"shop","zxid":"0x2","nodes":3,"dataBytes":4}]}""";

        Assert.Equal((0, Text, string.Empty), await Gk.RunAsync(["verify", "-"], Seal(Content)));
        var (code, output, _) = await Gk.RunAsync(["verify", "-", "--output", "json"], Seal(Content));
        Assert.Equal((0, Json), (code, string.Concat(output.Where(c => !char.IsWhiteSpace(c)))));
    }

    [Fact]
    public async Task Every_truncation_and_changed_byte_is_found()
    {
        using var directory = new TemporaryDirectory();
        var (file, whole) = (directory.Below("backup"), Encoding.UTF8.GetBytes(Seal(Content)));
        var damaged = Enumerable.Range(0, whole.Length)
            .SelectMany(i => new byte[][] { whole[..i], [.. whole[..i], (byte)(whole[i] ^ 1), .. whole[(i + 1)..]] })
            .Append(Encoding.UTF8.GetBytes(Seal(Content).ReplaceLineEndings("\r\n")));
        foreach (var bytes in damaged)
        {
            await File.WriteAllBytesAsync(file, bytes);
            await using var stream = File.OpenRead(file);
            await Assert.ThrowsAsync<FormatException>(() => Backups.BackupVerifier.VerifyAsync(stream, default));
        }
    }

    [Theory]
    [InlineData("\"backup\",\"version\":3", "\"backup\",\"version\":9", "the backup has format version 9")]
    [InlineData("{\"tree\":\"shop\",\"zxid\":\"0x2\"}", "null", "line 1 does not list")]
    [InlineData("{\"tree\":\"shop\"", "{\"tree\":\"a b\"", "line 1 does not list")]
    [InlineData("0x2\"}]", "x\"}]", "tree shop: the zxid x")]
    [InlineData("0x2\"}]", "0x2\"},{\"tree\":\"more\",\"zxid\":\"0x1\"}]", "tree more: the file does not start")]
    [InlineData("\"nodes\":3", "\"nodes\":4", "tree shop: line 10: expected the last line")]
    [InlineData("b3Blbg==", "?", "tree shop: line 8: the member 'data'")]
    [InlineData("container", "other", "tree shop: node /a: kind 'other'")]
    [InlineData("u:h", "u:x", "tree shop: node /a/b: its ACL has 'u:x'")]
    [InlineData("/a/b", "/c/b", "tree shop: node /c/b: its parent does not precede it")]
    public async Task Content_that_a_restore_refuses_fails_despite_its_checksum(string old, string wrong, string text)
    {
        var backup = Seal(Content.Replace(old, wrong, StringComparison.Ordinal));

        var (code, output, error) = await Gk.RunAsync(["verify", "-"], backup);

        Assert.Equal((1, string.Empty), (code, output));
        Assert.StartsWith($"gk: -: {text}", error, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("missing.gk", "the file missing.gk does not exist")]
    [InlineData(".", ". is a directory")]
    public async Task Name_without_a_file_is_a_usage_error(string name, string problem) => Assert.Equal(
        (2, string.Empty, $"gk: {problem}: name a file written by 'gk backup'\n"), await Gk.RunAsync(["verify", name]));

    private static string Seal(string content)
    {
        var hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(content)));
        return content + $$"""{"gk":"backup-end","sha256":"{{hash}}"}""" + "\n";
    }
}
