using System.Collections.Concurrent;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Passes calls to a grain storage, and fails selected writes.</summary>
internal sealed class FailingStorage(IGrainStorage storage) : IGrainStorage
{
    private readonly ConcurrentDictionary<GrainId, (int Write, bool IsStored)> _plans = new();

    /// <summary>Makes one write of a grain fail.</summary>
    /// <param name="grain">The grain.</param>
    /// <param name="write">The number of the write; the next one is 1.</param>
    /// <param name="isStored">Whether the write takes effect, as if only its answer were lost.</param>
    public void Fail(GrainId grain, int write, bool isStored) => _plans[grain] = (write, isStored);

    /// <summary>Whether the write that <see cref="Fail"/> has selected has begun.</summary>
    public bool HasFailed(GrainId grain) => _plans[grain].Write <= 0;

    public Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) =>
        storage.ReadStateAsync(stateName, grainId, grainState);

    public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) =>
        storage.ClearStateAsync(stateName, grainId, grainState);

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var (left, isStored) = _plans.AddOrUpdate(grainId, (-1, false), (_, plan) => (plan.Write - 1, plan.IsStored));
        if (left != 0)
        {
            await storage.WriteStateAsync(stateName, grainId, grainState);
            return;
        }

        if (isStored)
        {
            // The grain does not learn the new ETag.
            var tag = grainState.ETag;
            await storage.WriteStateAsync(stateName, grainId, grainState);
            grainState.ETag = tag;
        }

        throw new IOException("the test has failed this write");
    }
}
