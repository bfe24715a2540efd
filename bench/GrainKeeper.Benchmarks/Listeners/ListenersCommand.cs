using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Benchmarks.Listeners;

/// <summary>
/// Measures what the client's listeners cost outside of a work. They last as long as their process, so several
/// processes take turns. Two without listeners show the noise.
/// </summary>
internal static class ListenersCommand
{
    private static readonly string[] States =
        [UnrelatedProgram.Plain, UnrelatedProgram.Plain, UnrelatedProgram.AfterWork, UnrelatedProgram.AfterScope];

    public static RootCommand Create()
    {
        var servers = new Option<string>("--servers") { Description = "The servers' gateways", Required = true };
        var postgres = new Option<string>("--postgres")
        {
            Description = "Connection string of PostgreSQL with max_prepared_transactions above 0", Required = true,
        };
        var mysql = new Option<string>("--mysql") { Description = "Connection string of MySQL", Required = true };
        var rounds = new Option<int>("--rounds")
        {
            Description = "The number of rounds. Each starts new processes", DefaultValueFactory = _ => 9,
        };
        var turns = new Option<int>("--turns")
        {
            Description = "Measured blocks of a process and load, after as many others", DefaultValueFactory = _ => 100,
        };
        var command = new RootCommand("Compares statements and requests outside of a work with and without listeners.")
        {
            servers, postgres, mysql, rounds, turns,
        };
        command.SetAction(async (parse, token) =>
        {
            var builder = WebApplication.CreateSlimBuilder();
            builder.Logging.ClearProviders();
            await using var app = builder.Build();
            app.Urls.Add("http://127.0.0.1:0");
            app.Run(http => http.Response.WriteAsync("1", http.RequestAborted));
            await app.StartAsync(token);
            string[] targets = [.. new[] { servers, postgres, mysql }.Select(parse.GetRequiredValue), app.Urls.First()];
            List<Result> results = [];
            for (var round = 0; round < parse.GetValue(rounds); round++)
            {
                results.AddRange(await MeasureAsync(targets, parse.GetValue(turns), token));
            }

            Print(results);
        });
        return command;
    }

    private static async Task<List<Result>> MeasureAsync(string[] targets, int turns, CancellationToken token)
    {
        var file = Path.Combine(AppContext.BaseDirectory, "GrainKeeper.Benchmarks");
        var programs = Array.ConvertAll(States, state => Process.Start(
            new ProcessStartInfo(file, ["unrelated", state, .. targets])
            {
                RedirectStandardInput = true, RedirectStandardOutput = true,
            })!);
        try
        {
            List<Result> blocks = [];
            int[] order = [.. Enumerable.Range(0, States.Length)];
            for (var turn = -turns; turn < turns; turn++)
            {
                foreach (var load in UnrelatedProgram.Loads)
                {
                    var answers = new double[States.Length][];
                    Random.Shared.Shuffle(order);
                    foreach (var i in order)
                    {
                        answers[i] = await RunBlockAsync(programs[i], load, token);
                    }

                    blocks.AddRange(answers.Take(turn < 0 ? 0 : answers.Length).Select(
                        (own, i) => new Result(load, i, own[0], answers[0][0] / own[0], own[1])));
                }
            }

            return [.. blocks.GroupBy(each => (each.Load, each.State)).Select(Median)];
        }
        finally
        {
            foreach (var program in programs)
            {
                program.Kill();
                program.Dispose();
            }
        }
    }

    private static async Task<double[]> RunBlockAsync(Process program, string load, CancellationToken token)
    {
        await program.StandardInput.WriteLineAsync(load.AsMemory(), token);
        var answer = await program.StandardOutput.ReadLineAsync(token)
            ?? throw new InvalidOperationException("a measured process has ended: see its error above");
        return Array.ConvertAll(answer.Split(' '), each => double.Parse(each, CultureInfo.InvariantCulture));
    }

    private static void Print(List<Result> results)
    {
        Console.WriteLine("| load | process | µs | rate ÷ first process | range of the rounds | bytes |");
        Console.WriteLine("|---|---|---|---|---|---|");
        foreach (var rounds in results.GroupBy(each => (each.Load, each.State)))
        {
            var (load, state, time, ratio, bytes) = Median(rounds);
            var (least, most) = (rounds.Min(each => each.Ratio), rounds.Max(each => each.Ratio));
            Console.WriteLine(string.Create(
                CultureInfo.InvariantCulture,
                $"| {load} | {States[state]} | {time / 1e3:0} | {ratio:0.000} | {least:0.00}–{most:0.00} | {bytes} |"));
        }
    }

    private static Result Median(IEnumerable<Result> all)
    {
        List<Result> results = [.. all];
        return results[0] with { Time = Of(r => r.Time), Ratio = Of(r => r.Ratio), Bytes = Of(r => r.Bytes) };

        double Of(Func<Result, double> value) => results.Select(value).Order().ElementAt(results.Count / 2);
    }

    private sealed record Result(string Load, int State, double Time, double Ratio, double Bytes);
}
