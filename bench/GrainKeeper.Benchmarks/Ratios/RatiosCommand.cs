using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using GrainKeeper.Benchmarks.Transactions;
using GrainKeeper.Client;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// <c>ratios</c>: measures loads in turn on running servers, and prints a line of JSON for each load and round. The
/// order is reversed in every other round, because the speed of a machine changes within minutes.
/// </summary>
internal static class RatiosCommand
{
    private static readonly TimeSpan RampUp = TimeSpan.FromMilliseconds(300);
    private static readonly JsonSerializerOptions Json =
        new() { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower };

    public static RootCommand Create()
    {
        var servers = new Option<string>("--servers")
        {
            Description = $"Gateways of servers whose administrator is {TxEnsemble.Credentials}", Required = true,
        };
        var processes = new Option<string>("--pids") { Description = "The servers' process ids", Required = true };
        var loads = new Option<string>("--loads")
        {
            Description = $"Loads as KIND-CLIENTS, separated by commas. Kinds: {RatioLoads.Kinds}", Required = true,
        };
        var postgres = new Option<string?>("--postgres") { Description = "A superuser's connection string" };
        var rounds = new Option<int>("--rounds") { Description = "Number of rounds", DefaultValueFactory = _ => 5 };
        var seconds = new Option<double>("--seconds")
        {
            Description = "Measured time of each load in a round", DefaultValueFactory = _ => 3,
        };
        var warmup = new Option<double>("--warmup")
        {
            Description = "Time of each load before the first round", DefaultValueFactory = _ => 5,
        };
        var follow = new Option<bool>("--follow")
        {
            Description = "After the rounds, measures the load that each line of the input names",
        };
        var command = new RootCommand("Measures transactions and the loads with which they are compared, in turn.")
        {
            servers, processes, loads, postgres, rounds, seconds, warmup, follow,
        };
        command.SetAction(async (parse, token) =>
        {
            int[] ids = [.. parse.GetValue(processes)!.Split(',').Select(Number)];
            await using var factory =
                new RatioLoads(ConnectString.Parse(parse.GetValue(servers)!), parse.GetValue(postgres));
            var all = new List<Load>();
            foreach (var name in parse.GetValue(loads)!.Split(','))
            {
                var dash = name.LastIndexOf('-');
                var clients = Number(name[(dash + 1)..]);
                all.Add(new Load(name, clients, await factory.CreateAsync(name[..dash], clients, token)));
            }

            for (var round = -1; round < parse.GetValue(rounds); round++)
            {
                var duration = TimeSpan.FromSeconds(parse.GetValue(round < 0 ? warmup : seconds));
                foreach (var load in round % 2 == 0 ? all : Enumerable.Reverse(all))
                {
                    if (await MeasureAsync(load, round, duration, ids, token) is { Round: >= 0 } result)
                    {
                        Console.WriteLine(JsonSerializer.Serialize(result, Json));
                    }
                }
            }

            while (parse.GetValue(follow) && await Console.In.ReadLineAsync(token) is { } name)
            {
                var duration = TimeSpan.FromSeconds(parse.GetValue(seconds));
                var result = await MeasureAsync(all.Single(load => load.Name == name), 0, duration, ids, token);
                Console.WriteLine(JsonSerializer.Serialize(result, Json));
            }
        });
        return command;
    }

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

    private static async Task<Result> MeasureAsync(
        Load load, int round, TimeSpan duration, int[] servers, CancellationToken token)
    {
        var clients = new SessionLoad(load.Run);
        var running = Task.Run(() => clients.RunAsync(load.Clients, token), token);
        await Task.WhenAny(running, Task.Delay(RampUp, token));
        var (server, client) = (TxBenchmark.ProcessorTime(servers), Environment.CpuUsage.TotalTime);
        var began = Stopwatch.GetTimestamp();
        clients.Measure();
        await Task.WhenAny(running, Task.Delay(duration, token));
        clients.End();
        var elapsed = Stopwatch.GetElapsedTime(began);
        (server, client) = (TxBenchmark.ProcessorTime(servers) - server, Environment.CpuUsage.TotalTime - client);
        await running;
        double[] times = [.. clients.Latencies.Order().DefaultIfEmpty()];
        return new Result(
            load.Name,
            round,
            Math.Round(clients.Latencies.Count / elapsed.TotalSeconds, 1),
            Math.Round(times[times.Length / 2] * 1_000),
            Math.Round(times[^1] * 1_000),
            Math.Round(server.TotalMicroseconds / times.Length, 1),
            Math.Round(client.TotalMicroseconds / times.Length, 1));
    }

    private sealed record Load(string Name, int Clients, Func<int, CancellationToken, Task> Run);

    private sealed record Result(
        string Load,
        int Round,
        double OpsS,
        double P50Us,
        double MaxUs,
        double ServerCpuUsPerOp,
        double ClientCpuUsPerOp);
}
