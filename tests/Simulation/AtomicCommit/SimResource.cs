using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>A resource that sometimes never answers. Applied changes survive crashes.</summary>
internal sealed class SimResource(EventLoop loop, SimRandom random, CommitSimulationProfile profile) : VirtualResource(loop, random)
{
    private readonly SimRandom _random = random;

    /// <summary>The applied transactions.</summary>
    public HashSet<TransactionId> Applied { get; } = [];

    /// <summary>The transactions that it had to undo.</summary>
    public HashSet<TransactionId> Undone { get; } = [];

    /// <inheritdoc/>
    protected override long? TimeToPrepare() => _random.Chance(profile.Silent) ? null : _random.Between(50, profile.MaxWork);

    /// <inheritdoc/>
    protected override void Executed(TransactionId id) => Undone.Remove(id);

    /// <inheritdoc/>
    protected override long TimeToFinish() => _random.Between(20, profile.MaxWork);

    /// <inheritdoc/>
    protected override void Finished(TransactionId id, bool apply, bool freed) => (apply ? Applied : Undone).Add(id);
}
