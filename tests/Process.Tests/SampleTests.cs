using System.Globalization;
using System.Net.Http.Json;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using GrainKeeper.Testing;
using static System.StringComparison;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the programs in <c>samples</c> as described in their READMEs.</summary>
[Trait("Tier", "Full")]
public sealed class SampleTests
{
    [Fact]
    public async Task Samples_work_during_leader_failure()
    {
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync();
        await ServiceAsync(ensemble, TransferAsync(ensemble));
    }

    [Fact]
    public async Task Crash_sample_agrees_after_both_kills_and_prints_the_lines_of_its_README()
    {
        var promised = Repository.Read("samples/Crash/README.md").Split("```text\n")[1].Split("```")[0];

        Assert.Equal(promised.TrimEnd(), (await RunAsync("Crash", [])).TrimEnd());
    }

    private static async Task TransferAsync(GrainKeeperTestEnsemble ensemble)
    {
        (string, string)[] environment = [("GK_SERVER", ensemble.ConnectString), ("GK_AUTH", "digest:super:password")];
        await Task.WhenAll(RunAsync("Transfer", ["open", "north/alice", "100"], environment), RunAsync("Transfer", ["open", "south/bob", "0"], environment));
        await Task.WhenAll(
            RunAsync("Transfer", ["move", "north/alice", "south/bob", "5", "4"], environment), RunAsync("Transfer", ["move", "south/bob", "north/alice", "0", "4"], environment));

        // The trees apply the decision shortly after the caller has received it.
        var shown = string.Empty;
        await Eventually.Is(
            async () => (shown = await RunAsync("Transfer", ["show", "north/alice", "south/bob"], environment)).Contains("north/alice: 80", StringComparison.Ordinal)
                && shown.Contains("south/bob: 20", StringComparison.Ordinal),
            "5 has been transferred four times", 90_000, () => shown);
    }

    private static async Task ServiceAsync(GrainKeeperTestEnsemble ensemble, Task transfers)
    {
        using var http = new HttpClient();
        var ports = LoopbackPorts.Take(3);
        var program = Environment.GetEnvironmentVariable("GK_TEST_SERVICE") ?? Program("ElectedService");
        string[] options = ["--GrainKeeper:Servers", ensemble.ConnectString, "--GrainKeeper:SessionTimeout", "6s"];
        var instances = ports.Select(p => ServerProgram.Start(program, ["--urls", AddressOf(p), .. options])).ToArray();
        try
        {
            var shown = Array.Empty<JsonElement>();
            Task Soon(Func<Task<bool>> condition, string what) =>
                Eventually.Is(condition, what, 90_000, () => string.Join('\n', instances.Select(i => i.Tail)));
            Task OneLeadsAsync() =>
                Soon(async () => (shown = await ShownAsync(http, ports)).Count(Leads) == 1, "one instance leads");
            string[] Lines(string text) =>
                [.. instances.SelectMany(i => i.Output.Split('\n')).Where(l => l.Contains(text, Ordinal))];
            Task OrderAsync(int count) => Soon(() => Task.FromResult(Lines("Placed").Length > count), "an order");

            await using var client = await ensemble.ConnectAsync();
            await OneLeadsAsync();
            var token = TokenOf(shown.Single(Leads));
            await client.CreateAsync("/settings", """{ "Greeting": { "Text": "good morning" } }""");
            await Soon(
                async () => (await ShownAsync(http, ports)).Count(s => $"{s}".Contains("good morning", Ordinal)) == 3,
                "all instances have the new setting");
            await Task.WhenAll(OrderAsync(0), transfers);

            var old = Array.FindIndex(instances, i => i.Output.Contains("Placed", Ordinal));
            await instances[old].KillAsync();
            ports = [.. ports.Except([ports[old]])];
            var placed = Lines("Placed").Length;
            await ensemble.KillAsync(await ensemble.WaitForLeaderAsync());
            await OrderAsync(placed);

            var hasLed = Leads(shown[old]);
            await OneLeadsAsync();
            Assert.InRange(TokenOf(shown.Single(Leads)), hasLed ? token + 1 : token, long.MaxValue);
            Assert.Distinct(Lines("Starting occurrence"));
            Assert.Distinct(Lines("Placed"));
            await Soon(() => IsHealthyAsync(http, ports[0]), "a remaining instance is healthy");
            Assert.Equal(0, await instances[(old + 1) % 3].StopAsync(Signals.Interrupt, TimeSpan.FromSeconds(90)));
        }
        finally
        {
            Array.ForEach(instances, i => i.Dispose());
        }
    }

    private static async Task<JsonElement[]> ShownAsync(HttpClient http, params int[] ports)
    {
        try
        {
            return await Task.WhenAll(ports.Select(p => http.GetFromJsonAsync<JsonElement>(AddressOf(p))));
        }
        catch (HttpRequestException)
        {
            // The instance does not listen yet.
            return [];
        }
    }

    private static async Task<bool> IsHealthyAsync(HttpClient http, int port)
    {
        using var answer = await http.GetAsync(new Uri(AddressOf(port) + "/health"));
        return answer.IsSuccessStatusCode;
    }

    private static bool Leads(JsonElement shown) => shown.GetProperty("leads").GetBoolean();

    private static long TokenOf(JsonElement shown) => long.Parse(shown.GetProperty("token").GetString()!, NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    private static async Task<string> RunAsync(string sample, string[] arguments, params (string, string)[] environment)
    {
        using var program = ServerProgram.Start(Program(sample), arguments, environment: environment);
        Assert.True(await program.WaitForExitAsync(TimeSpan.FromSeconds(180)) == 0, program.Output);
        return program.Output;
    }

    private static string AddressOf(int port) => string.Create(CultureInfo.InvariantCulture, $"http://127.0.0.1:{port}");

    /// <summary>Returns the built program of a sample. Its path below the project's folder is the same as that of these tests.</summary>
    internal static string Program(string sample)
    {
        var built = new DirectoryInfo(AppContext.BaseDirectory.TrimEnd('/'));
        return Path.Combine(built.FullName, "../../../../../samples", sample, "bin", built.Parent!.Name, built.Name, "GrainKeeper.Samples." + sample);
    }
}
