namespace GrainKeeper.Console.Tests;

public sealed class CreateAclTests(SharedSilo silo) : IClassFixture<SharedSilo>
{
    [Theory]
    [InlineData("create -p /s/NAME/b x auth::cdrwa")]
    [InlineData("import - --to /s/NAME")]
    [InlineData("tx run -")]
    public async Task Command_applies_the_default_ACL_and_warns_without_one(string command)
    {
        var servers = await silo.NewChrootAsync();
        var input = command == "tx run -" ? """{"participants":[{"tree":"root","operations":[{"create":"/s/NAME"}]}]}"""
            : (await SharedSilo.RunAsync(servers, ["export", "/", "-"])).Output;
        await RunAsync("create /s x auth::cdrwa");

        Assert.Matches("gk: warning: /s/a is open .* /s is protected", (await RunAsync(command)).Error);
        Assert.Empty((await RunAsync(command + " --default-acl inherit", "b")).Error);
        Assert.Equal(await RunAsync("getAcl /s"), await RunAsync("getAcl /s/b"));

        Task<(int Code, string Output, string Error)> RunAsync(string line, string name = "a") => SharedSilo.RunAsync(
            servers,
            ["--auth", "digest:ann:pw", .. line.Replace("NAME", name, StringComparison.Ordinal).Split(' ')],
            input.Replace("NAME", name, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Create_inherits_through_new_parents_and_warns_of_an_open_node_below_a_protected_one()
    {
        var servers = await silo.NewChrootAsync();
        Assert.Equal((0, "/open\n", string.Empty), await RunAsync("create /open"));
        await RunAsync("create /s x auth::cdrwa");
        Assert.Equal((0, "/s/a/b\n", string.Empty), await RunAsync("create -p /s/a/b x inherit"));
        Assert.Equal(await RunAsync("getAcl /s"), await RunAsync("getAcl /s/a/b"));
        Assert.Matches("^gk: warning: /s/c is open .* /s is protected", (await RunAsync("create /s/c")).Error);

        Task<(int Code, string Output, string Error)> RunAsync(string command) =>
            SharedSilo.RunAsync(servers, ["--auth", "digest:ann:pw", .. command.Split(' ')]);
    }
}
