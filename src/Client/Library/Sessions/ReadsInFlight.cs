using System.Runtime.InteropServices;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Finds the writes that must wait for the answer to an earlier read. After a lost connection the server executes a
/// read again, but not a write that it has applied. The read would then show a write that was called after it.
/// </summary>
internal sealed class ReadsInFlight
{
    private const int SequenceDigits = 10;

    private readonly Dictionary<string, int> _nodes = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int> _subtrees = new(StringComparer.Ordinal);

    /// <summary>The newest reads. Their paths are counted only if a write follows before their answers.</summary>
    private readonly Queue<PendingRequest> _uncounted = [];

    /// <summary>Notes a request that was sent.</summary>
    internal void Add(PendingRequest request)
    {
        if (IsProtected(request))
        {
            _uncounted.Enqueue(request);
        }
    }

    /// <summary>Notes the answer to the oldest request.</summary>
    internal void Remove(PendingRequest request)
    {
        if (_uncounted.TryPeek(out var oldest) && oldest == request)
        {
            _uncounted.Dequeue();
        }
        else if (IsProtected(request))
        {
            Count(request, -1);
        }
    }

    /// <summary>Whether the request is a write that could change the result of a read in flight.</summary>
    internal bool Blocks(PendingRequest request)
    {
        while (request.IsWrite && _uncounted.TryDequeue(out var read))
        {
            Count(read, 1);
        }

        return _nodes.Count + _subtrees.Count > 0 && request.IsWrite
            && (request.Paths is { } paths ? paths.Any(path => IsRead(path, changesParent: true))
                : request.Type is OpCode.Multi or OpCode.Reconfig
                    || IsRead(request.Path!, changesParent: request.Type is not (OpCode.SetData or OpCode.SetAcl)));
    }

    internal void Clear()
    {
        _uncounted.Clear();
        _nodes.Clear();
        _subtrees.Clear();
    }

    private static bool IsProtected(PendingRequest request) =>
        request is { IsRead: true, IsInternal: false, Type: not (OpCode.Sync or OpCode.WhoAmI) };

    private void Count(PendingRequest request, int change)
    {
        if (request.Type == OpCode.GetEphemerals)
        {
            Count(_subtrees, "/", change);
        }
        else if (request.Type is OpCode.GetSubtreePage or OpCode.GetAllChildrenNumber or OpCode.GetHistory
            or OpCode.ResumeWatches or OpCode.FilteredListWithStatsAndData)
        {
            Count(_subtrees, Chroot.Node(request.Path!), change);
        }
        else if (request.Paths is { } paths)
        {
            foreach (var path in paths)
            {
                CountNode(path, change);
            }
        }
        else if (request.Path is { } path)
        {
            CountNode(path, change);
        }
    }

    private void CountNode(string path, int change)
    {
        path = Chroot.Node(path);
        Count(_nodes, path, change);
        if (path.Length > SequenceDigits && !path.AsSpan()[^SequenceDigits..].ContainsAnyExceptInRange('0', '9'))
        {
            // A sequential create names the node without its number.
            Count(_nodes, path[..^SequenceDigits], change);
        }
    }

    private bool IsRead(string path, bool changesParent)
    {
        var node = Chroot.Node(path);
        if (_nodes.ContainsKey(path) || _nodes.ContainsKey(node)
            || (changesParent && _nodes.ContainsKey(Chroot.Parent(node))))
        {
            return true;
        }

        for (; _subtrees.Count > 0 && node.Length > 0; node = Chroot.Parent(node))
        {
            if (_subtrees.ContainsKey(node))
            {
                return true;
            }
        }

        return false;
    }

    private static void Count(Dictionary<string, int> counts, string path, int change)
    {
        if ((CollectionsMarshal.GetValueRefOrAddDefault(counts, path, out _) += change) <= 0)
        {
            counts.Remove(path);
        }
    }
}
