using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Grains.Ensembles;

/// <summary>
/// Passes the root tree's <see cref="LossRecord"/> between its replica and the hello connections, which begin before
/// the replica is loaded. Thread-safe.
/// </summary>
internal sealed class RootLoss
{
    private readonly Lock _gate = new();
    private Func<bool> _serves = static () => false;
    private Action<ZabInput>? _post;
    private ZabInput.LossReported? _early;

    /// <summary>Reads the record from the disk. Without a loss, it has only the identity of the history.</summary>
    public Func<LossRecord> Read { get; set; } = static () => default;

    /// <inheritdoc cref="ZabInput.PeerSurveyed.IsElsewhere"/>
    public Func<ServerId, bool> IsElsewhere { get; set; } = static _ => false;

    /// <summary>Whether the other trees have stopped, because the root tree has.</summary>
    public bool AreTreesSuspended { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Called before the root tree is set aside for another history.</summary>
    public Action? Discarding { get; set; }

    /// <summary>Returns the record for a peer. A final one can stop that peer, so it needs a serving quorum.</summary>
    public LossRecord Announce() =>
        Read() is var loss && loss.IsFinal && !_serves() ? loss with { Stage = LossStage.Declared } : loss;

    /// <summary>Connects the replica, and passes it a report that has arrived earlier.</summary>
    public void Attach(Func<bool> serves, Action<ZabInput> post)
    {
        lock (_gate)
        {
            if (_early is not null)
            {
                post(_early);
            }

            (_serves, _post, _early) = (serves, post, null);
        }
    }

    /// <summary>Passes a peer's later loss to the replica.</summary>
    public void Report(ZabInput.LossReported report)
    {
        lock (_gate)
        {
            _early = _post is null ? report : null;
            _post?.Invoke(report);
        }
    }
}
