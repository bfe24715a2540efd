using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>
/// A <see cref="RequestPreparer"/> with its tree. Requests stay outstanding until <see cref="Commit"/>. After each one,
/// the preparer's view must equal <see cref="Tree"/>, and a refused one must not have changed the capacity.
/// </summary>
internal sealed class TestLeader : IReconfigurationContext
{
    public static readonly RequestPreparerOptions Defaults = new(
        TtlNodes: true, SkipAcl: false, ListsTrees: true, EnforceQuota: true, Reconfiguration: true, 1 << 22);

    private readonly Queue<(Zxid Zxid, ReadOnlyMemory<byte> Payload)> _outstanding = new();
    private readonly HashSet<string> _paths = ["/"];
    private readonly HashSet<long> _seenChanges = [];
    private readonly int _maxTxnBytes;

    public TestLeader(RequestPreparerOptions? options = null)
    {
        _maxTxnBytes = (options ?? Defaults).MaxTxnBytes;
        Changes = new OutstandingChanges(() => Applied, seed: 7);
        Preparer = new RequestPreparer(Changes, options ?? Defaults, this, Capacity, seed: 7);
    }

    /// <summary>The tree after all prepared transactions.</summary>
    public DataTree Tree { get; } = new();

    public DataTree Applied { get; } = new();

    public OutstandingChanges Changes { get; }

    public RequestPreparer Preparer { get; }

    public DataCapacityTracker Capacity { get; } = new();

    public Credentials Who { get; set; } = Credentials.None;

    public long Session { get; set; } = 0x11;

    /// <summary>True for GrainKeeper's client, false for ZooKeeper's.</summary>
    public bool CachesReply { get; set; }

    public bool IsConditional { get; set; }

    public long Wall { get; set; } = 1_700_000_000_000;

    public Zxid NextZxid => new(Tree.LastApplied.Value + 1);

    /// <summary>The operations of the last transaction, each as its type and path, or as its error.</summary>
    public List<string> Last { get; } = [];

    /// <summary>The bytes of the last transaction.</summary>
    public int LastSize { get; private set; }

    public bool IsReconfigurationPending { get; set; }

    public MembershipList? Current { get; set; }

    public bool CanAddTree { get; set; } = true;

    public bool HasQuorum { get; set; } = true;

    public bool AcceptsRoles { get; set; } = true;

    public ErrorCode Dependents { get; set; }

    public string? Address { get; set; }

    public bool IsQuorumSynced(QuorumConfiguration next) => HasQuorum;

    public bool CanTake(ServerId server, MemberRole role) => AcceptsRoles;

    public ErrorCode CheckDependents(QuorumConfiguration next) => Dependents;

    public string? AddressOf(ServerId server) => Address;

    public bool IsInUse(ReadOnlySpan<byte> tree) => tree.SequenceEqual("busy"u8);

    public WriteRequest Request(Write write) =>
        new(Session, 5, write.Type, Who, write.Body, CachesReply) { IsConditional = IsConditional };

    /// <summary>Commits writes of the administrator.</summary>
    public TestLeader Given(params Write[] writes)
    {
        (var who, Who) = (Who, Credentials.Server);
        foreach (var write in writes)
        {
            Expect(ErrorCode.Ok, write);
            Commit();
        }

        Who = who;
        return this;
    }

    public void Expect(ErrorCode result, params Write[] writes) =>
        Assert.Equal(writes.Select(_ => result), writes.Select(Send).ToList());

    /// <returns>The first error of the transaction.</returns>
    public ErrorCode Send(Write write)
    {
        var before = (Capacity.Available, Changes.Count, Changes.Usage.Count);
        var request = Request(WriteRequestFormat.IsKeeperWrite(write.Type) ? Writes.Multi(write) : write);
        var result = Preparer.TryPrepare(request, NextZxid, Wall, out var txn) ? Propose(txn) : ErrorCode.Nothing;
        Assert.True(result == ErrorCode.Ok || before == (Capacity.Available, Changes.Count, Changes.Usage.Count));
        return result;
    }

    public ErrorCode Propose(ReadOnlyMemory<byte> payload)
    {
        Assert.InRange(LastSize = payload.Length, 1, _maxTxnBytes);
        _outstanding.Enqueue((NextZxid, payload));
        Tree.Apply(NextZxid, payload.Span);
        Last.Clear();
        var result = ErrorCode.Ok;
        for (var reader = new TxnReader(payload.Span); reader.MoveNext(out var operation);)
        {
            var path = Encoding.UTF8.GetString(operation.Path);
            _paths.Add(_paths.Count < 30 ? path : "/");
            Last.Add(operation.Type == OpCode.Error ? $"{operation.Error}" : $"{operation.Type} {path}".TrimEnd());
            result = result == ErrorCode.Ok ? operation.Error : result;
        }

        Assert.NotEqual(ErrorCode.Nothing, result);
        AssertViewEqualsTree();
        return result;
    }

    public void Commit(int count = int.MaxValue)
    {
        while (count-- > 0 && _outstanding.TryDequeue(out var next))
        {
            Applied.Apply(next.Zxid, next.Payload.Span);
            Changes.Applied(next.Zxid);
            AssertViewEqualsTree();
        }

        Assert.True(_outstanding.Count > 0 || Changes.Count + Changes.Usage.Count == 0);
    }

    public string DataOf(string path) => Encoding.UTF8.GetString(Tree.Get(path).Data);

    private void AssertViewEqualsTree()
    {
        // The tree itself writes the usage of quotas.
        foreach (var path in _paths.Where(path => !path.EndsWith("_stats", StringComparison.Ordinal)))
        {
            var exists = Tree.TryFind(TreeText.Utf8(path), out var node);
            var isSame = Changes.TryGet(TreeText.Utf8(path), out var view) == exists && (!exists
                || ((node.Stat, node.StoredKind, node.StoredLifetime) == (view.Stat, view.Kind, view.Lifetime)
                    && node.Acl.Equals(view.Acl)));
            Assert.True(isSame, $"the preparer's view of {path} differs from the tree");

            // With another zxid, the change would be forgotten before its commit, or never.
            Assert.True(view.Number == 0 || !_seenChanges.Add(view.Number) || view.Zxid == Tree.LastApplied, path);
        }
    }
}
