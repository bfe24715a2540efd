using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Benchmarks.Clients;

/// <summary><c>client</c>: each session of the .NET client reads or sets its own node, with a given number of requests in flight.</summary>
internal static class ClientCommand
{
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(3);

    public static RootCommand Create()
    {
        var servers = new Option<string>("--servers") { Description = "Client or gateway ports, HOST:PORT,…", Required = true };
        var sets = new Option<bool>("--set") { Description = "Writes instead of reads" };
        var clients = new Option<int>("--clients") { Description = "Number of sessions", DefaultValueFactory = _ => 1 };
        var pipeline = new Option<int>("--pipeline") { Description = "Requests in flight per session", DefaultValueFactory = _ => 1 };
        var seconds = new Option<int>("--seconds") { Description = "Duration in seconds", DefaultValueFactory = _ => 5 };
        var rate = new Option<int>("--rate") { Description = "Requests per second of all sessions; default: no limit" };
        var cluster = ClusterOption();
        var trust = new Option<string?>("--trust") { Description = "Uses TLS, with the authorities in this file" };
        var certificate = new Option<string?>("--certificate") { Description = "The client's key and certificate" };
        var command = new RootCommand("Generates load on an ensemble with the .NET client.")
        {
            servers, cluster, sets, clients, pipeline, seconds, rate, trust, certificate,
        };
        command.SetAction((parse, cancellationToken) => RunAsync(
            new GrainKeeperClientOptions
            {
                Servers = ConnectString.Parse(parse.GetValue(servers)!),
                ClusterId = parse.GetValue(cluster)!,
                Tls = parse.GetValue(trust) is { } file
                    ? new ClientTls { TrustFile = file, CertificateFile = parse.GetValue(certificate) }
                    : null,
            },
            parse.GetValue(sets),
            parse.GetValue(clients),
            parse.GetValue(pipeline),
            parse.GetValue(rate),
            TimeSpan.FromSeconds(parse.GetValue(seconds)),
            cancellationToken));
        return command;
    }

    public static Option<string> ClusterOption() => new("--cluster") { Description = "The ensemble's clusterId", DefaultValueFactory = _ => "grainkeeper" };

    private static async Task RunAsync(GrainKeeperClientOptions options, bool sets, int clients, int pipeline, int rate, TimeSpan duration, CancellationToken cancellationToken)
    {
        var sessions = await Task.WhenAll(Enumerable.Range(0, clients).Select(_ => GrainKeeperClient.ConnectAsync(options, cancellationToken)));
        var value = new byte[128];
        var loads = new List<SessionLoad>();
        foreach (var session in sessions)
        {
            var path = (await session.CreateAsync("/client-", value, CreateMode.EphemeralSequential, cancellationToken: cancellationToken)).Path;
            loads.Add(new SessionLoad((_, token) => sets ? session.SetDataAsync(path, value, cancellationToken: token) : session.GetDataAsync(path, cancellationToken: token))
            {
                Interval = rate > 0 ? TimeSpan.FromSeconds((double)clients / rate) : TimeSpan.Zero,
            });
        }

        var running = loads.ConvertAll(l => l.RunAsync(pipeline, cancellationToken));
        await Task.Delay(WarmUp, cancellationToken);
        var (began, before) = (Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        loads.ForEach(l => l.Measure());
        await Task.Delay(duration, cancellationToken);
        loads.ForEach(l => l.End());
        var (took, used) = (Stopwatch.GetElapsedTime(began), Environment.CpuUsage.TotalTime - before);
        await Task.WhenAll(running);
        var latencies = loads.SelectMany(l => l.Latencies).Order().ToList();
        Console.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"{(sets ? "set" : "get")} {clients}x{pipeline}: {latencies.Count / took.TotalSeconds:0} /s, p50 {latencies[latencies.Count / 2]:0.000} ms, p99 {latencies[latencies.Count * 99 / 100]:0.000} ms, client {used.TotalMicroseconds / latencies.Count:0.0} µs"));
        await Task.WhenAll(sessions.Select(s => s.DisposeAsync().AsTask()));
    }
}
