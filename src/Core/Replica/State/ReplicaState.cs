using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// The replicated state of one tree: nodes, sessions, cached replies, and the records of atomic commit. A host builds it before it creates the core: from a snapshot by
/// <see cref="BeginRestore"/>, then from the log by <see cref="Replay(Txn)"/>. It passes the state to <see cref="ReplicaCore"/>, which owns it from then on.
/// </summary>
internal sealed class ReplicaState
{
    /// <summary>The cost of a node or a transaction in addition to its bytes, for the decision when a snapshot is due.</summary>
    private const int RecordCost = 1024;

    /// <summary>After this many replayed bytes, the final number of nodes is estimated again.</summary>
    private const int ForecastStep = 1024 * 1024;

    /// <summary>The maximum length of <see cref="EpochEnds"/>.</summary>
    internal const int MaxEpochEnds = 32;

    private readonly ReplyBodyBuilder _replayed = new();
    private readonly NodePrefetcher _prefetcher = new();
    private NodeCountEstimator _forecast;
    private long _lastTime;
    private int _sinceForecast;
    private int _nodesBefore;

    /// <summary>Whether this is the state of a witness, which keeps only the server list and the list of trees.</summary>
    public bool IsWitness { get; set; }

    /// <summary>The last transaction in the state; <see cref="Zxid.Zero"/> for an empty one.</summary>
    public Zxid LastApplied => Tree.LastApplied;

    /// <summary>The nodes.</summary>
    public DataTree Tree { get; private set; } = new();

    /// <summary>Whether clients have created nodes, beside <c>/zookeeper</c>.</summary>
    public bool HasNodes => IsReleased || Tree.Root.Stat.NumChildren > 1;

    /// <summary>Whether the nodes are missing: see <see cref="Release"/>.</summary>
    internal bool IsReleased { get; private set; }

    /// <summary>Whether a zxid belongs to transactions that this history has lost.</summary>
    internal bool IsCutOff(Zxid zxid) => Standby?.IsCutOff(zxid) == true || IsAfterEndOfEpoch(zxid)
        || (zxid > Zxid.Zero && zxid.Epoch < LineageNode.ReadSessionsFrom(Tree))
        || (zxid.Counter != 0 && LineageNode.ReadGaps(Tree).Any(g => g.Contains(zxid)));

    /// <summary>Where the last epochs have ended. Copies from 0.5.0 or from another ensemble lack this.</summary>
    internal EpochEnd[] EpochEnds { get; private set; } = [];

    /// <summary>The sessions.</summary>
    public SessionTable Sessions { get; private set; } = new();

    /// <summary>The sessions that can resend their writes, with the replies to their last writes.</summary>
    public ReplyCache ReplyCache { get; private set; } = new();

    /// <summary>The records of atomic commit.</summary>
    public TransactionRecordTable TransactionRecordTable { get; private set; } = new();

    /// <summary>The former ACLs of paths.</summary>
    internal AclHistory AclHistory { get; private set; } = new(Zxid.Zero);

    /// <summary>The last reconfiguration in the state, or null when there never was one. After a start it may not be committed yet.</summary>
    public Membership? LatestMembership { get; private set; }

    /// <summary>
    /// The last reconfiguration that is known to be committed, or null. A reconfiguration is known to be committed when another transaction follows it,
    /// because a leader proposes nothing after a reconfiguration until its commit.
    /// </summary>
    public Membership? CommittedMembership { get; private set; }

    /// <summary>The pair of ensembles to which this tree belongs; null if there is none.</summary>
    public StandbyRecord? Standby { get; private set; }

    /// <summary>The key of session passwords that both ensembles accept; empty if no such key exists. It remains when the pair has ended, because clients have such passwords.</summary>
    public ReadOnlyMemory<byte> PairSessionKey { get; private set; }

    /// <summary>
    /// Whether clients get passwords that are derived from <see cref="PairSessionKey"/>. Before the first copy is complete, servers accept such passwords
    /// but do not issue them, so that no server refuses a password that another server has issued.
    /// </summary>
    public bool IssuesPairPasswords => !PairSessionKey.IsEmpty && Standby is null or { IsComplete: true };

    /// <summary>Announces the approximate number of bytes of the transactions that will be replayed, so that memory for their nodes can be reserved.</summary>
    public void ExpectReplay(long bytes)
    {
        _forecast = new NodeCountEstimator(bytes);
        _nodesBefore = Tree.Count;
    }

    /// <summary>Announces a transaction that will soon be replayed, so that its nodes are prefetched together with others. The payload need not be valid.</summary>
    /// <returns>Whether another transaction may be announced before the next one is replayed.</returns>
    public bool Prefetch(ReadOnlySpan<byte> payload) => !IsWitness && _prefetcher.AddOperations(payload);

    /// <summary>
    /// Applies a transaction from the log. After a fuzzy snapshot, the state may already include it: then the result is the same. A transaction at or
    /// below <see cref="LastApplied"/> is ignored.
    /// </summary>
    /// <param name="txn">The transaction.</param>
    /// <exception cref="FormatException">The payload is not a transaction.</exception>
    public void Replay(Txn txn) => Replay(txn.Zxid, txn.Kind, txn.Payload.Span);

    /// <summary>Applies a transaction from the log, like <see cref="Replay(Txn)"/>, but without allocating a <see cref="Txn"/>.</summary>
    /// <param name="zxid">The transaction's zxid.</param>
    /// <param name="kind">Whether it is a reconfiguration.</param>
    /// <param name="payload">The transaction's payload. The state keeps no reference to it.</param>
    /// <exception cref="FormatException">The payload is not a transaction.</exception>
    public void Replay(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload)
    {
        _prefetcher.Load(Tree);
        if (zxid > LastApplied)
        {
            Apply(zxid, kind, payload, null, null);

            // Frees all deleted nodes at once. No request waits during a replay, and a long log must not need more memory than the tree had when the log was written.
            Tree.Store.FreeDetached(int.MaxValue);
        }

        _sinceForecast += payload.Length;
        if (_sinceForecast >= ForecastStep)
        {
            _forecast.AddBytes(_sinceForecast);
            Tree.Store.Reserve(_nodesBefore + _forecast.Estimate(Math.Max(0, Tree.Count - _nodesBefore)));
            _sinceForecast = 0;
        }
    }

    /// <summary>Whether the state has parts of transactions that a log with this end lacks.</summary>
    internal bool IsFuzzyAt(Zxid logged) => !IsReleased && logged < Tree.FuzzyUntil;

    /// <summary>Begins a fuzzy copy of the state. It is read in slices between transactions. A transaction that is applied during the copy may or may not be included.</summary>
    public IStateReader OpenState() => Open(acls: null);

    /// <summary>Begins a copy for this server's disk. It also has the former ACLs, which its older log needs.</summary>
    internal IStateReader OpenSnapshot() => Open(IsWitness ? null : AclHistory);

    private ReplicaStateReader Open(AclHistory? acls) => new(
        Tree.OpenState(), Sessions.ToCopy(), TransactionRecordTable.SnapshotWithAges(), CommittedMembership,
        LatestMembership, Standby, PairSessionKey, new ReplyCacheSerializer(ReplyCache), acls, EpochEnds);

    /// <summary>Copies what a witness keeps of this state.</summary>
    public IStateReader OpenWitnessState()
    {
        var builder = new TreeBuilder();
        Copy("/"u8, builder);
        Copy("/zookeeper"u8, builder);
        Copy(SystemPaths.Config, builder);
        CopyWithChildren(SystemPaths.Trees, builder);
        return new ReplicaState { Tree = builder.Complete(LastApplied), CommittedMembership = CommittedMembership, LatestMembership = LatestMembership }.OpenState();
    }

    /// <summary>
    /// Begins to restore the state from a copy that <see cref="OpenState"/> has produced. <see cref="IStateWriter.Complete"/> replaces the current content
    /// with the copy.
    /// </summary>
    public IStateWriter BeginRestore() => new ReplicaStateWriter(this);

    /// <summary>Creates the state of an imported tree, which has no sessions.</summary>
    public static ReplicaState Of(DataTree tree) => new() { Tree = tree, AclHistory = AclHistory.Of(tree) };

    /// <summary>The number of times that the whole content was replaced.</summary>
    internal int Restores { get; private set; }

    /// <summary>The work to read a snapshot: the nodes' bytes, and a fixed cost for each node and role.</summary>
    internal long ReadingCost => ((Tree.Count + TransactionRecordTable.RoleCount) * (long)RecordCost) + Tree.DataBytes;

    /// <summary>The estimated work to replay the log since the last snapshot, in the same unit as <see cref="ReadingCost"/>.</summary>
    internal long ReplayCost { get; private set; }

    /// <summary>The size in bytes of the log since the last snapshot.</summary>
    internal long ReplayBytes { get; private set; }

    /// <summary>Applies a transaction and reports the changes.</summary>
    /// <param name="txn">The transaction.</param>
    /// <param name="listener">Receives the changes, or null.</param>
    /// <param name="reply">The builder with which the listener writes the reply. If null, the reply is built here when it must be cached.</param>
    /// <returns>The transaction's header.</returns>
    internal TxnHeader Apply(Txn txn, ITreeChangeListener? listener, ReplyBodyBuilder? reply = null) => Apply(txn.Zxid, txn.Kind, txn.Payload.Span, listener, reply);

    private TxnHeader Apply(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload, ITreeChangeListener? listener, ReplyBodyBuilder? reply)
    {
        ReplayCost += RecordCost + payload.Length;
        ReplayBytes += payload.Length;
        var change = Membership.ChangeOf(kind, payload);
        var reader = new TxnReader(change);
        var header = reader.Header;
        _lastTime = header.Time;
        if (zxid.Counter == 1 && LastApplied != Zxid.Zero)
        {
            EpochEnds = [.. EpochEnds.TakeLast(MaxEpochEnds - 1), new EpochEnd(LastApplied, zxid.Epoch)];
        }

        if (IsWitness)
        {
            Tree.ApplyPart(zxid, change, SystemPaths.IsKeptByWitness, listener);
            SetMembership(zxid, kind, payload);
            return header;
        }

        if (header.CachesReply && reply is null)
        {
            listener = reply = _replayed;
            reply.Begin(header.Type, header.Type);
        }

        Tree.Apply(zxid, change, AclHistory.Before(listener));
        TransactionRecordTable.Pass(header.Time);
        SetMembership(zxid, kind, payload);

        if (header.Type == OpCode.CreateSession && reader.MoveNext(out var operation))
        {
            Sessions.Set(header.SessionId, operation.Timeout);
            if (header.IsImported)
            {
                Sessions.MarkImported(header.SessionId);
            }

            ReplyCache.Open(header.SessionId, operation.ReplyCacheSize);
        }
        else if (header.Type == OpCode.CloseSession)
        {
            Sessions.Remove(header.SessionId);
            ReplyCache.Remove(header.SessionId);
        }
        else if (header.CachesReply)
        {
            reply!.End();
            ReplyCache.Keep(ref reader, zxid, reply);
        }
        else if (header.Type is OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish && reader.MoveNext(out var record))
        {
            TransactionRecordTable.Apply(record, header.Time);
        }
        else if (header.Type == OpCode.StandbyChange && reader.MoveNext(out var pair))
        {
            Standby = StandbyRecord.Decode(pair.Data);
            PairSessionKey = Standby is { SessionKey: { IsEmpty: false } key } ? key : PairSessionKey;
        }

        return header;
    }

    private bool IsAfterEndOfEpoch(Zxid zxid) => zxid.Counter != 0 && zxid.Epoch < LastApplied.Epoch
        && Array.Exists(EpochEnds, end => zxid > end.Last && zxid.Epoch < end.Next);

    private void CopyWithChildren(ReadOnlySpan<byte> path, TreeBuilder builder)
    {
        if (Copy(path, builder) is { } parent)
        {
            foreach (var child in parent.Children)
            {
                Copy(child.Path, builder);
            }
        }
    }

    private NodeRef? Copy(ReadOnlySpan<byte> path, TreeBuilder builder)
    {
        if (!Tree.TryFind(path, out var node))
        {
            return null;
        }

        var stat = node.Stat;
        var numbers = new PersistedStat(stat.Czxid, stat.Mzxid, stat.Pzxid, stat.Ctime, stat.Mtime, stat.Version, node.InternalCVersion, stat.AVersion);
        builder.Add(path, node.DataIsNull ? null : node.Data.ToArray(), node.Acl, NodeKind.Persistent, 0, numbers);
        return node;
    }

    private void SetMembership(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload)
    {
        CommittedMembership = LatestMembership;
        if (kind == TxnKind.Reconfiguration)
        {
            LatestMembership = Membership.Of(zxid, payload);
        }
    }

    /// <summary>The wall-clock ms of the last change; 0 directly after a snapshot.</summary>
    internal long LastChange => _lastTime;

    /// <summary>Returns the wall-clock ms of the last change. Directly after a snapshot, it reads all nodes.</summary>
    internal long FindLastChange()
    {
        for (var pending = new Stack<NodeRef>(_lastTime == 0 ? [Tree.Root] : []); pending.TryPop(out var node);)
        {
            _lastTime = Math.Max(_lastTime, node.Stat.Mtime);
            foreach (var child in node.Children)
            {
                pending.Push(child);
            }
        }

        return _lastTime;
    }

    /// <summary>Records that a snapshot of the present content has begun. Transactions that are applied from now on follow the snapshot.</summary>
    internal void SnapshotBegun() => ReplayCost = ReplayBytes = 0;

    /// <summary>
    /// Frees the memory of the nodes for a copy that will replace them. Only those that describe the ensemble remain.
    /// </summary>
    internal void Release()
    {
        var builder = new TreeBuilder();
        Copy("/"u8, builder);
        Copy("/zookeeper"u8, builder);
        CopyWithChildren(SystemPaths.Config, builder);
        CopyWithChildren(SystemPaths.Trees, builder);
        var isHashed = Tree.Hash is not null;
        Tree = new DataTree(builder.Complete(LastApplied).Store, LastApplied, fuzzyUntil: new Zxid(long.MaxValue));
        if (isHashed)
        {
            Tree.BeginHashing();
        }

        (AclHistory, IsReleased) = (AclHistory.Of(Tree), true);
    }

    /// <summary>Takes over the content of another state, which must not be used afterwards.</summary>
    internal void Replace(ReplicaState other) => Replace(
        other.Tree, other.Sessions, other.ReplyCache, other.TransactionRecordTable, other.CommittedMembership,
        other.LatestMembership, (other.Standby, other.PairSessionKey), acls: null, other.EpochEnds);

    /// <summary>Replaces the content by a restored state.</summary>
    internal void Replace(
        DataTree tree, SessionTable sessions, ReplyCache results, TransactionRecordTable roles, Membership? settled,
        Membership? latest, (StandbyRecord? Record, ReadOnlyMemory<byte> SessionKey) standby, AclHistory? acls,
        EpochEnd[] ends)
    {
        (Standby, PairSessionKey) = standby;
        ReplyCache = results;
        TransactionRecordTable = roles;
        CommittedMembership = settled;
        LatestMembership = latest;
        var isHashed = Tree.Hash is not null;
        Tree = tree;
        if (isHashed)
        {
            tree.BeginHashing();
        }

        AclHistory = AclHistory.Of(tree, acls);
        Sessions = sessions;
        IsReleased = false;
        (EpochEnds, _lastTime) = (ends, 0);
        Restores++;
        SnapshotBegun();
    }
}

/// <summary>A tree of the ensemble, as the root tree lists it.</summary>
/// <param name="Name">Its name: the last segment of the path <c>/zookeeper/trees/NAME</c>.</param>
/// <param name="Created">
/// The czxid of that node. It distinguishes the tree from an earlier one of the same name. A server that was offline may still have data of the earlier tree,
/// which must never be mixed with this one.
/// </param>
internal readonly record struct ListedTree(string Name, Zxid Created);

/// <summary>The ensemble's trees besides the root tree: the children of <c>/zookeeper/trees</c> that may name trees.</summary>
internal static class TreeList
{
    /// <summary>The trees that a state of the root tree lists, by name.</summary>
    public static List<ListedTree> Of(ReplicaState state)
    {
        var trees = new List<ListedTree>();
        if (state.Tree.TryFind(SystemPaths.Trees, out var parent))
        {
            foreach (var node in parent.Children)
            {
                if (SystemPaths.IsTreeName(node.Name))
                {
                    trees.Add(new ListedTree(Encoding.ASCII.GetString(node.Name), new Zxid(node.Stat.Czxid)));
                }
            }
        }

        trees.Sort(static (a, b) => string.CompareOrdinal(a.Name, b.Name));
        return trees;
    }
}
