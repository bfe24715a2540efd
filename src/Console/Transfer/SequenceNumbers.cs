using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Restore;

namespace GrainKeeper.Console.Transfer;

/// <summary>Collects the next sequence numbers of parents, and raises those of an ensemble to them.</summary>
internal sealed class SequenceNumbers
{
    private const int Digits = 10;
    private const int Width = 100;

    // Creates counts the children whose number is unknown. Each of them has increased the number by one.
    private readonly Dictionary<string, (int Next, int Creates)> _parents = new(StringComparer.Ordinal);

    internal static string ParentOf(string path) => path.LastIndexOf('/') is > 0 and var slash ? path[..slash] : "/";

    /// <summary>Returns the number after that at the end of a node's name; 0 if the name has none.</summary>
    internal static int After(string path) => path.Length > Digits
        && int.TryParse(path.AsSpan(path.Length - Digits), NumberStyles.None, CultureInfo.InvariantCulture, out var own)
        && own < int.MaxValue
        ? own + 1
        : 0;

    /// <summary>Records that the next number below a node must be at least this one.</summary>
    internal void Require(string parent, int next)
    {
        var known = _parents.GetValueOrDefault(parent);
        if (RestoreRequests.IsAfter(next, known.Next))
        {
            _parents[parent] = known with { Next = next };
        }
    }

    /// <summary>Records that a load creates a node, which increases the number of its parent.</summary>
    internal void CountCreate(string path)
    {
        // The root has /zookeeper without having counted it, so it is always checked.
        if (ParentOf(path) is not "/" and var parent && _parents.TryGetValue(parent, out var known))
        {
            _parents[parent] = known with { Creates = known.Creates + 1 };
        }
    }

    /// <summary>Records a change from the log.</summary>
    internal void Apply(NodeChange change)
    {
        if (change.Type == NodeChangeType.Created)
        {
            var parent = ParentOf(change.Path);
            var known = _parents.GetValueOrDefault(parent);
            _parents[parent] = change.ParentSequence is null ? known with { Creates = known.Creates + 1 } : known;
            Require(parent, change.ParentSequence ?? 0);
        }
    }

    /// <summary>Discards what is known about the children of a node.</summary>
    internal void Forget(string parent) => _parents.Remove(parent);

    /// <summary>Returns the next number below a node after the recorded changes, or a higher one.</summary>
    /// <param name="parent">The node.</param>
    /// <param name="before">Its number at some moment during these changes, or before them.</param>
    internal int NextOf(string parent, int before)
    {
        var (next, creates) = _parents.GetValueOrDefault(parent);
        return RestoreRequests.IsAfter(next, before + creates) ? next : before + creates;
    }

    /// <summary>Raises the numbers that the counted creates have not reached.</summary>
    /// <returns>A warning if some numbers stay lower; otherwise null.</returns>
    internal Task<string?> RaiseAsync(GrainKeeperClient client, CancellationToken token) => RaiseAsync(
        client,
        _parents.Where(p => RestoreRequests.IsAfter(p.Value.Next, p.Value.Creates)).Select(p => (p.Key, p.Value.Next)),
        token);

    /// <summary>
    /// Raises numbers. The children must exist already, because the servers delete an empty container whose number is
    /// not 0.
    /// </summary>
    /// <returns>A warning if some numbers stay lower; otherwise null.</returns>
    internal static async Task<string?> RaiseAsync(
        GrainKeeperClient client, IEnumerable<(string Parent, int Next)> numbers, CancellationToken token)
    {
        var failed = new List<(string Parent, ErrorCode Error)>();
        foreach (var part in numbers.Chunk(Width))
        {
            var errors = await Task.WhenAll(part.Select(n => RaiseAsync(client, n.Parent, n.Next, token)));
            failed.AddRange(part.Select(n => n.Parent).Zip(errors).Where(r => r.Second != ErrorCode.Ok));
        }

        if (failed is not [var (first, error), ..])
        {
            return null;
        }

        var remedy = error switch
        {
            ErrorCode.NoAuth => "give the administrator's credentials in the variable GK_AUTH",
            ErrorCode.BadArguments => "upgrade all servers",
            _ => $"remove the cause of the error {error}",
        };
        return $"the sequence numbers below {failed.Count} nodes, for example {first}, are lower than before, so new "
            + $"sequential nodes can fail or come before old ones: {remedy}, and repeat the command";
    }

    private static async Task<ErrorCode> RaiseAsync(
        GrainKeeperClient client, string parent, int next, CancellationToken token)
    {
        try
        {
            // Reading first avoids needless events for the watchers of the node.
            return await IsLowerAsync(client, parent, next, token)
                && await client.RaiseSequenceAsync(parent, next, token) is not ErrorCode.NoNode and var error
                ? error
                : ErrorCode.Ok;
        }
        catch (GrainKeeperException e) when (e.Code is ErrorCode.NoNode or ErrorCode.NoAuth or ErrorCode.BadArguments)
        {
            return e.Code == ErrorCode.NoNode ? ErrorCode.Ok : e.Code;
        }
    }

    private static async Task<bool> IsLowerAsync(
        GrainKeeperClient client, string parent, int next, CancellationToken token)
    {
        try
        {
            var present = await client.GetNodeAsync(parent, cancellationToken: token);
            return RestoreRequests.IsAfter(next, present.Sequence);
        }
        catch (NoAuthException)
        {
            // Raising the number needs no permission to read.
            return true;
        }
    }
}
