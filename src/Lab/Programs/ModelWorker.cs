using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// A recovery worker, which hosts <see cref="WorkerRound{T}"/> and <see cref="WorkerDecision"/> as the client's
/// <c>RecoveryWorker</c> and <c>PreparedFinisher</c> do. It omits a round that could only repeat the
/// previous one.
/// </summary>
internal sealed class ModelWorker(ProgramWorld world) : ModelProcess(world, ProgramWorld.WorkerName)
{
    private const long Interval = 1_500 * EventLoop.Millisecond;

    // The loops of the databases do not run in step.
    private const long Offset = 100 * EventLoop.Millisecond;

    // The records that all databases have finished, and since when it knows that. It does not read them again.
    private readonly Dictionary<string, (FoundRecord Found, long Since)> _finished = [];

    /// <summary>The commits that it has logged as missing in a database.</summary>
    public HashSet<(string Id, string Database)> Contradictions { get; } = [];

    private ModelStore Store => new(this, null);

    private ModelTree Tree => World.Tree;

    protected override void OnStarted()
    {
        _finished.Clear();
        Contradictions.Clear();
        foreach (var (index, database) in World.Databases.Index())
        {
            var markers = database is ModelLastDatabase last ? new ModelMarkers(this, last) : null;
            _ = RunAsync(new(database) { Markers = markers }, Interval + (index * Offset));
        }
    }

    private async Pending<bool> RunAsync(DatabaseLoop loop, long interval)
    {
        while (true)
        {
            await SleepAsync(interval);
            var change = World.NextChange;
            loop.IsSettled = true;
            if (!loop.Database.Running || (await RecoverAsync(loop) && loop.IsSettled))
            {
                var due = _finished.Values.Select(f => f.Since + (long)RecordLifetime.OfOutcome.TotalMicroseconds)
                    .Where(time => time > World.Loop.Now - interval).Min(time => (long?)time);
                await WaitAsync(change, due - World.Loop.Now);
            }
        }
    }

    /// <summary>Runs a round. Returns false if a failure has ended it, or if a probe is due.</summary>
    private async Pending<bool> RecoverAsync(DatabaseLoop loop)
    {
        var check = World.Checker.BeginInquiry();
        var round = new WorkerRound<FoundRecord>(loop.Listed, found => found.Seen);
        FoundRecord[] all = [];
        while (round.State != RoundRead.Done)
        {
            if (await AnswerAsync(loop, round) is not { } answer)
            {
                return false;
            }

            all = answer is RoundAnswer.Records<FoundRecord> records && round.State == RoundRead.ListingRecords
                ? [.. records.Found]
                : all;
            round.Step(answer);
            if (answer is RoundAnswer.Prepared && round.HasLineageChanged)
            {
                _finished.Clear();
                loop.IsSettled = false;
            }
        }

        HashSet<string> remaining = [];
        foreach (var (part, age) in loop.Prepared)
        {
            var id = part.Transaction.Id;
            _ = await FinishAsync(loop, part, age, round.Find(id), check) || remaining.Add(id);
        }

        var changed = round.FindUpdatable(remaining, loop.Known, loop.Database is ModelGrains);
        loop.IsSettled &= loop.Known.IsSupersetOf(round.Ended);
        loop.Known = [.. round.Ended];
        foreach (var found in changed)
        {
            loop.IsSettled &= await UpdateAsync(loop.Database, found);
        }

        var finished = round.FindFinished(remaining);
        foreach (var found in finished.Where(f => RecordLifetime.HasEnded(f.Record, f.State, AgeOf(f))))
        {
            loop.IsSettled = false;
            _ = (await CallAsync(Tree.Delete(found.Id, found.Node.Version))).IsAnswered && _finished.Remove(found.Id);
        }

        // It reads the others again after their usual lifetime. That only matters for those that have changed.
        foreach (var found in finished.Where(f => AgeOf(f).ByWorker > RecordLifetime.OfOutcome
            && !ReferenceEquals(Tree.Find(f.Id), f.Node)))
        {
            loop.IsSettled &= !_finished.Remove(found.Id);
        }

        return loop.Markers is null || await loop.Markers.RecoverAsync(all);
    }

    private RecordAge AgeOf(FoundRecord found) => new(
        TimeSpan.FromMicroseconds(_finished.TryGetValue(found.Id, out var known) ? World.Loop.Now - known.Since : 0),
        TimeSpan.Zero,
        TimeSpan.Zero);

    /// <summary>Returns null after a failure.</summary>
    private async Pending<RoundAnswer?> AnswerAsync(DatabaseLoop loop, WorkerRound<FoundRecord> round)
    {
        switch (round.State)
        {
            case RoundRead.ListingRecords when await Store.ReadAsync(null) is { } listed:
                loop.IsSettled &= await DeleteUnusedAsync(listed);
                return new RoundAnswer.Records<FoundRecord>(
                    await NoteFinishedAsync(loop, Array.FindAll(listed, found => !found.Record.IsUnused)));
            case RoundRead.ReadingLineage when await CallAsync(Tree.ReadLineage()) is (true, var lineage):
                return new RoundAnswer.LineageRead(lineage);
            case RoundRead.ListingDatabase
                when (loop.Database is ModelGrains ? new(true, []) : await CallAsync(loop.Database.List()))
                    is (true, var parts):
                loop.Prepared =
                    [.. parts.Select(p => (p, TimeSpan.FromMicroseconds(World.Loop.Now - p.PreparedAt!.Value)))];
                return new RoundAnswer.Prepared(parts.Select(p => p.Name), parts.Select(p => p.Transaction.Id));
            case RoundRead.ReadingRecords when await Store.ReadAsync([.. round.Unread]) is { } read:
                Array.ForEach(read, found => _finished.Remove(found.Id));
                return new RoundAnswer.Records<FoundRecord>(read);
            default:
                return null;
        }
    }

    /// <summary>As <c>RecordSupply</c>. Returns false after a failure.</summary>
    private async Pending<bool> DeleteUnusedAsync(FoundRecord[] listed)
    {
        foreach (var (node, _) in listed.Where(found => found is { Record.IsUnused: true, Node.Owner: null }))
        {
            var epoch = node.Created.Epoch.Value;
            if (await CallAsync(Tree.ReadLineage()) is not (true, var lineage)
                || (RecordsAhead.MayDelete(epoch, node.EndedIn!.Value.Value, lineage.MayHaveLost(epoch), TimeSpan.Zero)
                    && !(await CallAsync(Tree.Delete(node.Id, node.Version))).IsAnswered))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Clears the barriers of finished records. Returns the list, with those that it had noted.</summary>
    private async Pending<List<FoundRecord>> NoteFinishedAsync(DatabaseLoop loop, FoundRecord[] listed)
    {
        var all = listed.Select(f => _finished.GetValueOrDefault(f.Id).Found ?? f).ToList();
        foreach (var id in _finished.Keys.Except(listed.Select(f => f.Id)).ToList())
        {
            _finished.Remove(id);
        }

        foreach (var found in all.Where(f => f.IsFinished && !_finished.ContainsKey(f.Id)))
        {
            if (found.Record.Barriers is null || (await CallAsync(Tree.ClearBarrier(found.Id))).Value)
            {
                _finished.TryAdd(found.Id, (found, World.Loop.Now));
            }
            else
            {
                loop.IsSettled = false;
            }
        }

        return all;
    }

    /// <summary>Returns whether the part is no longer prepared.</summary>
    private async Pending<bool> FinishAsync(
        DatabaseLoop loop, ModelPart part, TimeSpan age, FoundRecord? record, Action<ModelPart> check)
    {
        var (database, id) = (loop.Database, part.Transaction.Id);
        var earliest = part.Transaction.Created;
        var found = new FoundTransaction(
            part.Name, database.Name, age, record?.State, record?.Record, record is null ? earliest : null);
        var decision = new WorkerDecision(found, loop.Listed);
        while (decision.State < WorkerState.Wait)
        {
            WorkerInput? answer = decision.State switch
            {
                WorkerState.ListingAgain when await CallAsync(database.List()) is (true, var parts) =>
                    new WorkerInput.Listed(parts.Contains(part)),
                WorkerState.AskingDatabase when await CallAsync(database.AskIfReappeared(part)) is (true, var may) =>
                    new WorkerInput.DatabaseAnswered(may),
                WorkerState.AskingHistory when await CallAsync(Tree.AskIfRolledBack(earliest)) is (true, var lacks) =>
                    new WorkerInput.HistoryAnswered(lacks),
                WorkerState.ReadingLineage when await CallAsync(Tree.ReadLineage()) is (true, var lineage) =>
                    new WorkerInput.LineageRead(lineage),
                _ => null,
            };
            if (answer is null)
            {
                return loop.IsSettled = false;
            }

            decision.Step(answer);
        }

        var state = record?.State.ToString() ?? "missing";
        Note(NoteKind.Plain, $"finds {part} prepared, record {state}: {decision.State}");
        var isAnswered = decision.State switch
        {
            WorkerState.Commit => (await CallAsync(database.Commit(part, () => check(part)))).IsAnswered,
            WorkerState.RollBack => (await CallAsync(database.RollBack(part, () => check(part)))).IsAnswered,
            WorkerState.Report => await Store.MarkInDoubtAsync(id, record, database.Name),
            _ => true,
        };
        loop.IsSettled &= isAnswered && age >= WorkerDecision.Grace;
        return isAnswered && decision.State is WorkerState.Commit or WorkerState.RollBack or WorkerState.Gone;
    }

    /// <summary>Marks a database as finished in a record. Returns false after a failure.</summary>
    private async Pending<bool> UpdateAsync(ModelDatabase database, FoundRecord found)
    {
        var isInquiring = database is ModelGrains;
        if (found.Record.Unfinished.FirstOrDefault(d => d.Id == database.Name) is not { } own
            || Contradictions.Contains((found.Id, database.Name)))
        {
            return true;
        }

        foreach (var xid in found.State == EnlistedTransactionState.Committed ? own.Xids : [])
        {
            if (await CallAsync(database.Verify(xid)) is not (true, PartState.Committed) and var reply)
            {
                return reply.Value == PartState.RolledBack && Contradictions.Add((found.Id, database.Name));
            }
        }

        foreach (var xid in isInquiring && found.State == EnlistedTransactionState.Aborted ? own.Xids : [])
        {
            if (!(await CallAsync(((ModelGrains)database).Abort(xid))).IsAnswered)
            {
                return false;
            }
        }

        return (RecordLifetime.AfterFinishing(found.Record, found.State, own, isInquiring) is { } record
            ? await Store.WriteAsync(found, record, $"{database.Name} has finished")
            : await CallAsync(Tree.Delete(found.Id, found.Node.Version))).IsAnswered;
    }

    /// <summary>What it remembers about one database.</summary>
    private sealed class DatabaseLoop(ModelDatabase database)
    {
        public ModelDatabase Database => database;

        /// <summary>Null unless it is a last database.</summary>
        public ModelMarkers? Markers { get; init; }

        public ListedLineage Listed { get; } = new();

        /// <summary>The last list, with the age of each part.</summary>
        public (ModelPart Part, TimeSpan Age)[] Prepared { get; set; } = [];

        /// <summary>The transactions that had ended in the previous round.</summary>
        public HashSet<string> Known { get; set; } = [];

        /// <summary>Whether the next round would only repeat this one, unless the tree or a database changes.</summary>
        public bool IsSettled { get; set; }
    }
}
