namespace GrainKeeper.Console.Tests;

public sealed class CreateAclTests(SharedSilo silo) : IClassFixture<SharedSilo>
{
    [Theory]
    [InlineData("create -p /s/NAME/b x auth::cdrwa")]
    [InlineData("create /s/NAME")]
    [InlineData("import - --to /s/NAME")]
    [InlineData("tx run -")]
    public async Task Command_derives_the_ACL_from_the_parent_unless_it_has_a_default(string command)
    {
        var servers = await silo.NewChrootAsync();
        var input = command == "tx run -" ? """{"participants":[{"tree":"root","operations":[{"create":"/s/NAME"}]}]}"""
            : (await SharedSilo.RunAsync(servers, ["export", "/", "-"])).Output;
        await RunAsync("create /s x auth::cra");
        await RunAsync("create /expected x auth::cdrwa");

        await RunAsync(command, "derived");
        await RunAsync(command + " --default-acl world:anyone:cdrwa", "open");
        await RunAsync(command + " --default-acl inherit", "copied");

        Assert.Equal(await RunAsync("getAcl /expected"), await RunAsync("getAcl /s/derived"));
        Assert.Equal("world:anyone:cdrwa\n", await RunAsync("getAcl /s/open"));
        Assert.Equal(await RunAsync("getAcl /s"), await RunAsync("getAcl /s/copied"));

        async Task<string> RunAsync(string line, string name = "")
        {
            var (code, output, error) = await SharedSilo.RunAsync(
                servers,
                ["--auth", "digest:ann:pw", .. line.Replace("NAME", name, StringComparison.Ordinal).Split(' ')],
                input.Replace("NAME", name, StringComparison.Ordinal));
            Assert.Equal((0, string.Empty), (code, error));
            return output;
        }
    }

    [Theory]
    [InlineData("create /a")]
    [InlineData("tx run -")]
    public async Task Refusal_of_an_unknown_entry_names_the_remedies_for_an_older_leader(string command)
    {
        var (code, output, error) = await SharedSilo.RunAsync(
            await silo.NewChrootAsync(),
            [.. command.Split(' '), "--default-acl", "inherit:future:cdrwa"],
            """{"participants":[{"tree":"root","operations":[{"create":"/a"}]}]}""");

        Assert.NotEqual(0, code);
        Assert.Contains("upgrade the servers, or set DefaultAcl", output + error, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/s", "/copy", "/copy/open")]
    [InlineData("/s/open", "/s/copy", "/s/copy")]
    public async Task Open_node_below_a_protected_one_stays_open_in_a_copy(string from, string to, string node)
    {
        var servers = await silo.NewChrootAsync();
        await RunAsync("create /s x auth::cdrwa");
        await RunAsync("create /s/open x world:anyone:cdrwa");

        await RunAsync($"import - --to {to}", await RunAsync($"export {from} -"));

        Assert.Equal("world:anyone:cdrwa\n", await RunAsync($"getAcl {node}"));

        async Task<string> RunAsync(string command, string input = "") =>
            (await SharedSilo.RunAsync(servers, ["--auth", "digest:ann:pw", .. command.Split(' ')], input)).Output;
    }

    [Fact]
    public async Task Create_inherits_through_new_parents()
    {
        var servers = await silo.NewChrootAsync();
        await RunAsync("create /s x auth::cra");
        Assert.Equal((0, "/s/a/b\n", string.Empty), await RunAsync("create -p /s/a/b x inherit"));
        Assert.Equal(await RunAsync("getAcl /s"), await RunAsync("getAcl /s/a/b"));

        Task<(int Code, string Output, string Error)> RunAsync(string command) =>
            SharedSilo.RunAsync(servers, ["--auth", "digest:ann:pw", .. command.Split(' ')]);
    }
}
