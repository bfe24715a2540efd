namespace GrainKeeper.Client.Tests;

public sealed class ConnectStringTests
{
    [Theory]
    [InlineData("localhost:3888", "localhost:3888", "")]
    [InlineData("localhost", "localhost:3888", "")]
    [InlineData("a:1,b:2, c:3", "a:1,b:2,c:3", "")]
    [InlineData("a:1,b:2/app", "a:1,b:2", "/app")]
    [InlineData("a:1/app/part", "a:1", "/app/part")]
    [InlineData("a:1/", "a:1", "")]
    [InlineData("a:1/app/", "a:1", "/app")]
    [InlineData("a:1//app", "a:1", "/app")]
    [InlineData("a:1,/app", "a:1", "/app")]
    [InlineData("a:1,,b:2,", "a:1,b:2", "")]
    [InlineData("a:1/app,b:2/app/", "a:1,b:2", "/app")]
    [InlineData("a:1/,b:2/", "a:1,b:2", "")]
    [InlineData(" a:1 , b:2 /app \r\n", "a:1,b:2", "/app")]
    [InlineData("a:1,\n  b:2,\n", "a:1,b:2", "")]
    [InlineData("a:1,A:1,a:1", "a:1", "")]
    [InlineData("a:1/x,y", "a:1", "/x,y")]
    [InlineData("[::1]:30001,10.0.0.1:65535/x", "[::1]:30001,10.0.0.1:65535", "/x")]
    [InlineData("[fe80::1]", "[fe80::1]:3888", "")]
    [InlineData("tcp://a:1", "a:1", "")]
    [InlineData("zk://a:1,b:2/app", "a:1,b:2", "/app")]
    [InlineData("tcp://a:1,TCP://[::1]:2/", "a:1,[::1]:2", "")]
    [InlineData("zookeeper://a/app/part", "a:3888", "/app/part")]
    public void Parse_returns_servers_and_chroot(string text, string servers, string chroot)
    {
        var parsed = ConnectString.Parse(text);
        Assert.Equal((servers, chroot), (string.Join(',', parsed.Servers), parsed.Chroot));
        Assert.Equal(parsed.ToString(), ConnectString.Parse(parsed.ToString()).ToString());
    }

    [Theory]
    [InlineData("", "names no host")]
    [InlineData("/app", "names no host")]
    [InlineData("a b:1", "names no host")]
    [InlineData(":1", "names no host")]
    [InlineData("a:", "is not a port")]
    [InlineData("a:0", "is not a port")]
    [InlineData("a:65536", "is not a port")]
    [InlineData("a:-1", "is not a port")]
    [InlineData("a:1x", "is not a port")]
    [InlineData("::1:3888", "[address]:port")]
    [InlineData("[::1", "[address]:port")]
    [InlineData("[::1]3888", "[address]:port")]
    [InlineData("a:1/app//part", "empty segment")]
    [InlineData(",", "names no host")]
    [InlineData("a:1/app,b:2/other", "one node")]
    [InlineData("a:1/app,b:2", "one node")]
    [InlineData("a:1/app/..", "relative segment")]
    [InlineData("http://a:1", "write only host:port")]
    [InlineData("tls://a:1", "TLS has separate settings")]
    public void Parse_of_an_invalid_connect_string_names_the_error(string text, string why) =>
        Assert.Contains(why, Assert.Throws<FormatException>(() => ConnectString.Parse(text)).Message, StringComparison.Ordinal);

    [Fact]
    public async Task Parse_of_200_000_servers_ends_quickly_and_counts_each_server_once()
    {
        var error = await Assert.ThrowsAsync<FormatException>(() => Parse(i => $"host{i}:1"));
        Assert.Equal("200000 servers are listed, at most 255 are allowed", error.Message);
        Assert.Equal(255, (await Parse(i => $"{(i % 2 == 0 ? "host" : "HOST")}{i % 255}:1")).Servers.Count);

        static Task<ConnectString> Parse(Func<int, string> server) => Task
            .Run(() => ConnectString.Parse(string.Join(',', Enumerable.Range(0, 200_000).Select(server))))
            .WaitAsync(TimeSpan.FromSeconds(10));
    }

    [Fact]
    public void Parse_does_not_repeat_credentials_in_its_error()
    {
        var error = Assert.Throws<FormatException>(() => ConnectString.Parse("zk://ann:secret@a:1/app")).Message;
        Assert.Contains("GK_AUTH", error, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", error, StringComparison.Ordinal);
    }
}
