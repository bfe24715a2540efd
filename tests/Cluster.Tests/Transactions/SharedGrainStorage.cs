using System.Collections.Concurrent;
using System.Globalization;
using GrainKeeper.Grains.Transactions.Participants;
using Orleans;
using Orleans.Runtime;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Simulates a database outside of the servers for grains: it survives the servers and checks etags.</summary>
internal sealed class SharedGrainStorage : IGrainStorage
{
    public const string Name = "shared";

    private readonly ConcurrentDictionary<GrainId, (int Version, int Balance, string[] Finished)> _rows = [];

    public IReadOnlyDictionary<string, int> Balances => _rows.ToDictionary(r => r.Key.Key.ToString()!, r => r.Value.Balance);

    /// <summary>Called before each access with the account and whether it is a write. It can delay the access, or make it fail.</summary>
    public Func<string, bool, Task> BeforeAccess { get; set; } = (_, _) => Task.CompletedTask;

    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await BeforeAccess(grainId.Key.ToString()!, false);
        grainState.RecordExists = _rows.TryGetValue(grainId, out var row);
        grainState.ETag = grainState.RecordExists ? row.Version.ToString(CultureInfo.InvariantCulture) : null;
        grainState.State = (T)(object)(grainState.RecordExists
            ? new ParticipantRecord<Account> { State = new Account { Balance = row.Balance }, Finished = [.. row.Finished] }
            : new ParticipantRecord<Account>());
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await BeforeAccess(grainId.Key.ToString()!, true);
        var record = (ParticipantRecord<Account>)(object)grainState.State!;
        lock (_rows)
        {
            var stored = _rows.TryGetValue(grainId, out var row) ? row.Version.ToString(CultureInfo.InvariantCulture) : null;
            if (stored != grainState.ETag)
            {
                throw new InconsistentStateException($"stored {stored}, written over {grainState.ETag}");
            }

            _rows[grainId] = (row.Version + 1, record.State.Balance, [.. record.Finished]);
            grainState.ETag = (row.Version + 1).ToString(CultureInfo.InvariantCulture);
            grainState.RecordExists = true;
        }
    }

    public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) => throw new NotSupportedException("accounts are never cleared");
}
