using System.Net;
using System.Net.Sockets;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the command <c>demo</c>, and what the README shows.</summary>
[Trait("Tier", "Full")]
public sealed class DemoTests(ITestOutputHelper output) : IDisposable
{
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(5);
    private readonly TemporaryDirectory _temporary = new();
    private readonly int _port = LoopbackPorts.TakeRange(50);

    public void Dispose() => _temporary.Dispose();

    [Fact]
    public async Task Demo_passes_its_checks_prints_the_lines_of_the_README_and_leaves_nothing_behind()
    {
        using var demo = Start();
        var code = await demo.WaitForExitAsync(Limit);
        output.WriteLine(demo.Output);
        foreach (var log in Directory.GetFiles(_temporary.Path, "*.log"))
        {
            output.WriteLine(await File.ReadAllTextAsync(log));
        }

        Assert.Equal(0, code);
        Assert.StartsWith("All checks passed", demo.Lines[^1], StringComparison.Ordinal);
        Assert.InRange(demo.Lines.Count, 40, 48);
        var promised = BlockOfReadme("text").Split('\n').Select(WithoutNumbers);
        Assert.Empty(promised.Except(demo.Lines.Select(WithoutNumbers)));
        Assert.Empty(Servers());
        Assert.Empty(Directory.GetFileSystemEntries(_temporary.Path));

        static string WithoutNumbers(string line) => string.Concat(line.Where(c => !char.IsAsciiDigit(c)));
    }

    [Fact]
    public async Task Servers_of_a_killed_demo_stop_by_themselves()
    {
        using var demo = Start();
        await demo.WaitForLineAsync(l => l.Contains("Server 1 starts", StringComparison.Ordinal), Limit);
        Assert.NotEmpty(Servers());
        await demo.KillAsync();
        await Eventually.Is(() => Servers().Count == 0, "the servers stop", 90_000, () => demo.Tail);
    }

    [Fact]
    public async Task Demo_names_a_busy_port_and_starts_nothing()
    {
        using var listener = new TcpListener(IPAddress.Loopback, _port + 43);
        listener.Start();
        using var demo = Start();
        Assert.NotEqual(0, await demo.WaitForExitAsync(Limit));
        Assert.Equal(
            $"error: already in use: {_port + 43} (dashboard of server 5); "
                + "stop what uses them, or choose other ports with --base-port",
            demo.Output);
        Assert.Empty(Directory.GetFileSystemEntries(_temporary.Path));
    }

    [Fact]
    public void Sample_has_exactly_the_code_of_the_README() =>
        Assert.Equal(BlockOfReadme("csharp"), Repository.Read("samples/Invoices/Program.cs"));

    private static string BlockOfReadme(string language) =>
        Repository.Read("README.md").Split($"```{language}\n")[1].Split("```")[0];

    // A server that read its variables would refuse this one.
    private ChildProcess Start() => ServerProgram.Start(
        ["demo", "--exit", "--base-port", $"{_port}"],
        environment: [("TMPDIR", _temporary.Path), ("GRAINKEEPER_electionAlg", "1")]);

    private IReadOnlyList<int> Servers() =>
        ProcessTable.Running(command => command.Any(a => a.StartsWith(_temporary.Path, StringComparison.Ordinal)));
}
