using System.Collections.Concurrent;
using System.Globalization;
using System.Text.Json;
using GrainKeeper.Grains.Transactions.Participants;
using Orleans;
using Orleans.Runtime;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Simulates a database outside of the servers for grains: it survives the servers and checks etags.</summary>
internal sealed class SharedGrainStorage : IGrainStorage
{
    public const string Name = "shared";

    private readonly ConcurrentDictionary<GrainId, (int Version, string Json)> _rows = [];

    public IReadOnlyDictionary<string, int> Balances => _rows.ToDictionary(
        r => r.Key.Key.ToString()!,
        r => JsonSerializer.Deserialize<ParticipantRecord<Account>>(r.Value.Json)!.State.Balance);

    /// <summary>Called before each access with the account and whether it is a write. It can delay the access, or make it fail.</summary>
    public Func<string, bool, Task> BeforeAccess { get; set; } = (_, _) => Task.CompletedTask;

    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await BeforeAccess(grainId.Key.ToString()!, false);
        grainState.RecordExists = _rows.TryGetValue(grainId, out var row);
        grainState.ETag = grainState.RecordExists ? row.Version.ToString(CultureInfo.InvariantCulture) : null;
        grainState.State = JsonSerializer.Deserialize<T>(row.Json ?? "{}")!;
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await BeforeAccess(grainId.Key.ToString()!, true);
        lock (_rows)
        {
            var stored = _rows.TryGetValue(grainId, out var row) ? row.Version.ToString(CultureInfo.InvariantCulture) : null;
            if (stored != grainState.ETag)
            {
                throw new InconsistentStateException($"stored {stored}, written over {grainState.ETag}");
            }

            _rows[grainId] = (row.Version + 1, JsonSerializer.Serialize(grainState.State));
            grainState.ETag = (row.Version + 1).ToString(CultureInfo.InvariantCulture);
            grainState.RecordExists = true;
        }
    }

    public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) => throw new NotSupportedException("accounts are never cleared");
}
