using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>Hosts an <see cref="OperatorDecision"/>. Workers carry out what it writes.</summary>
/// <remarks>
/// It finds the branches in the records and in the tree's log, because a record that a worker has created again names
/// no caller.
/// </remarks>
/// <param name="client">A session in the tree with the records.</param>
/// <param name="decision">The decision.</param>
internal sealed class OperatorDecisions(IGrainKeeperClient client, OperatorDecision decision)
{
    private const int MaxWrites = 20;
    private static readonly TimeSpan StandbyInterval = TimeSpan.FromMilliseconds(100);

    private readonly RecordStore _store = new(client);
    private readonly Dictionary<string, string?> _copied = [];

    /// <summary>What the tree's log shows about the caller and its branches; empty unless that is complete.</summary>
    public IReadOnlyList<KnownRecord> History { get; init; } = [];

    /// <summary>
    /// With <see cref="OperatorDecision.HasStandby"/>: reads the data of a record in the standby; empty if it has none.
    /// </summary>
    public Func<string, CancellationToken, Task<ReadOnlyMemory<byte>>>? ReadCopyAsync { get; init; }

    /// <summary>The number of records of the last step that cannot be read. Any of them may be a branch.</summary>
    public int Unreadable { get; private set; }

    /// <summary>Returns the first step, and changes nothing.</summary>
    public async Task<OperatorStep> PlanAsync(CancellationToken token) =>
        decision.Step(await ReadAsync(token).OnPool());

    /// <summary>Carries out the decision, and returns its final step.</summary>
    /// <param name="token">Limits the wait for the standby too.</param>
    /// <exception cref="GrainKeeperException">The records cannot be read or written.</exception>
    public async Task<OperatorStep> RunAsync(CancellationToken token)
    {
        for (var writes = 0; writes < MaxWrites; writes++)
        {
            switch (await PlanAsync(token).OnPool())
            {
                case OperatorStep.Refuse refusal:
                    return refusal;
                case OperatorStep.DeleteOwner end when await _store.DeleteOwnerAsync(decision.Id, token).OnPool():
                    return end;
                case OperatorStep.Decide last when await WriteAsync(last.Verdicts, v => v.Decided, token).OnPool():
                    return last;
                case OperatorStep.Note note:
                    await WriteAsync(note.Verdicts, v => v.Noted, token).OnPool();
                    break;
                case OperatorStep.AwaitStandby wait:
                    await ReadCopiesAsync(wait.Verdicts, token).OnPool();
                    break;
            }
        }

        throw new GrainKeeperException(
            ErrorCode.BadVersion,
            $"the records of {decision.Id} have changed during {MaxWrites} attempts to decide it: try again",
            RecordStore.PathOf(decision.Id));
    }

    private async Task<List<KnownRecord>> ReadAsync(CancellationToken token)
    {
        // This read also makes the session's list include all branches that existed before it.
        await _store.ReadAsync(decision.Id, token).OnPool();
        var listed = await _store.ListAsync(cancellationToken: token)
            .Where(t => t.Record.Caller == decision.Id || t.State == EnlistedTransactionState.Unknown)
            .ToListAsync(token).OnPool();
        Unreadable = listed.Count(t => t.Record.Caller is null);
        var ids = listed.Where(t => t.Record.Caller == decision.Id).Select(t => t.Id);
        string[] all = [.. History.Select(r => r.Id).Prepend(decision.Id).Union(ids)];
        var current = await _store.ReadAsync(all, ReadConsistency.Linearizable, token).OnPool();
        var past = History.ToDictionary(r => r.Id);
        return [.. all.Select(Describe).OfType<KnownRecord>()];

        KnownRecord? Describe(string id) => current.GetValueOrDefault(id) is { } found
            ? (past.GetValueOrDefault(id) ?? new(id, null, found.Record)) with
            {
                State = found.State,
                Record = found.Record,
                Version = found.Version,
                Copied = _copied.GetValueOrDefault(id),
            }
            : past.GetValueOrDefault(id);
    }

    /// <summary>Returns false if a worker has changed or deleted a record since it was read.</summary>
    private async Task<bool> WriteAsync(
        IReadOnlyList<OperatorVerdict> verdicts,
        Func<OperatorVerdict, EnlistedTransactionRecord> content,
        CancellationToken token)
    {
        TreeRead[] nodes = [.. verdicts.Select(v => new TreeRead.Data(RecordStore.PathOf(v.Found.Id)))];
        var read = await client.ReadManyAsync(nodes, ReadConsistency.Linearizable, token).OnPool();
        var writes = verdicts.Zip(read, (v, each) => each.Node is { } node && node.Stat.Version == v.Found.Version
            ? new VersionedRecord(v.Found.Id, content(v).EncodeDecisionInto(node.Data.Span), v.Found.Version, Epoch: 0)
            : null).OfType<VersionedRecord>().ToList();
        return writes.Count == verdicts.Count && await LastSettler.TryWriteAsync(client, writes, token).OnPool();
    }

    /// <summary>Waits until the standby has a note, or until that may never happen.</summary>
    private async Task ReadCopiesAsync(IReadOnlyList<OperatorVerdict> verdicts, CancellationToken token)
    {
        foreach (var (found, choice) in verdicts)
        {
            while (await ReadChoiceAsync(found.Id, token).OnPool() != choice)
            {
                if ((await _store.ReadAsync(found.Id, token).OnPool())?.Record.Chosen != choice)
                {
                    return;
                }

                await Task.Delay(StandbyInterval, ProgramContext.Time, token).OnPool();
            }
        }
    }

    private async Task<string?> ReadChoiceAsync(string id, CancellationToken token)
    {
        var data = await ReadCopyAsync!(RecordStore.PathOf(id), token).OnPool();
        return _copied[id] = EnlistedTransactionRecord.Decode(data.Span)?.Chosen;
    }
}
