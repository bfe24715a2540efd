using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Replicas;

/// <summary>
/// Notifies a replica of changes that its own log does not show, such as a server that has connected or disconnected. The root tree's replica, which stores the lists of servers and trees, is also notified of new
/// server lists and of the trees that are in use.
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
        if (context.IsRoot)
        {
            context.Ensemble.Changed += OnEnsembleChanged;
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
    private void OnEnsembleChanged() => _queue.Add(new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(_context.Ensemble.Quorum.Version)));

    // The root tree deletes trees, and must know which of them are in use.
    private void OnUseChanged() => _queue.Add(new ReplicaEvent.TreeUsageChanged());

    private void OnPeersChanged(PeerLivenessChange change) => _queue.Add(new ReplicaEvent.PeersChanged());
}
