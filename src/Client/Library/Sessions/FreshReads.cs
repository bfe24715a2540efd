using System.Runtime.CompilerServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Makes a session see changes that were not ordered with its requests: those of a transaction, and those of the last
/// holder of a lock in another tree. After a mark, its reads are linearizable until one of them is answered.
/// </summary>
/// <param name="cluster">The name of the session's ensemble.</param>
/// <param name="tree">Its tree.</param>
internal sealed class FreshReads(string cluster, string tree)
{
    private readonly TreeMarks _process = TreeMarks.OfProcess;
    private readonly StrongBox<long> _ofTree = TreeMarks.OfProcess.Find(cluster, tree);
    private long _own;

    // The creation of the session follows all earlier changes.
    private long _confirmed = TreeMarks.OfProcess.Find(cluster, tree).Value;

    /// <summary>Makes this session see all that its tree has applied. Thread-safe.</summary>
    internal void Mark() => Interlocked.Increment(ref _own);

    /// <summary>Does the same for this process's sessions with the ensemble's other trees. Thread-safe.</summary>
    internal void MarkOtherTrees() => _process.MarkAllBut(cluster, tree);

    /// <summary>Notes that a request is sent, and returns whether it must be linearizable.</summary>
    internal bool Send(PendingRequest request)
    {
        var marks = Volatile.Read(ref _own) + Volatile.Read(ref _ofTree.Value);
        var isNeeded = marks > _confirmed && request is
        {
            IsRead: true,
            Consistency: not ReadConsistency.Eventual,
            Type: not (OpCode.Sync or OpCode.ResumeWatches or OpCode.GetHistory),
        };
        request.Marks = isNeeded ? marks : 0;
        return isNeeded;
    }

    /// <summary>Notes an answer. A session never sees older state afterwards.</summary>
    internal void Answered(PendingRequest request, ErrorCode error) =>
        _confirmed = error is ErrorCode.Ok or ErrorCode.NoNode ? Math.Max(_confirmed, request.Marks) : _confirmed;
}

/// <summary>Counts the marks of <see cref="FreshReads"/> for each tree that a process uses. Thread-safe.</summary>
internal sealed class TreeMarks
{
    private static readonly TreeMarks _shared = new();
    private readonly List<(string Cluster, string Tree, WeakReference<StrongBox<long>> Count)> _trees = [];

    internal static TreeMarks OfProcess => ProgramContext.Active?.Marks ?? _shared;

    internal StrongBox<long> Find(string cluster, string tree)
    {
        lock (_trees)
        {
            _trees.RemoveAll(t => !t.Count.TryGetTarget(out _));
            if (_trees.FindLast(t => t.Cluster == cluster && t.Tree == tree).Count is not { } known
                || !known.TryGetTarget(out var count))
            {
                _trees.Add((cluster, tree, new(count = new())));
            }

            return count;
        }
    }

    internal void MarkAllBut(string cluster, string tree)
    {
        lock (_trees)
        {
            foreach (var other in _trees)
            {
                if (other.Tree != tree && other.Cluster == cluster && other.Count.TryGetTarget(out var count))
                {
                    Interlocked.Increment(ref count.Value);
                }
            }
        }
    }
}
