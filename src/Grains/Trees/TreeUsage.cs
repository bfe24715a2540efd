using System.Collections.Immutable;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Grains.Trees;

/// <summary>The trees with unfinished transactions, according to this server's own copies of the trees, and whether this server can run another tree. Thread-safe.</summary>
internal sealed class TreeUsage
{
    private readonly Lock _gate = new();
    private readonly HashSet<string> _names = new(StringComparer.Ordinal);
    private bool _canAddTree = true;
    private ImmutableDictionary<Zxid, Epoch> _epochs = [];

    /// <summary>A property has changed.</summary>
    public event Action? Changed;

    /// <summary>The trees with unfinished transactions.</summary>
    public IReadOnlyCollection<string> TreesInUse
    {
        get
        {
            lock (_gate)
            {
                return [.. _names];
            }
        }
    }

    /// <summary>Whether this server can run another tree.</summary>
    public bool CanAddTree
    {
        get
        {
            lock (_gate)
            {
                return _canAddTree;
            }
        }

        set
        {
            lock (_gate)
            {
                if (_canAddTree == value)
                {
                    return;
                }

                _canAddTree = value;
            }

            Changed?.Invoke();
        }
    }

    /// <inheritdoc cref="Core.Standby.DeletedTreeFloor.Bounds"/>
    public IReadOnlyDictionary<Zxid, Epoch> Epochs => Volatile.Read(ref _epochs);

    /// <summary>Sets the entry of a tree in <see cref="Epochs"/>; null removes it.</summary>
    public void SetEpoch(Zxid created, Epoch? bound)
    {
        ImmutableInterlocked.Update(ref _epochs, e => bound is { } b ? e.SetItem(created, b) : e.Remove(created));
        Changed?.Invoke();
    }

    /// <summary>Sets whether a tree has unfinished transactions.</summary>
    public void Set(string tree, bool isUsed)
    {
        lock (_gate)
        {
            if (!(isUsed ? _names.Add(tree) : _names.Remove(tree)))
            {
                return;
            }
        }

        Changed?.Invoke();
    }
}
