using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Console.Migration;

/// <summary>Reads ZooKeeper's nodes without their data, and finds those that GrainKeeper would treat differently.</summary>
internal sealed class TreeSurvey
{
    /// <summary>The number of nodes that are usually read. Each costs ZooKeeper three requests.</summary>
    internal const int SampleSize = 100_000;

    /// <summary>The default of <c>jute.maxbuffer</c> in bytes.</summary>
    private const int DefaultMaxFrame = 0xfffff;

    /// <summary>The maximum of <c>jute.maxbuffer</c> in GrainKeeper, in bytes.</summary>
    private const int MaxFrameSize = 33_488_896;
    private const string OwnNode = "/zookeeper/trees";
    private readonly InaccessibleNodes _locked = new();
    private string? _unreadable;
    private long _unreadableCount;
    private (string Path, int Bytes) _largest = (string.Empty, 0);
    private string? _foreign;
    private string? _otherDigest;

    /// <summary>The number of nodes.</summary>
    internal long Nodes { get; private set; }

    /// <summary>The size of their data.</summary>
    internal long Bytes { get; private set; }

    /// <summary>The number of ephemeral nodes.</summary>
    internal long Ephemerals { get; private set; }

    /// <summary>Whether not all nodes were read.</summary>
    internal bool IsSample { get; private set; }

    /// <summary>Reads the tree.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="maxNodes">The maximum number of nodes to read. Each is chosen at random among the children of the nodes already read.</param>
    /// <param name="report">Called with the number of nodes read and the number of nodes found so far.</param>
    /// <param name="token">Cancels the survey.</param>
    internal static async Task<TreeSurvey> RunAsync(ZooKeeperConnection connection, long maxNodes, Action<long, long> report, CancellationToken token)
    {
        var survey = new TreeSurvey();
        var reader = new ZooKeeperTreeReader(connection, withData: false);

        // Always read /zookeeper/trees, which a sample could miss.
        var pending = new List<string> { "/", OwnNode };
        while (pending.Count > 0 && survey.Nodes < maxNodes)
        {
            foreach (var node in await reader.ReadAsync(TakeBatch(pending), token))
            {
                survey.Add(node);
                pending.AddRange(node.Children.Select(child => ZooKeeperTreeReader.ChildOf(node.Path, child)));
            }

            report(survey.Nodes, Math.Min(maxNodes, survey.Nodes + pending.Count));
        }

        survey.IsSample = pending.Count > 0;
        return survey;
    }

    /// <summary>Returns the problems that prevent the migration.</summary>
    internal IEnumerable<string> Problems()
    {
        if (_largest.Bytes > MaxFrameSize)
        {
            yield return $"{_largest.Path} has {_largest.Bytes} bytes, and a node can have at most {MaxFrameSize} here: split it";
        }

        if (_foreign is not null)
        {
            yield return $"{_foreign} exists, but GrainKeeper reserves this path: delete it";
        }
    }

    /// <summary>Returns what needs attention.</summary>
    internal IEnumerable<string> Warnings()
    {
        if (_unreadable is not null)
        {
            yield return $"{_unreadableCount} nodes, for example {_unreadable}, could not be checked, nor those below them: use --source-auth";
        }

        if (_largest.Bytes is > DefaultMaxFrame and <= MaxFrameSize)
        {
            yield return $"{_largest.Path} has {_largest.Bytes} bytes: set jute.maxbuffer on the new servers to the value that ZooKeeper has";
        }

        if (_otherDigest is not null)
        {
            yield return $"the ACL of {_otherDigest} has a digest that is not SHA-1. If ZooKeeper sets "
                + "DigestAuthenticationProvider.digestAlg, its users get NoAuth here: add their SHA-1 digests";
        }

        foreach (var warning in _locked.Warnings())
        {
            yield return warning;
        }
    }

    private static List<string> TakeBatch(List<string> pending)
    {
        var batch = new List<string>(ZooKeeperTreeReader.Batch);
        while (batch.Count < ZooKeeperTreeReader.Batch && pending.Count > 0)
        {
            var chosen = Random.Shared.Next(pending.Count);
            batch.Add(pending[chosen]);
            pending[chosen] = pending[^1];
            pending.RemoveAt(pending.Count - 1);
        }

        return batch;
    }

    private void Add(ZooKeeperNode node)
    {
        if (node.Error == ErrorCode.NoNode)
        {
            // It was deleted after its parent had been read.
            return;
        }

        Nodes++;
        Bytes += node.Stat.DataLength;
        Ephemerals += EphemeralOwner.Of(node.Stat.EphemeralOwner).Kind == NodeKind.Ephemeral ? 1 : 0;
        _largest = node.Stat.DataLength > _largest.Bytes ? (node.Path, node.Stat.DataLength) : _largest;
        _foreign ??= node.Path == OwnNode ? node.Path : null;
        if (node.Error == ErrorCode.Ok)
        {
            _locked.Add(node.Path, node.Acl);

            // SHA-1 has 28 characters in base64, and all other algorithms of ZooKeeper have more.
            var isOther = node.Acl.Any(e => e.Scheme == "digest" && e.Id.Split(':')[^1].Length > 28);
            _otherDigest ??= isOther ? node.Path : null;
            return;
        }

        _unreadableCount++;
        _unreadable ??= node.Path;
    }
}
