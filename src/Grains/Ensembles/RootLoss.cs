using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Grains.Ensembles;

/// <summary>
/// Passes the root tree's <see cref="LossRecord"/> between its replica and the hello connections, which begin before
/// the replica is loaded. Thread-safe.
/// </summary>
internal sealed class RootLoss
{
    private readonly TaskCompletionSource _attached = new();
    private volatile int _served;
    private Action<ZabInput>? _post;

    /// <summary>Reads the record from the disk. Without a loss, it has only the identity of the history.</summary>
    public Func<LossRecord> Read { get; set; } = static () => default;

    /// <inheritdoc cref="ZabInput.PeerSurveyed.IsElsewhere"/>
    public Func<ServerId, bool> IsElsewhere { get; set; } = static _ => false;

    /// <summary>Whether the other trees have stopped, because the root tree has.</summary>
    public bool AreTreesSuspended { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Called before the root tree is set aside for another history.</summary>
    public Action? Discarding { get; set; }

    /// <summary>Returns the record for a peer. A final one stops it, so this process must have served it.</summary>
    public LossRecord Announce() => Read() is var loss && loss.IsFinal && loss.Epoch.Value != _served
        ? loss with { Stage = LossStage.Declared } : loss;

    /// <summary>Notes that the loss is real. No file can show that, because a trial writes the same ones.</summary>
    public void OnServing() => _served = Read().Epoch.Value;

    /// <summary>Connects the replica, and passes it the reports that have arrived earlier.</summary>
    public void Attach(Action<ZabInput> post)
    {
        _post = post;
        _attached.TrySetResult();
    }

    /// <summary>Passes a peer's later loss to the replica.</summary>
    public void Report(ZabInput.LossReported report) => _attached.Task.ContinueWith(
        _ => _post!(report), default, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
}
