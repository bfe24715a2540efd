using System.Collections.Concurrent;
using Orleans.Storage;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Stores states in Orleans' JSON, with ETags. It outlives clusters, and can hold or fail writes.</summary>
internal sealed class PurseStorage
{
    private readonly ConcurrentDictionary<(GrainId, string), Row> _rows = new();
    private readonly ConcurrentDictionary<(GrainId, string), Row> _sent = new();
    private readonly ConcurrentDictionary<GrainId, Func<int, Task>> _hooks = new();
    private readonly ConcurrentDictionary<GrainId, (int Reads, int Writes)> _accesses = new();

    public Func<Task> BeforeRead { get; set; } = () => Task.CompletedTask;

    /// <summary>Returns the stored balance, and the number of prepared versions.</summary>
    public (int Committed, int Pending) Of(IPurse purse) =>
        _rows.GetValueOrDefault((purse.GetGrainId(), PurseGrain.State))?.Summary ?? default;

    /// <summary>Returns the number of stored commits that are not known to have finished.</summary>
    public int CommitRecordsOf(IPurse purse) => _rows[(purse.GetGrainId(), PurseGrain.State)].CommitRecords;

    public (int Reads, int Writes) AccessesOf(IPurse purse) => _accesses.GetValueOrDefault(purse.GetGrainId());

    /// <summary>Runs a hook before each write. It receives the number of prepared versions after that write.</summary>
    public void BeforeWrite(IPurse purse, Func<int, Task> hook) => _hooks[purse.GetGrainId()] = hook;

    /// <summary>Fails the writes that would finish a prepared transaction.</summary>
    public void KeepPrepared(IPurse purse) =>
        BeforeWrite(purse, pending => pending > 0 ? Task.CompletedTask : throw new IOException("the storage is down"));

    public void Repair(IPurse purse) => _hooks.TryRemove(purse.GetGrainId(), out _);

    /// <summary>Lets the next write time out. Returns the action by which it still reaches the storage.</summary>
    public Action TimeOutOnce(IPurse purse)
    {
        var key = (purse.GetGrainId(), PurseGrain.State);
        (Row Sent, Row Replaced)? late = null;
        BeforeWrite(purse, _ =>
        {
            Repair(purse);
            late = (_sent[key], _rows[key]);
            throw new TimeoutException("the storage has not answered");
        });
        return () => _rows.TryUpdate(key, late!.Value.Sent, late.Value.Replaced);
    }

    /// <summary>Returns the action that restores the present content.</summary>
    public Action BackUp(IPurse purse)
    {
        var key = (purse.GetGrainId(), PurseGrain.State);
        var row = _rows[key];
        return () => _rows[key] = row;
    }

    /// <summary>Returns the action that restores the next prepared version, once that has finished.</summary>
    public Action BackUpPrepared(IPurse purse)
    {
        Action? restore = null;
        BeforeWrite(purse, pending => Task.FromResult(restore ??= pending == 0 ? BackUp(purse) : null));
        return () => restore!();
    }

    /// <summary>Replaces a text in the stored JSON.</summary>
    public void Replace(IPurse purse, string text, string replacement)
    {
        var key = (purse.GetGrainId(), PurseGrain.State);
        var json = _rows[key].Data.ToString();
        Assert.Contains(text, json, StringComparison.Ordinal);
        _rows[key] = _rows[key] with { Data = new(json.Replace(text, replacement, StringComparison.Ordinal)) };
    }

    public IGrainStorage Connect(IGrainStorageSerializer serializer) => new Provider(this, serializer);

    private sealed record Row(string Tag, BinaryData Data, (int Committed, int Pending) Summary, int CommitRecords);

    private sealed class Provider(PurseStorage storage, IGrainStorageSerializer serializer) : IGrainStorage
    {
        public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
        {
            await Task.Yield();
            await storage.BeforeRead();
            storage._accesses.AddOrUpdate(grainId, (1, 0), (_, n) => (n.Reads + 1, n.Writes));
            var row = storage._rows.GetValueOrDefault((grainId, stateName));
            (grainState.ETag, grainState.RecordExists) = (row?.Tag, row is not null);
            grainState.State = row is null ? Activator.CreateInstance<T>() : serializer.Deserialize<T>(row.Data);
        }

        public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
        {
            var summary = grainState.State is TransactionalStateRecord<Coins> record
                ? (record.CommittedState.Value, record.PendingStates.Count)
                : default;
            var commits = (grainState.State as TransactionalStateRecord<Coins>)?.Metadata.CommitRecords.Count ?? 0;
            var row = new Row(Guid.NewGuid().ToString(), serializer.Serialize(grainState.State), summary, commits);
            storage._sent[(grainId, stateName)] = row;
            await Task.Yield();
            await (storage._hooks.GetValueOrDefault(grainId)?.Invoke(row.Summary.Pending) ?? Task.CompletedTask);
            storage._accesses.AddOrUpdate(grainId, (0, 1), (_, n) => (n.Reads, n.Writes + 1));
            storage._rows.AddOrUpdate(
                (grainId, stateName),
                row,
                (_, old) => old.Tag == grainState.ETag ? row : throw new InconsistentStateException("another ETag"));
            (grainState.ETag, grainState.RecordExists) = (row.Tag, true);
        }

        public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) =>
            throw new NotSupportedException("transactions clear no state");
    }
}
