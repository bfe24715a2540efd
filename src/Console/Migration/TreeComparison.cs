using System.Diagnostics;

namespace GrainKeeper.Console.Migration;

/// <summary>Compares every node of ZooKeeper with the copy on a new server while both change.</summary>
/// <param name="source">A session at ZooKeeper.</param>
/// <param name="copy">A read-only session at the new server.</param>
internal sealed class TreeComparison(ZooKeeperConnection source, ZooKeeperConnection copy)
{
    private const int MaxAttempts = 50;
    private const int MaxDifferences = 100;
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);

    /// <summary>Nodes that describe the ensemble itself, and are not compared.</summary>
    private static readonly string[] _local = ["/zookeeper/config", "/zookeeper/trees"];

    private readonly ZooKeeperTreeReader _source = new(source, withData: true);
    private readonly ZooKeeperTreeReader _copy = new(copy, withData: true);

    /// <summary>How long to wait for the new server to reach a zxid of ZooKeeper.</summary>
    internal TimeSpan MaxLag { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>The number of nodes compared.</summary>
    internal long Nodes { get; private set; }

    /// <summary>The first nodes that differ, each with the name of the differing part.</summary>
    internal List<string> Differences { get; } = [];

    /// <summary>The number of nodes that could not be compared, because they changed during every attempt.</summary>
    internal long Changing { get; private set; }

    /// <summary>Compares the trees. Ends early after 100 differences.</summary>
    /// <param name="report">Called with the number of nodes compared and the number of nodes found so far.</param>
    /// <param name="token">Cancels the comparison.</param>
    /// <exception cref="IOException">ZooKeeper does not allow these credentials to read a node, the new server is too far behind, or a connection is lost.</exception>
    internal async Task RunAsync(Action<long, long> report, CancellationToken token)
    {
        var pending = new Stack<string>(["/"]);
        while (pending.Count > 0 && Differences.Count < MaxDifferences)
        {
            var batch = ZooKeeperTreeReader.TakeBatch(pending);
            var (sources, copies) = (await _source.ReadAsync(batch, token), await _copy.ReadAsync(batch, token));
            foreach (var (before, after) in sources.Zip(copies))
            {
                Nodes++;
                if (before.Error == ErrorCode.NoAuth)
                {
                    throw new IOException($"{before.Path} cannot be read at ZooKeeper with these credentials: use --source-auth");
                }

                if (Compare(before, after) is not null)
                {
                    await CompareAgainAsync(before.Path, token);
                }

                foreach (var name in before.Children.Union(after.Children, StringComparer.Ordinal))
                {
                    if (ZooKeeperTreeReader.ChildOf(before.Path, name) is var child && !_local.Contains(child))
                    {
                        pending.Push(child);
                    }
                }
            }

            report(Nodes, Nodes + pending.Count);
        }
    }

    /// <summary>
    /// Compares a node again, because it may have changed between the two reads. The node certainly differs if ZooKeeper returns the
    /// same node before and after the copy is read, and the copy's zxid is between those of the two replies.
    /// </summary>
    private async Task CompareAgainAsync(string path, CancellationToken token)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var before = (await _source.ReadAsync([path], token))[0];
            var copied = await ReadCopyAsync(before, token);
            var after = (await _source.ReadAsync([path], token))[0];
            var difference = Compare(before, copied);
            if (difference is null)
            {
                return;
            }

            if (copied.Zxid <= after.Zxid && before.DifferenceFrom(after) is null)
            {
                Differences.Add($"{path}: {difference}");
                return;
            }

            await Task.Delay(_pause, token);
        }

        Changing++;
    }

    /// <summary>Reads the copy of a node until it is equal, or the server has reached the zxid of ZooKeeper's reply.</summary>
    private async Task<ZooKeeperNode> ReadCopyAsync(ZooKeeperNode original, CancellationToken token)
    {
        for (var begun = Stopwatch.GetTimestamp(); ; await Task.Delay(_pause, token))
        {
            var copied = (await _copy.ReadAsync([original.Path], token))[0];
            if (copied.Zxid >= original.Zxid || Compare(original, copied) is null)
            {
                return copied;
            }

            if (Stopwatch.GetElapsedTime(begun) >= MaxLag)
            {
                throw new IOException($"{original.Path} differs on a server that is more than {MaxLag.TotalSeconds:0} s behind ZooKeeper: compare again when 'gk migrate status' shows that it has caught up");
            }

            // Keeps the session at ZooKeeper alive.
            await _source.ReadAsync([original.Path], token);
        }
    }

    private static string? Compare(ZooKeeperNode source, ZooKeeperNode copy)
    {
        // In the copy, /zookeeper has the list of trees as an additional child. ZooKeeper updates the statistics of quotas without a transaction.
        var isLocal = source.Path == "/zookeeper" || source.Path.EndsWith("/zookeeper_stats", StringComparison.Ordinal);
        return isLocal && source.Error == ErrorCode.Ok && copy.Error == ErrorCode.Ok ? null : source.DifferenceFrom(copy);
    }
}
