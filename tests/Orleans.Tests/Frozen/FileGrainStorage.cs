using System.Security.Cryptography;
using Orleans.Storage;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Frozen;

/// <summary>Stores each state in a file, with its hash as the ETag.</summary>
internal sealed class FileGrainStorage(string folder, IGrainStorageSerializer serializer) : IGrainStorage
{
    private readonly Lock _gate = new();

    /// <summary>Whether the writes fail that would finish a prepared transaction of an enlisted grain.</summary>
    public bool KeepsPrepared { get; set; }

    public Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        lock (_gate)
        {
            var data = Read(stateName, grainId);
            (grainState.ETag, grainState.RecordExists) = (TagOf(data), data is not null);
            grainState.State = data is null ? Activator.CreateInstance<T>() : serializer.Deserialize<T>(new(data));
            return Task.CompletedTask;
        }
    }

    public Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        if (KeepsPrepared && grainState.State is TransactionalStateRecord<Savings> { PendingStates.Count: 0 })
        {
            throw new IOException("the storage is down");
        }

        lock (_gate)
        {
            if (TagOf(Read(stateName, grainId)) != grainState.ETag)
            {
                throw new InconsistentStateException("another ETag");
            }

            var data = serializer.Serialize(grainState.State).ToArray();
            File.WriteAllBytes(PathOf(stateName, grainId), data);
            (grainState.ETag, grainState.RecordExists) = (TagOf(data), true);
            return Task.CompletedTask;
        }
    }

    public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) =>
        throw new NotSupportedException("transactions clear no state");

    private static string? TagOf(byte[]? data) => data is null ? null : Convert.ToHexString(SHA256.HashData(data));

    private byte[]? Read(string stateName, GrainId grain) =>
        File.Exists(PathOf(stateName, grain)) ? File.ReadAllBytes(PathOf(stateName, grain)) : null;

    private string PathOf(string stateName, GrainId grain) =>
        Path.Combine(folder, Uri.EscapeDataString($"{grain.Type}.{grain.Key}.{stateName}"));
}
