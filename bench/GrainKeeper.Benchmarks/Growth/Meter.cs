using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text.Json;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>Prints what an operation costs this process and a server that has no other clients.</summary>
/// <param name="port">The server's client port.</param>
/// <param name="pid">The server's process.</param>
/// <param name="size">The size of the case.</param>
internal sealed class Meter(int port, int pid, int size)
{
    public const string ClientTime = "client_cpu_us_per_op";
    public const string ServerTime = "server_cpu_us_per_op";

    /// <summary>The median of the samples omits the first use of the code, and most pings.</summary>
    private const int Samples = 5;

    /// <param name="title">The row of the table.</param>
    /// <param name="work">Runs one sample, whose number it receives.</param>
    /// <param name="operations">The number of operations in a sample.</param>
    /// <param name="prepare">Runs before each sample, and is not counted.</param>
    /// <param name="time">The processor time that is printed too, if counts cannot show the growth.</param>
    public async Task MeasureAsync(
        string title, Func<int, Task> work, int operations = 1, Func<int, Task>? prepare = null, string? time = null)
    {
        var samples = new List<Dictionary<string, double>>();
        for (var i = 0; i < Samples; i++)
        {
            await (prepare?.Invoke(i) ?? Task.CompletedTask);
            var before = await ReadServerAsync();
            var (allocated, used) = (GC.GetTotalAllocatedBytes(precise: true), Environment.CpuUsage.TotalTime);
            await work(i);
            (allocated, used) = (GC.GetTotalAllocatedBytes(true) - allocated, Environment.CpuUsage.TotalTime - used);
            var after = await ReadServerAsync();
            samples.Add(new()
            {
                ["requests"] = after.Requests - before.Requests,
                ["answered_bytes"] = after.Bytes - before.Bytes,
                ["allocated_bytes"] = allocated,
                [ClientTime] = used.TotalMicroseconds,
                [ServerTime] = (after.Time - before.Time).TotalMicroseconds,
            });
        }

        var figures = samples[0].Keys.Where(key => key == time || key is not (ClientTime or ServerTime))
            .ToDictionary(key => key, key => samples.Select(s => s[key]).Order().ElementAt(Samples / 2) / operations);
        Console.WriteLine(JsonSerializer.Serialize(new { title, size, figures }));
    }

    /// <summary>Waits until the server receives no requests.</summary>
    public async Task WaitUntilIdleAsync()
    {
        for (long last = -1; (await ReadServerAsync()).Requests is var now && now != last; last = now)
        {
            await Task.Delay(200);
        }
    }

    [DllImport("libc", EntryPoint = "clock_getcpuclockid")]
    private static extern int FindClock(int pid, out int clock);

    [DllImport("libc", EntryPoint = "clock_gettime")]
    private static extern int ReadClock(int clock, [Out] long[] time);

    private async Task<(long Requests, long Bytes, TimeSpan Time)> ReadServerAsync()
    {
        using var connection = new TcpClient();
        await connection.ConnectAsync(IPAddress.Loopback, port);
        await connection.GetStream().WriteAsync("mntr"u8.ToArray());
        using var reader = new StreamReader(connection.GetStream());
        var words = (await reader.ReadToEndAsync()).Split('\t', '\n');
        return (Counter("zk_packets_received"), Counter("zk_response_bytes"), ReadServerTime());

        long Counter(string name) => long.Parse(words[words.IndexOf(name) + 1], CultureInfo.InvariantCulture);
    }

    /// <summary>The class <c>Process</c> counts only steps of 10 ms.</summary>
    private TimeSpan ReadServerTime()
    {
        var time = new long[2];
        return FindClock(pid, out var clock) == 0 && ReadClock(clock, time) == 0
            ? TimeSpan.FromSeconds(time[0] + (time[1] / 1e9))
            : throw new InvalidOperationException($"the process {pid} does not exist: pass that of the server");
    }
}
