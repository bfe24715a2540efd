using System.Text;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Library;

/// <summary>Compares what programs observe with the committed transactions.</summary>
internal sealed class LibraryChecker(EventLoop loop)
{
    private readonly SortedDictionary<string, Node> _tree = new(StringComparer.Ordinal);
    private readonly List<(long Zxid, string State)> _settings = [(0, string.Empty)];
    private readonly Dictionary<string, long> _tokens = [];
    private readonly HashSet<long> _sums = [];
    private readonly HashSet<string> _delivered = [];
    private readonly HashSet<string> _dequeued = [];
    private readonly Dictionary<string, long> _removedBy = [];
    private readonly HashSet<long> _endedSessions = [];
    private Exception? _failure;
    private long _lastFullBarrier = -1;
    private int _members;

    public List<Holder> Holders { get; } = [];

    /// <summary>The zxids of the changes of <c>/settings/a</c>.</summary>
    public List<long> ChangesOfA { get; } = [];

    /// <summary>The entries of the lock <c>/free</c> whose callers have received it.</summary>
    public HashSet<string> Granted { get; } = [];

    /// <summary>Whether the callers of that lock wait for other holders.</summary>
    public bool TriesWait { get; set; }

    public long LastCommitted { get; private set; }

    /// <summary>The number of additions to the counter that have begun.</summary>
    public int Additions { get; set; }

    /// <summary>How often each kind of call has succeeded.</summary>
    public SortedDictionary<string, int> Successes { get; } = new(StringComparer.Ordinal);

    public IEnumerable<string> Paths => _tree.Keys;

    public IEnumerable<string> Ephemerals => _tree.Where(n => n.Value.Owner != 0).Select(n => n.Key);

    /// <summary>Removed items that no consumer has received, although their remover could have put them back.</summary>
    public IEnumerable<string> LostItems => _removedBy
        .Where(i => !_delivered.Contains(i.Key) && !_endedSessions.Contains(i.Value)).Select(i => i.Key);

    /// <summary>Records a violation. The library would catch an exception that its caller's code throws.</summary>
    public void Require(bool holds, string property, string details) =>
        _failure ??= holds ? null : new PropertyViolatedException(property, details);

    /// <summary>Checks the holders. Called after every event.</summary>
    public void Check()
    {
        foreach (var holder in Holders)
        {
            if (!holder.Believes)
            {
                continue;
            }

            var used = 0;
            foreach (var other in Holders)
            {
                used += other.Resource == holder.Resource && other.Believes ? other.Share : 0;
            }

            if (used > Holder.Whole)
            {
                Require(false, "at most the permitted holders", string.Join(", ", Holders.Where(h => h.Believes)));
            }

            // The servers usually wait longer than they must, which would hide a lease that is too long.
            var lease = (long)holder.Program.Client.SessionTimeout.TotalMicroseconds * 2 / 3;
            if (loop.Now > holder.Program.Network.LastDelivered + lease + LibraryProgram.Reaction)
            {
                Require(false, "a holder has a third of the timeout to stop", $"{holder}");
            }

            if (holder.Holding is { } held && !_tree.ContainsKey(held.Path))
            {
                Require(false, "Lost precedes the deletion of the node", $"{holder}: {held.Path}");
            }
        }

        if (_failure is not null)
        {
            throw _failure;
        }
    }

    public void Acquired(Holder holder)
    {
        Holders.Add(holder);
        if (holder is { Share: Holder.Whole, Holding.FencingToken: var token, Believes: true })
        {
            Require(token > _tokens.GetValueOrDefault(holder.Resource), "fencing tokens grow", $"{holder}");
            _tokens[holder.Resource] = token;
        }
    }

    public void Added(long sum) =>
        Require(_sums.Add(sum) && sum <= Additions, "each addition counts once", $"{sum} after {Additions} additions");

    public void Delivered(string item, bool isRemoved)
    {
        _delivered.Add(item);
        Require(!isRemoved || _dequeued.Add(item), "an item is dequeued once", item);
    }

    public void PassedBarrier(long enteredAt) =>
        Require(_members >= 2 || _lastFullBarrier >= enteredAt, "no member passes a barrier alone", $"{enteredAt}");

    public void Saw(SubtreeSnapshot snapshot)
    {
        var expected = _settings.FindLast(s => s.Zxid <= snapshot.Zxid).State;
        Require(
            TextOf(snapshot) == expected,
            "a snapshot is a state that the tree had",
            $"at 0x{snapshot.Zxid:x}: {TextOf(snapshot)} instead of {expected}");
    }

    public bool IsLatest(SubtreeSnapshot snapshot) => !snapshot.IsStale && TextOf(snapshot) == _settings[^1].State;

    /// <summary>Notes a session whose writes can have an unknown outcome.</summary>
    public void Excuse(long session) => _endedSessions.Add(session);

    public void Committed(Txn txn)
    {
        LastCommitted = txn.Zxid.Value;
        var page = new HistoryPageBuilder(new HistoryQuery(0, "/"u8.ToArray(), true, Zxid.Zero, txn.Zxid, 1), default);
        page.Add(txn);
        foreach (var change in page.Changes)
        {
            Apply(Encoding.UTF8.GetString(change.Path.Span), change);
        }

        if (page.Changes.Any(change => change.Path.Span.StartsWith("/settings"u8)))
        {
            var nodes = _tree.Where(n => n.Key.StartsWith("/settings", StringComparison.Ordinal));
            var state = string.Concat(nodes.Select(n => Describe(n.Key, n.Value.Data, n.Value.Zxid)));
            _settings.Add((txn.Zxid.Value, state));
        }
    }

    private void Apply(string path, LoggedChange change)
    {
        var (data, old) = (Encoding.UTF8.GetString(change.Data.Span), _tree.GetValueOrDefault(path));
        if (change.Type == OpCode.Delete)
        {
            _tree.Remove(path);

            // The decision of a transaction deletes the owner of its record, also through the servers.
            var isFree = old.Owner == 0 || path.StartsWith("/grainkeeper/transactions/", StringComparison.Ordinal);
            Require(isFree || old.Owner == change.SessionId, "only its owner deletes a node", path);
        }
        else
        {
            var isEphemeral = change is { Type: OpCode.Create, Kind: NodeKind.Ephemeral };
            _tree[path] = new Node(data, change.Zxid.Value, isEphemeral ? change.SessionId : 0);
        }

        if (path == "/settings/a")
        {
            ChangesOfA.Add(change.Zxid.Value);
        }
        else if (path.StartsWith("/free/", StringComparison.Ordinal) && change.Type == OpCode.Delete
            && !Granted.Contains(path))
        {
            var isBehind = _tree.Any(n => n.Key.AsSpan().StartsWith("/free/") && n.Value.Zxid < old.Zxid);
            Require(isBehind, "a free lock is granted", path);
            Require(TriesWait, "a refused try leaves no entry", path);
        }
        else if (path.StartsWith("/double/members/", StringComparison.Ordinal))
        {
            _lastFullBarrier = _members >= 2 ? loop.Now : _lastFullBarrier;
            _members += change.Type == OpCode.Delete ? -1 : 1;
        }
        else if (path.StartsWith("/queue/items/", StringComparison.Ordinal))
        {
            _ = change.Type == OpCode.Delete ? _removedBy.TryAdd(old.Data, change.SessionId) : _removedBy.Remove(data);
        }
    }

    private static string TextOf(SubtreeSnapshot snapshot) =>
        string.Concat(snapshot.Nodes.Select(n => Describe(n.Path, n.GetText(), n.Mzxid)));

    private static string Describe(string path, string data, long zxid) => $"{path}={data}@{zxid:x} ";

    private readonly record struct Node(string Data, long Zxid, long Owner);
}

/// <summary>Code of a program that works on a resource until its token is cancelled.</summary>
/// <param name="Program">The program.</param>
/// <param name="Resource">The resource.</param>
/// <param name="Share">How much of the resource it takes.</param>
/// <param name="Holding">The holding; null for an item of a queue.</param>
/// <param name="Lost">The token.</param>
internal sealed record Holder(
    LibraryProgram Program, string Resource, int Share, Holding? Holding, CancellationToken Lost)
{
    public const int Whole = 1_000;

    public bool Believes => !Lost.IsCancellationRequested && !Program.IsSuspended;

    public override string ToString() => $"{Program.Name} has {Resource}";
}
