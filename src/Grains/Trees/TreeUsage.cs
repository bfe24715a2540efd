namespace GrainKeeper.Grains.Trees;

/// <summary>The trees with unfinished transactions, according to this server's own copies of the trees, and whether this server can run another tree. Thread-safe.</summary>
internal sealed class TreeUsage
{
    private readonly Lock _gate = new();
    private readonly HashSet<string> _names = new(StringComparer.Ordinal);
    private bool _canAddTree = true;

    /// <summary><see cref="TreesInUse"/> or <see cref="CanAddTree"/> has changed.</summary>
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
