using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Silo.Commands.Demo.DemoException;
using static GrainKeeper.Silo.Commands.Demo.DemoOutput;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>What disturbs a transaction of the demo.</summary>
internal enum DemoFault
{
    None,

    /// <summary>A participant votes No.</summary>
    No,

    /// <summary>The coordinator's server is killed between the votes and the decision.</summary>
    Crash,
}

/// <summary>Runs transactions over two trees, and shows their timelines.</summary>
internal sealed class DemoCommits(DemoEnsemble ensemble, bool showsLinks)
{
    public static readonly string[] Trees = ["orders", "stock"];
    public static readonly string[] AllTrees = [TreeName.Root, .. Trees];
    private const string Locked = "resource executes";
    private const string Unlocked = "resource has finished";
    private static readonly string[] Participants = [.. Trees.Select(t => $"tree.{t}")];
    private int _count;

    public async Task CreateTreesAsync()
    {
        await using var client = await ensemble.ConnectAsync(ensemble.Running[0]);
        foreach (var tree in Trees)
        {
            await new TreeDirectory(client).CreateAsync(tree, ensemble.Token);
        }
    }

    public async Task RunAsync(CommitProtocol protocol, DemoFault fault)
    {
        var (servers, crashes) = (ensemble.Running, fault == DemoFault.Crash);
        var needed = DemoEnsemble.Majority + (crashes ? 1 : 0);
        ThrowUnless(servers.Length >= needed, $"this transaction needs {needed} running servers; use 'start N'");
        await MoveLeaderAsync(Trees[0], servers[0]);
        await MoveLeaderAsync(Trees[1], servers[1]);

        // Timelines are in memory. The last server is never killed, so the charts of its transactions stay complete.
        await MoveLeaderAsync(TreeName.Root, crashes ? servers[2] : servers[^1]);
        var settings = new TransactionSettings
        {
            Protocol = protocol,
            Timeout = DemoEnsemble.Limit,
            BeginTimeout = DemoEnsemble.Limit,
        };
        var path = $"/order-{++_count}";
        await using var client = new TransactionClient(ensemble.ClientOf(servers[0]));
        await using var transaction = await client.BeginAsync(settings, ensemble.Token);
        var create = TreeOperation.CreateText(path, "tea");
        transaction.Tree(Trees[0], create)
            .Tree(Trees[1], fault == DemoFault.No ? [create, new TreeOperation.Check("/coffee", -1)] : [create]);
        Step(Introduce(protocol, fault, path, servers));
        var outcome = await (crashes ? CrashAsync(transaction, servers[2]) : transaction.CommitAsync(ensemble.Token));

        var commits = fault == DemoFault.None || (crashes && protocol != CommitProtocol.TwoPhase);
        ThrowUnless(
            commits ? outcome is TransactionOutcome.Committed : outcome is TransactionOutcome.Aborted,
            $"the transaction must {(commits ? "commit" : "abort")}, but its outcome is {outcome}");
        ThrowUnless(
            fault != DemoFault.No || outcome is TransactionOutcome.Aborted { Votes: [{ Participant: "tree.stock" }] },
            $"stock must vote No, but the outcome is {outcome}");
        var lines = await ReadTimelineAsync(client, transaction.Id, fault == DemoFault.No ? 1 : Trees.Length);
        foreach (var (tree, server) in Trees.Zip(servers))
        {
            await using var reader = await ensemble.ConnectAsync(server, tree);
            var exists = await reader.ExistsAsync(path, null, ReadConsistency.Linearizable, ensemble.Token) is not null;
            ThrowUnless(exists == commits, $"tree {tree} {(exists ? "has" : "lacks")} {path} after {outcome}");
        }

        Result(crashes ? DescribeRecovery(protocol, lines) : DescribeMessages(protocol, lines));
        Result((commits ? $"COMMITTED: both trees have {path}." : $"ROLLED BACK: neither tree has {path}.")
            + (Participants.Max(p => Find(lines, p, Unlocked)?.At - Find(lines, p, Locked)?.At) is { } held
                ? $" Locks were held for {held} ms."
                : null));
        if (showsLinks)
        {
            Detail($"{ensemble.Options.DashboardOf(servers[0])}/#/transactions?id={transaction.Id}");
        }
    }

    private static string Introduce(CommitProtocol protocol, DemoFault fault, string path, int[] servers)
    {
        var (name, moment) = protocol switch
        {
            CommitProtocol.TwoPhase => ("2PC", "both Yes votes"),
            CommitProtocol.ThreePhase => ("3PC", "both PreCommitAcks"),
            _ => ("Paxos Commit", "both Yes votes"),
        };
        return fault switch
        {
            DemoFault.Crash => $"{name}: the coordinator, server {servers[2]}, is killed after {moment}.",
            DemoFault.No => $"{name} creates {path} only if stock has /coffee, which is missing.",
            _ => $"{name} creates {path} in orders and stock; server {servers[^1]} coordinates.",
        };
    }

    /// <summary>Lists the kinds of messages in order, without repetitions and the final cleanup.</summary>
    private static string DescribeMessages(CommitProtocol protocol, IReadOnlyList<TransactionLine> lines)
    {
        var sent =
            from line in lines
            where line.What.StartsWith('→')
            let parts = line.What.Split(": ")
            let words = parts[1].Split(' ')
            let name = words[0] == "Vote" ? words[1]
                : words[0] == "Commit" && protocol == CommitProtocol.ThreePhase ? "DoCommit"
                : words[0]
            where name != "Ack" || Participants.Contains(line.Party)
            where name is not ("Done" or "Forget")
            select (Name: name, line.Party, Receiver: parts[0]);
        return string.Join(
            " → ", sent.Distinct().CountBy(m => m.Name).Select(m => m.Value > 1 ? $"{m.Key} ×{m.Value}" : m.Key));
    }

    private static string DescribeRecovery(CommitProtocol protocol, IReadOnlyList<TransactionLine> lines)
    {
        // A coordinator without a record sends Rollback without a decision of its own.
        var first = lines.First(l => l.What.StartsWith("decides ", StringComparison.Ordinal)
            || (l.What.StartsWith('→') && l.What.EndsWith(": Rollback", StringComparison.Ordinal)));
        ThrowUnless(
            Participants.Contains(first.Party) == (protocol == CommitProtocol.ThreePhase),
            $"the wrong role has decided: {first.Party} on server {first.Server}");
        ThrowUnless(
            protocol != CommitProtocol.PaxosCommit
                || Find(lines.TakeWhile(l => l != first), first.Party, "← acceptor") is not null,
            $"server {first.Server} has decided without the acceptors");
        return protocol switch
        {
            CommitProtocol.TwoPhase => $"The trees must wait for a new one. Server {first.Server} "
                + "has no record, and aborts.",
            CommitProtocol.ThreePhase => $"A participant decides for both: {first.Party["tree.".Length..]}, "
                + $"on server {first.Server}, sends DoCommit.",
            _ => $"The acceptors have stored the votes. Server {first.Server} reads them, and decides.",
        };
    }

    private static TransactionLine? Find(IEnumerable<TransactionLine> lines, string party, string text) =>
        lines.FirstOrDefault(l => l.Party == party && l.What.StartsWith(text, StringComparison.Ordinal));

    private async Task<TransactionOutcome> CrashAsync(TransactionBuilder transaction, int coordinator)
    {
        await ensemble.AskAsync(coordinator, $"crash {transaction.Id}");
        var outcome = await transaction.CommitAsync(ensemble.Token);
        var exit = ensemble.ExitOf(coordinator);
        ThrowUnless(
            await Task.WhenAny(exit, Task.Delay(TimeSpan.FromSeconds(30), ensemble.Token)) == exit,
            $"server {coordinator} has not reached its crash, and the outcome is {outcome}");
        await ensemble.RemoveAsync(coordinator);
        return outcome;
    }

    /// <summary>Waits until the first participants, which have not voted No, have acknowledged the decision.</summary>
    private async Task<IReadOnlyList<TransactionLine>> ReadTimelineAsync(TransactionClient client, string id, int count)
    {
        TransactionTimeline? timeline = null;
        await ensemble.UntilAsync($"the end of transaction {id}", async () =>
        {
            timeline = await client.ShowAsync(id, ensemble.Token);
            return !timeline.Problems.Keys.Intersect(ensemble.Running).Any()
                && Participants[..count].All(p => timeline.Lines.Any(
                    l => l.Party == p && l.What.StartsWith('→') && l.What.EndsWith(": Ack", StringComparison.Ordinal)));
        });
        return timeline!.Lines;
    }

    private Task MoveLeaderAsync(string tree, int server) =>
        ensemble.UntilAsync($"the transfer of tree {tree} to server {server}", async () =>
        {
            if ((await ensemble.AwaitLeaderAsync(tree)).Leader == server)
            {
                return true;
            }

            await using var client = await ensemble.ConnectAsync(ensemble.Running[0]);
            try
            {
                await client.Administration.HandOverAsync(tree, server, ensemble.Token);
            }
            catch (GrainKeeperException)
            {
                // The leader refuses while the successor is behind.
            }

            return false;
        });
}
