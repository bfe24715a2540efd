using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Notifies a replica of changes that its own log does not show: a new server list, or a server that has connected or
/// disconnected. The root tree's replica, which stores the list of trees, is also notified of the trees in use.
/// </summary>
internal sealed class EnsembleChangeNotifier : IDisposable
{
    private readonly TreeContext _context;
    private readonly InputQueue<object> _queue;

    /// <param name="context">The tree.</param>
    /// <param name="queue">The replica's input queue.</param>
    public EnsembleChangeNotifier(TreeContext context, InputQueue<object> queue)
    {
        _context = context;
        _queue = queue;
        context.Ensemble.Changed += OnEnsembleChanged;
        if (context.IsRoot)
        {
            context.Use.Changed += OnUseChanged;
        }

        context.Liveness.PeerUp += OnPeersChanged;
        context.Liveness.PeerDown += OnPeersChanged;
    }

    /// <summary>Reports the current state to a replica that has just been loaded.</summary>
    public void Begin()
    {
        if (_context.IsRoot)
        {
            OnUseChanged();
        }

        _queue.Add(new ReplicaEvent.PeersChanged());
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _context.Ensemble.Changed -= OnEnsembleChanged;
        _context.Use.Changed -= OnUseChanged;
        _context.Liveness.PeerUp -= OnPeersChanged;
        _context.Liveness.PeerDown -= OnPeersChanged;
    }

    // The root tree's reconfigurations apply to the whole ensemble. This server may learn from a peer that a
    // reconfiguration in its own log is committed, so pass that on to the replica.
    private void OnEnsembleChanged() => _queue.Add(_context.IsRoot
        ? new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(_context.Ensemble.Quorum.Version))
        : new ReplicaInput.ServerListChanged(_context.Ensemble.Membership!));

    // The root tree deletes trees, and must know which of them are in use.
    private void OnUseChanged() => _queue.Add(new ReplicaEvent.TreeUsageChanged());

    private void OnPeersChanged(PeerLivenessChange change) => _queue.Add(new ReplicaEvent.PeersChanged());
}
