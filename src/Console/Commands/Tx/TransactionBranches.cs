using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.History;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Finds and presents the branches of a program's transaction. Only their records name the caller.</summary>
internal static class TransactionBranches
{
    /// <summary>A service checks that its caller is open, and creates its record a moment later.</summary>
    private static readonly TimeSpan _maxDelay = TimeSpan.FromMinutes(1);

    /// <summary>Returns the branches that have a record or are in the log, oldest first. Warns of gaps.</summary>
    /// <param name="terminal">Shows the progress.</param>
    /// <param name="client">The session.</param>
    /// <param name="id">The name of the caller's record.</param>
    /// <param name="caller">Its history; null if it is no longer known.</param>
    /// <param name="token">Cancels the search.</param>
    internal static async Task<IReadOnlyList<EnlistedTransactionHistory>> FindAsync(
        Terminal terminal,
        GrainKeeperClient client,
        string id,
        EnlistedTransactionHistory? caller,
        CancellationToken token)
    {
        // Neither a branch nor a TransactionScope has branches.
        if (caller is { Caller: not null } or { Record: not null, HasTicket: false })
        {
            return [];
        }

        var branches = new Dictionary<string, EnlistedTransactionHistory>(StringComparer.Ordinal);
        try
        {
            await foreach (var found in new RecordStore(client).ListAsync(cancellationToken: token))
            {
                if (found.Record.Caller == id)
                {
                    branches[found.Id] = new(found.Id, null, found);
                }
            }

            if (caller?.Events is [var first, ..])
            {
                var log = new HistoryPageReader(client, RecordStore.Root, recursive: true, first.Zxid - 1);
                await ConsoleProgressBar.ShowAsync(
                    terminal,
                    $"branches of {id}",
                    progress => AddAsync(log.ReadAsync(progress.Report, token), id, branches));
            }
        }
        catch (Exception e) when (e is NoAuthException or UnimplementedException or IOException)
        {
            await terminal.Error.WriteLineAsync($"gk: branches of {id} may be missing: {e.Message}");
        }

        return [.. branches.Values.OrderBy(b => b.Events is [var begin, ..] ? begin.Zxid : 0).ThenBy(b => b.Id)];
    }

    /// <summary>Returns the events of a caller and its branches, in the order of the log.</summary>
    internal static IReadOnlyList<TransactionLine> Merge(
        EnlistedTransactionHistory? caller, IReadOnlyList<EnlistedTransactionHistory> branches)
    {
        var others = branches.SelectMany((branch, i) =>
            branch.Events.Select(e => e with { Line = e.Line with { Party = $"branch {i + 1}: {e.Line.Party}" } }));
        return [.. (caller?.Events ?? []).Concat(others).OrderBy(e => e.Zxid).Select(e => e.Line)];
    }

    /// <summary>Returns the name of a branch's program.</summary>
    internal static string ProgramOf(EnlistedTransactionHistory branch) =>
        EnlistedTransactionReader.NameOf(branch.Record ?? new());

    /// <summary>Reads the log until the caller has ended, and all its branches are removed.</summary>
    private static async Task<int> AddAsync(
        IAsyncEnumerable<NodeChange> log, string caller, Dictionary<string, EnlistedTransactionHistory> branches)
    {
        var (remaining, end) = (branches.Keys.ToHashSet(StringComparer.Ordinal), DateTimeOffset.MaxValue);
        await foreach (var change in log)
        {
            if (change.Time > end && remaining.Count == 0)
            {
                break;
            }

            if (change.Path[RecordStore.Root.Length..].Split('/') is not [_, var name, .. var below])
            {
                continue;
            }

            if (change.Type == NodeChangeType.Created && below is [] && Guid.TryParseExact(name, "D", out _)
                && EnlistedTransactionRecord.Decode(change.Data.Span)?.Caller == caller)
            {
                branches.TryAdd(name, new(name, null, null));
                remaining.Add(name);
            }

            branches.GetValueOrDefault(name)?.Add(change);
            if (change.Type == NodeChangeType.Deleted && name == caller)
            {
                end = change.Time + _maxDelay;
            }
            else if (change.Type == NodeChangeType.Deleted && below is [])
            {
                remaining.Remove(name);
            }
        }

        foreach (var branch in branches.Values)
        {
            branch.Complete();
            branch.IsComplete = true;
        }

        return 0;
    }
}
