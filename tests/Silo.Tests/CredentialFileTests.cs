using System.Text;

namespace GrainKeeper.Silo.Tests;

/// <summary>Files with a token, a secret or a connection string, as users save them.</summary>
public sealed class CredentialFileTests : IDisposable
{
    private const string Token = "0123456789abcdef";

    private readonly TemporaryConfiguration _configuration = TemporaryConfiguration.With("clientPort=2181\n");

    public void Dispose() => _configuration.Dispose();

    [Theory]
    [InlineData("utf-8")]
    [InlineData("utf-16")]
    [InlineData("utf-16BE")]
    public void Token_is_the_text_that_an_editor_shows(string encoding)
    {
        var path = Save(Marked(Encoding.GetEncoding(encoding), $" {Token}\r\n"));

        Assert.Equal(Token, Encoding.UTF8.GetString(_configuration.Load(["admin.tokenFile=" + path]).Admin.Token.Span));
    }

    [Theory]
    [InlineData("\nsecond line")]
    [InlineData("\u00e9")]
    public void Token_that_no_header_can_carry_is_refused(string rest)
    {
        var path = Save(Encoding.Latin1.GetBytes(Token + rest));

        var error = Assert.Single(_configuration.Errors(["admin.tokenFile=" + path]));

        Assert.Equal("the file is not one line of text, so no request can send it", error.What);
    }

    [Fact]
    public void Secret_keeps_its_bytes_and_a_warning_names_UTF_16()
    {
        var content = Marked(Encoding.Unicode, Token);

        var loaded = _configuration.Load(["secretFile=" + Save(content)]);

        Assert.Equal(content, loaded.Secret.ToArray());
        Assert.Contains(loaded.Warnings, w => w.What.StartsWith("is in UTF-16", StringComparison.Ordinal));
    }

    [Fact]
    public void Connection_string_that_is_not_UTF_8_is_refused()
    {
        var path = Save(Encoding.Latin1.GetBytes("Host=db;Password=caf\u00e9"));

        var error = Assert.Single(
            _configuration.Errors(["secret=" + Token, "transactions.postgres.orders.file=" + path]));

        Assert.Equal($"the file cannot be read: {path} is not UTF-8: save it as UTF-8", error.What);
    }

    private static byte[] Marked(Encoding encoding, string text) => [.. encoding.Preamble, .. encoding.GetBytes(text)];

    private string Save(byte[] content)
    {
        var path = Path.Combine(_configuration.Directory, "file");
        File.WriteAllBytes(path, content);
        return path;
    }
}
