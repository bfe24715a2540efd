using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Silo.Admin.Dashboard;
using static GrainKeeper.Silo.Commands.Demo.DemoException;
using static GrainKeeper.Silo.Commands.Demo.DemoOutput;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>Writes to the root tree, and shows the messages that the servers have traced.</summary>
internal sealed class DemoWrites(DemoEnsemble ensemble)
{
    private const string Text = "hello";

    /// <summary>How long the demo watches for something that must not happen.</summary>
    private static readonly TimeSpan Observation = TimeSpan.FromSeconds(2);
    private int _count;

    /// <summary>Writes at a follower.</summary>
    public async Task<CreatedNode> WriteAsync()
    {
        var (leader, _) = await ensemble.AwaitLeaderAsync();
        int[] followers = [.. ensemble.Running.Where(n => n != leader)];
        await using var client = await ensemble.ConnectAsync(followers[0]);

        // The trace is a sample, so it can lack messages of a write.
        for (var attempt = 1; attempt <= DemoEnsemble.MaxAttempts; attempt++)
        {
            var position = await BeginTraceAsync();
            var node = await client.CreateAsync($"/note-{++_count}", Text, ensemble.Token);
            var zxid = new Zxid(node.Stat.Czxid);
            string[] names = [$"PROPOSAL {zxid}", $"ACK {zxid}", $"COMMIT {zxid}"];
            var events = await ReadTraceAsync(position, Observation * attempt, all =>
                Named(all, "forwarded request").Any(e => e.From == followers[0] && e.Server == leader)
                && names.All(name => Named(all, name).Length == followers.Length));
            if (events is null)
            {
                continue;
            }

            var (proposals, acks) = (Named(events, names[0]), Named(events, names[1]));
            var commits = Named(events, names[2]);
            var needed = acks[..(DemoEnsemble.Majority - 1)];
            ThrowUnless(needed[^1].At <= commits[0].At, $"server {leader} has committed {zxid} without a majority");
            Step($"A client creates {node.Path} at server {followers[0]}, a follower.");
            Result($"Server {followers[0]} forwards the request to the leader, server {leader}.");
            Result($"The leader sends PROPOSAL {zxid} to {Join(proposals.Select(e => e.Server))}.");
            Result($"{Join(needed.Select(e => e.From!.Value))} send the first ACKs. "
                + "With the leader, they are a majority.");
            foreach (var number in ensemble.Running)
            {
                await CheckAsync(number, node);
            }

            Result($"Only then does it send COMMIT. All {ensemble.Running.Length} servers have the node.");
            return node;
        }

        throw new DemoException($"{DemoEnsemble.MaxAttempts} writes succeeded, but their traces are incomplete");
    }

    /// <summary>Checks that a server has a write.</summary>
    public async Task CheckAsync(int server, CreatedNode node)
    {
        await using var client = await ensemble.ConnectAsync(server);
        var stat = await client.ExistsAsync(node.Path, null, ReadConsistency.Linearizable, ensemble.Token);
        ThrowUnless(stat?.Czxid == node.Stat.Czxid, $"server {server} lacks the committed node {node.Path}");
    }

    /// <summary>Writes while only the leader and one follower work, so that only the commit rule prevents it.</summary>
    public async Task WriteWithoutMajorityAsync()
    {
        for (var attempt = 1; !await TryWriteWithoutMajorityAsync(5 * attempt * Observation); attempt++)
        {
            ThrowUnless(attempt < DemoEnsemble.MaxAttempts, $"the traces show no ACK of {attempt} writes");
            Step("The servers have traced no ACK of it, so the step is repeated.");
        }
    }

    /// <summary>Tries to write while most servers are stopped.</summary>
    public async Task WriteToMinorityAsync()
    {
        ThrowUnless(ensemble.Running.Length > 0, "no server is running; use 'start N'");
        var options = ensemble.ClientOf(ensemble.Running[0]) with
        {
            AttemptTimeout = Observation, ConnectTimeout = Observation, QueueTimeout = Observation,
        };
        try
        {
            await using var client = await GrainKeeperClient.ConnectAsync(options, ensemble.Token);
            var node = await client.CreateAsync($"/note-{++_count}", Text, ensemble.Token);
            throw new DemoException($"{node.Path} was committed without a majority");
        }
        catch (GrainKeeperException e) when (e.IsTransient)
        {
            Result($"The write fails: it needs 3 servers, and has {ensemble.Running.Length}. Use 'start N'.");
        }
    }

    private static ProtocolEvent[] Named(IEnumerable<ProtocolEvent> events, string name) =>
        [.. events.Where(e => e.Tree == TreeName.Root && e.What.StartsWith(name, StringComparison.Ordinal))];

    /// <returns>False if no ACK was traced within the limit, for example because of an election.</returns>
    private async Task<bool> TryWriteWithoutMajorityAsync(TimeSpan limit)
    {
        var (leader, _) = await ensemble.AwaitLeaderAsync();
        int[] followers = [.. ensemble.Running.Where(n => n != leader)];
        var path = $"/note-{++_count}";
        await using var client = await ensemble.ConnectAsync(leader);
        var position = await BeginTraceAsync();
        Step($"Servers {Join(followers[1..])} freeze, and a client creates {path}.");
        await AskFrozenAsync("freeze");
        var watch = Stopwatch.StartNew();
        var write = client.CreateAsync(path, Text, ensemble.Token);

        var events = await ReadTraceAsync(position, limit, all => write.IsCompleted
            || Named(all, "PROPOSAL ").Any(e => e.What.Split(' ') is [.., var zxid, "create"]
                && Named(all, $"ACK {zxid}").Length > 0));
        await Task.WhenAny(write, Task.Delay(Observation, ensemble.Token));
        ensemble.Token.ThrowIfCancellationRequested();
        ThrowUnless(!write.IsCompletedSuccessfully, $"server {leader} has committed {path} without a majority");
        await AskFrozenAsync("resume");
        var node = await write.WaitAsync(DemoEnsemble.Limit, ensemble.Token);
        watch.Stop();
        await CheckAsync(followers[1], node);
        if (Named(events ?? [], $"ACK {new Zxid(node.Stat.Czxid)}") is not [_, ..] acks)
        {
            return false;
        }

        ThrowUnless(acks.All(e => e.From == followers[0]), $"a frozen server has acknowledged {path}");
        Result($"Only {Join([followers[0], leader])} have it. Without a majority, the write does not succeed.");
        Result($"It commits when {Join(followers[1..])} resume, {watch.Elapsed.TotalSeconds:0} s later.");
        return true;

        async Task AskFrozenAsync(string request)
        {
            foreach (var number in followers[1..])
            {
                await ensemble.AskAsync(number, request);
            }
        }
    }

    /// <summary>Makes all running servers record their messages, and returns the present position.</summary>
    private async Task<string?> BeginTraceAsync()
    {
        TraceView? trace = null;
        await ensemble.UntilAsync("the servers' traces", async () =>
        {
            trace = await ensemble.GetAsync("messages", DashboardJson.Default.TraceView);
            return !trace.Silent.Intersect(ensemble.Running).Any();
        });

        // The servers record only the first messages of each quarter of a second.
        await Task.Delay(250, ensemble.Token);
        return trace!.Next;
    }

    /// <returns>The messages after a position; null if they are still incomplete after the limit.</returns>
    private async Task<IReadOnlyList<ProtocolEvent>?> ReadTraceAsync(
        string? position, TimeSpan limit, Func<IReadOnlyList<ProtocolEvent>, bool> isComplete)
    {
        IReadOnlyList<ProtocolEvent> events = [];
        var watch = Stopwatch.StartNew();
        await ensemble.UntilAsync("the messages of a write", async () =>
        {
            events = (await ensemble.GetAsync($"messages?after={position}", DashboardJson.Default.TraceView)).Events;
            return isComplete(events) || watch.Elapsed > limit;
        });
        return isComplete(events) ? events : null;
    }
}
