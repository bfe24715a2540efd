using System.Collections.Concurrent;
using System.CommandLine;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Contracts;

namespace GrainKeeper.Benchmarks.Clients;

/// <summary>
/// <c>lock</c>: one session holds a lock, creates numbered nodes and watches them, while a second session waits for the lock. It prints the Unix time of each acknowledgement, and ends with its standard input. The exit
/// code is 1 if the lock, a write or an event was lost, or if both sessions had the lock.
/// </summary>
internal static class LockCommand
{
    private const string Lock = "/dotnet-lock";
    private const string Parent = "/dotnet-writes";
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan OperationTimeout = TimeSpan.FromSeconds(30);

    public static RootCommand Create()
    {
        var servers = new Option<string>("--servers") { Description = "Client or gateway ports, HOST:PORT,…", Required = true };
        var cluster = ClientCommand.ClusterOption();
        var tree = new Option<string>("--tree") { Description = "The tree", DefaultValueFactory = _ => TreeName.Root };
        var command = new RootCommand("Holds a lock, writes and watches until the standard input ends, and checks that nothing was lost.") { servers, cluster, tree };
        command.SetAction(async (parse, cancellationToken) =>
        {
            var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse(parse.GetValue(servers)!), ClusterId = parse.GetValue(cluster)!, Tree = parse.GetValue(tree)! };
            if (await FindViolationAsync(options, cancellationToken) is not { } violation)
            {
                return 0;
            }

            await Console.Error.WriteLineAsync(violation);
            return 1;
        });
        return command;
    }

    private static async Task<string?> FindViolationAsync(GrainKeeperClientOptions options, CancellationToken cancellationToken)
    {
        // Without RenewSession, all calls fail when a session has ended.
        await using var holder = await GrainKeeperClient.ConnectAsync(options, cancellationToken);
        await using var contender = await GrainKeeperClient.ConnectAsync(options, cancellationToken);
        await holder.CreateAsync(Parent, cancellationToken: cancellationToken);
        var events = new ConcurrentQueue<string>();
        await using var watch = await holder.AddWatchAsync(Parent, WatchMode.PersistentRecursive, e => events.Enqueue(e.Path), cancellationToken: cancellationToken);
        var held = await new DistributedLock(holder, Lock).AcquireAsync(cancellationToken: cancellationToken);
        var waiting = new DistributedLock(contender, Lock).AcquireAsync(cancellationToken: cancellationToken);
        var input = Task.Run(Console.In.ReadToEnd, CancellationToken.None);
        var written = new List<string>();
        while (!input.IsCompleted)
        {
            written.Add((await holder.CreateAsync($"{Parent}/{written.Count}", cancellationToken: cancellationToken)).Path);
            Console.WriteLine((DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() / 1000.0).ToString("0.000", CultureInfo.InvariantCulture));
            await Task.Delay(Pause, cancellationToken);
            if (held.Lost.IsCancellationRequested)
            {
                return "the holder has lost the lock";
            }

            if (waiting.IsCompleted)
            {
                return $"the contender no longer waits: {waiting.Exception?.InnerException?.Message ?? "it has the lock too"}";
            }
        }

        await held.DisposeAsync();
        await using var next = await waiting.WaitAsync(OperationTimeout, cancellationToken);
        var missing = written.ToHashSet();
        await foreach (var name in contender.GetChildNamesAsync(Parent, cancellationToken: cancellationToken))
        {
            missing.Remove($"{Parent}/{name}");
        }

        for (var left = OperationTimeout; events.Count < written.Count && left > TimeSpan.Zero; left -= Pause)
        {
            await Task.Delay(Pause, cancellationToken);
        }

        return missing.Count > 0 ? $"{missing.Count} of {written.Count} acknowledged writes are lost"
            : !events.SequenceEqual(written) ? $"the watch has not reported each of {written.Count} writes once and in order: {events.Count} events"
            : next.FencingToken <= held.FencingToken ? $"the fencing token {next.FencingToken} follows {held.FencingToken}"
            : null;
    }
}
