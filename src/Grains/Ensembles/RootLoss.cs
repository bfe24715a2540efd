using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Ensembles;

/// <summary>
/// Passes the root tree's <see cref="LossRecord"/> between its replica and the hello connections, which begin before
/// the replica is loaded. Thread-safe.
/// </summary>
internal sealed class RootLoss(EnsembleDirectory ensemble)
{
    private readonly Lock _gate = new();
    private readonly TaskCompletionSource _attached = new();
    private Action<ZabInput>? _post;

    /// <summary>Reads the record from the disk. Without a loss, it has only the identity of the history.</summary>
    public Func<LossRecord> Read { get; set; } = static () => default;

    /// <summary>Returns the directory of the root tree.</summary>
    public Func<string> Directory { get; set; } = static () => string.Empty;

    /// <summary>This server.</summary>
    public ServerId Self { get; set; }

    /// <inheritdoc cref="ZabInput.PeerSurveyed.IsElsewhere"/>
    public Func<ServerId, bool> IsElsewhere { get; set; } = static _ => false;

    /// <summary>Whether the other trees have stopped, because the root tree has.</summary>
    public bool AreTreesSuspended { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Called before the root tree is set aside for another history.</summary>
    public Action? Discarding { get; set; }

    /// <inheritdoc cref="LossSite.Announce"/>
    public LossRecord Announce() => LossSite.Announce(Read(), ReadSite(), Self, ensemble.List.Servers);

    /// <summary>Stores the <see cref="LossSite"/> before clients are served. A failed write throws.</summary>
    public void OnServing()
    {
        using var held = _gate.EnterScope();
        if (LossSite.Of(Read(), Self, ensemble.List.Servers) is { } site && site != ReadSite())
        {
            OriginFiles.WriteSite(DiskFileSystem.Instance, Directory(), site);
        }
    }

    /// <summary>Keeps a matching <see cref="LossSite"/> valid after a reconfiguration.</summary>
    public void OnListChanged(MembershipList before)
    {
        if (LossSite.Of(Read(), Self, before.Servers) is { } site && site == ReadSite())
        {
            OnServing();
        }
    }

    /// <summary>Connects the replica, and passes it the reports that have arrived earlier.</summary>
    public void Attach(Action<ZabInput> post)
    {
        _post = post;
        _attached.TrySetResult();
    }

    /// <summary>Passes a peer's later loss to the replica.</summary>
    public void Report(ZabInput.LossReported report) => _attached.Task.ContinueWith(
        _ => _post!(report), default, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);

    private LossSite? ReadSite() => OriginFiles.FindSite(DiskFileSystem.Instance, Directory());
}
