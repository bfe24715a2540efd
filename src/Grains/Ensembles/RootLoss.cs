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
    private Epoch _served;
    private Action<ZabInput>? _post;

    /// <summary>Returns the directory of the root tree.</summary>
    public Func<string> Directory { get; set; } = static () => string.Empty;

    /// <inheritdoc cref="ZabInput.PeerSurveyed.IsElsewhere"/>
    public Func<ServerId, bool> IsElsewhere { get; set; } = static _ => false;

    /// <summary>Whether the other trees have stopped, because the root tree has.</summary>
    public bool AreTreesSuspended { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Called before the root tree is set aside for another history.</summary>
    public Action? Discarding { get; set; }

    /// <summary>Reads the record from the disk. Without a loss, it has only the identity of the history.</summary>
    public LossRecord Read() => OriginFiles.FindLoss(DiskFileSystem.Instance, Directory())
        is { Epoch.Value: > 0 } loss ? loss : new(ensemble.ReadOrigin(), default, default);

    /// <summary>Returns a peer's <see cref="ZabInput.LossReported"/>. The loss of a trial is not final here.</summary>
    public (LossRecord Loss, bool IsProven) Announce()
    {
        var loss = Read();
        var isOwn = HasServed(loss) || SmallFiles.Site.Read(DiskFileSystem.Instance, Directory()) == SiteOf(loss);
        return (loss.IsFinal && !isOwn ? loss with { Stage = LossStage.Declared } : loss, HasServed(loss));
    }

    /// <summary>Stores at which addresses the replica has served after its loss. Call it if either changes.</summary>
    public void StoreSite(bool serves)
    {
        using var held = _gate.EnterScope();
        var loss = Read();
        _served = serves ? loss.Epoch : _served;
        if (HasServed(loss) && !SmallFiles.Site.Holds(DiskFileSystem.Instance, Directory(), SiteOf(loss)))
        {
            SmallFiles.Site.Write(DiskFileSystem.Instance, Directory(), SiteOf(loss));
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

    private bool HasServed(LossRecord loss) => loss.Epoch == _served && _served != Epoch.None;

    private string SiteOf(LossRecord loss) =>
        string.Join(' ', [$"{loss.Epoch}", .. ensemble.List.Servers.Select(s => $"{s.Host}:{s.SiloPort}")]);
}
