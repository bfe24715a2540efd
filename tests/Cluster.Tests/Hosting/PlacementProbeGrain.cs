using GrainKeeper.Grains.Placement;
using Orleans;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>A pinned grain that reports its location.</summary>
public interface IPlacementProbeGrain : IGrainWithStringKey
{
    Task<int> Server();

    /// <summary>Waits until it is cancelled.</summary>
    Task Wait(CancellationToken cancellationToken);

    /// <summary>Returns the number of waiting calls on this grain.</summary>
    Task<int> Waiting();
}

[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[Reentrant]
internal sealed class PlacementProbeGrain(LocalServer local) : Grain, IPlacementProbeGrain
{
    private int _waiting;

    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        local.ParseLocalKey(this.GetPrimaryKeyString());
        return Task.CompletedTask;
    }

    public Task<int> Server() => Task.FromResult(local.Id.Value);

    public Task Wait(CancellationToken cancellationToken)
    {
        _waiting++;
        return Task.Delay(Timeout.Infinite, cancellationToken);
    }

    public Task<int> Waiting() => Task.FromResult(_waiting);
}
