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
        var servers = ensemble.Running;
        var needed = DemoEnsemble.Majority + (fault == DemoFault.Crash ? 1 : 0);
        ThrowUnless(servers.Length >= needed, $"this transaction needs {needed} running servers; use 'start N'");
        for (var attempt = 1; !await TryRunAsync(protocol, fault, servers); attempt++)
        {
            ThrowUnless(attempt < DemoEnsemble.MaxAttempts, $"elections have disturbed {attempt} transactions");
            Step("An unplanned election has disturbed it, so the step is repeated.");
            await ensemble.StartAsync([.. servers.Except(ensemble.Running)]);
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

    /// <summary>Lists the kinds of messages in order, without repetitions, inquiries and the final cleanup.</summary>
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
            where name is not ("Done" or "Forget" or "Inquiry" or "Undecided")
            select (Name: name, line.Party, Receiver: parts[0]);
        return string.Join(
            " → ", sent.Distinct().CountBy(m => m.Name).Select(m => m.Value > 1 ? $"{m.Key} ×{m.Value}" : m.Key));
    }

    /// <summary>Returns the first decision, and checks that the participants have agreed before it.</summary>
    private static TransactionLine FindDecision(
        CommitProtocol protocol, IReadOnlyList<TransactionLine> lines, bool needsAllYes)
    {
        // A coordinator without a record sends Rollback without a decision of its own.
        var first = lines.FirstOrDefault(l => l.What.StartsWith("decides ", StringComparison.Ordinal)
            || (l.What.StartsWith('→') && l.What.EndsWith(": Rollback", StringComparison.Ordinal)));
        ThrowUnless(first is not null, "no server has recorded a decision");
        var consent = protocol switch
        {
            CommitProtocol.TwoPhase => "Vote Yes",
            CommitProtocol.ThreePhase => "PreCommitAck",
            _ => "Phase2a",
        };
        ThrowUnless(
            !needsAllYes || Participants.All(p => HasSent(lines.TakeWhile(l => l != first), p, consent)),
            $"server {first.Server} has decided before both trees had sent {consent}");
        return first;
    }

    private static string DescribeRecovery(
        CommitProtocol protocol, IReadOnlyList<TransactionLine> lines, TransactionLine first)
    {
        var message = protocol == CommitProtocol.TwoPhase ? "Rollback" : "Commit";
        ThrowUnless(HasSent(lines, first.Party, message), $"{first.Party} has not sent {message}");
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

    private static bool HasSent(IEnumerable<TransactionLine> lines, string party, string message) => lines.Any(l =>
        l.Party == party && l.What.StartsWith('→') && l.What.Contains($": {message}", StringComparison.Ordinal));

    private static long LockTimeOf(IReadOnlyList<TransactionLine> lines, string party) =>
        (Find(lines, party, Unlocked)?.At - Find(lines, party, Locked)?.At)
            ?? throw new DemoException($"{party} has not taken and released its locks");

    /// <returns>False if a leader has changed, for example after a stall. Another outcome is then correct.</returns>
    private async Task<bool> TryRunAsync(CommitProtocol protocol, DemoFault fault, int[] servers)
    {
        // Timelines are in memory. The last server is never killed, so the charts of its transactions stay complete.
        var crashes = fault == DemoFault.Crash;
        var coordinator = crashes ? servers[2] : servers[^1];
        Dictionary<string, int> epochs = [];
        foreach (var (tree, server) in Trees.Zip(servers).Append((TreeName.Root, coordinator)))
        {
            epochs[tree] = await MoveLeaderAsync(tree, server);
        }

        var settings = new TransactionSettings
        {
            Protocol = protocol,
            Timeout = DemoEnsemble.Limit,
            BeginTimeout = DemoEnsemble.Limit,

            // The demo follows the participants in the timeline.
            WaitForParticipants = false,
        };
        var path = $"/order-{++_count}";
        await using var client = new TransactionClient(ensemble.ClientOf(servers[0]));
        await using var transaction = await client.BeginAsync(settings, ensemble.Token);
        var create = TreeOperation.CreateText(path, "tea");
        transaction.Tree(Trees[0], create)
            .Tree(Trees[1], fault == DemoFault.No ? [create, new TreeOperation.Check("/coffee", -1)] : [create]);
        Step(Introduce(protocol, fault, path, servers));
        if (crashes)
        {
            await ensemble.AskAsync(coordinator, $"crash {transaction.Id}");
        }

        var outcome = await transaction.TryCommitAsync(ensemble.Token);
        var hasCrashed = crashes && await ensemble.EndCrashAsync(coordinator);
        foreach (var tree in hasCrashed ? Trees : AllTrees)
        {
            if ((await ensemble.AwaitLeaderAsync(tree)).Epoch != epochs[tree])
            {
                return false;
            }
        }

        ThrowUnless(hasCrashed == crashes, $"server {coordinator} has not reached its crash; the outcome is {outcome}");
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

        var decision = FindDecision(protocol, lines, needsAllYes: fault != DemoFault.No);
        ThrowUnless(
            fault != DemoFault.None || decision.Server == coordinator,
            $"server {decision.Server} has decided instead of server {coordinator}");
        Result(crashes ? DescribeRecovery(protocol, lines, decision) : DescribeMessages(protocol, lines));
        Result((commits ? $"COMMITTED: both trees have {path}." : $"ROLLED BACK: neither tree has {path}.")
            + (crashes ? $" Locks were held for {Participants.Max(p => LockTimeOf(lines, p))} ms." : null));
        if (showsLinks)
        {
            Detail($"{ensemble.Options.DashboardOf(servers[0])}/#/transactions?id={transaction.Id}");
        }

        return true;
    }

    /// <summary>Waits until the first participants, which have not voted No, have acknowledged the decision.</summary>
    private async Task<IReadOnlyList<TransactionLine>> ReadTimelineAsync(TransactionClient client, string id, int count)
    {
        TransactionTimeline? timeline = null;
        await ensemble.UntilAsync($"the end of transaction {id}", async () =>
        {
            timeline = await client.ShowAsync(id, ensemble.Token);
            return !timeline.Problems.Keys.Intersect(ensemble.Running).Any()
                && Participants[..count].All(p => HasSent(timeline.Lines, p, "Ack"));
        });
        return timeline!.Lines;
    }

    /// <returns>The epoch in which the server leads the tree.</returns>
    private async Task<int> MoveLeaderAsync(string tree, int server)
    {
        (int Leader, int Epoch) present = default;
        await ensemble.UntilAsync($"the transfer of tree {tree} to server {server}", async () =>
        {
            present = await ensemble.AwaitLeaderAsync(tree);
            if (present.Leader == server)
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
        return present.Epoch;
    }
}
