using System.Collections.Immutable;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Hosts a server's acceptors of Paxos Commit, and the leaders beside them.</summary>
/// <param name="server">The server's replica of the root tree.</param>
/// <param name="world">The simulation.</param>
public sealed class AcceptorHost(PairServer server, PairSimulation world) : RoleHost(server, world)
{
    private const long WriteTime = EventLoop.Millisecond;

    /// <summary>The durable records.</summary>
    public ImmutableList<KeyedTransactionRecord> Log { get; set; } = [];

    /// <summary>The durable horizon.</summary>
    public AcceptorHorizon Horizon { get; set; } = AcceptorHorizon.Complete;

    /// <summary>Continues from the log.</summary>
    public void Start()
    {
        Options = Options with { MayHaveLostVotes = MayHaveLostVotes };
        Lead(Server.Incarnation, Log.Select(KeyOf).Distinct().Select(key => (key, RecordsOf(key))));
    }

    /// <summary>Asks the leaders of the trees for what the horizon lacks.</summary>
    public void LearnHorizon()
    {
        if (Horizon.Root is null && Server.Status is { Phase: ZabPhase.Broadcast } status)
        {
            Horizon = Horizon with { Root = status.LastLogged };
        }

        foreach (var replica in Server.Replicas.Where(_ => Horizon.Root is not null))
        {
            var created = CreationOf(replica.Home.Options.Tree);
            if (Horizon.NeedsId(created) && replica.KnownLeader is { IsAwake: true, Roles.Incarnation: > 0 } leader)
            {
                Horizon = Horizon with { FirstIds = Horizon.FirstIds.SetItem(created, leader.Roles.AllocateId()) };
            }
        }
    }

    /// <inheritdoc/>
    protected override void Write(KeyedTransactionRecord entry, Action<bool> done) => After(WriteTime, () =>
    {
        Log = Log.Add(entry);
        done(true);
    });

    /// <inheritdoc/>
    protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) =>
        After(WriteTime, () => done(RecordsOf(key)));

    /// <inheritdoc/>
    protected override void Forget(TransactionRoleKey key) =>
        After(WriteTime, () => Log = Log.RemoveAll(entry => KeyOf(entry) == key));

    /// <summary>The second tree counts as created before every other transaction of the root tree.</summary>
    private static Zxid CreationOf(string tree) => tree == "root" ? Zxid.Zero : new Zxid(1);

    private static TransactionRoleKey KeyOf(KeyedTransactionRecord entry) => new(entry.Id, entry.Role);

    private bool MayHaveLostVotes(TransactionId id) =>
        Server.RootState.Lineage.MayLackVotes(id.Incarnation) || Horizon.MayBeOlder(id, CreationOf(id.Home));

    private IReadOnlyList<TransactionRecord> RecordsOf(TransactionRoleKey key) =>
        [.. Log.Where(entry => KeyOf(entry) == key).Select(entry => entry.Record)];
}
