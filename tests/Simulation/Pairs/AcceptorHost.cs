using System.Buffers;
using System.Collections.Immutable;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Runs the product's acceptors of Paxos Commit on a server, and the leaders beside them.</summary>
/// <param name="server">The server's replica of the root tree.</param>
/// <param name="world">The simulation.</param>
internal sealed class AcceptorHost(PairServer server, PairSimulation world)
{
    /// <summary>The roles; null while the process is down.</summary>
    public HostIncarnation? Current { get; private set; }

    /// <summary>The durable records.</summary>
    public ImmutableList<KeyedTransactionRecord> Log { get; set; } = [];

    /// <summary>The durable horizon.</summary>
    public AcceptorHorizon Horizon { get; set; } = AcceptorHorizon.Complete;

    /// <summary>Continues from the log.</summary>
    public void Start() => Current = new Process(this, server, world).Roles;

    /// <summary>Ends all roles without a message.</summary>
    public void Resign()
    {
        Current?.End();
        Current = null;
    }

    /// <summary>Makes the roles repeat their unanswered questions, because a tree has a new leader.</summary>
    public void OnLeaderAvailable() => Current?.OnLeaderAvailable((_, _) => true);

    /// <summary>Asks the leaders of the trees for what the horizon lacks.</summary>
    public void LearnHorizon()
    {
        if (Horizon.Root is null && server.Status is { Phase: ZabPhase.Broadcast } status)
        {
            Horizon = Horizon with { Root = status.LastLogged };
        }

        foreach (var replica in server.Replicas.Where(_ => Horizon.Root is not null))
        {
            var created = CreationOf(replica.Home.Options.Tree);
            if (Horizon.NeedsId(created) && replica.KnownLeader is { IsAwake: true, Roles.Current: { } leader }
                && leader.Admission!.AllocateId() is { } id)
            {
                Horizon = Horizon with { FirstIds = Horizon.FirstIds.SetItem(created, id) };
            }
        }
    }

    /// <summary>The second tree counts as created before every other transaction of the root tree.</summary>
    private static Zxid CreationOf(string tree) => tree == "root" ? Zxid.Zero : new Zxid(1);

    private static TransactionRoleKey KeyOf(KeyedTransactionRecord entry) => new(entry.Id, entry.Role);

    private bool MayHaveLostVotes(TransactionId id) =>
        server.RootState.Lineage.MayLackVotes(id.Incarnation) || Horizon.MayBeOlder(id, CreationOf(id.Home));

    private sealed class Process : VirtualRoleEnvironment
    {
        private const int WriteTime = 1;

        private readonly AcceptorHost _host;
        private readonly PairServer _server;
        private readonly PairSimulation _world;

        public Process(AcceptorHost host, PairServer server, PairSimulation world)
            : base(world.Loop, server, server.Clock)
        {
            (_host, _server, _world) = (host, server, world);
            var records = new TransactionRecordTable();
            foreach (var entry in host.Log)
            {
                var bytes = new ArrayBufferWriter<byte>();
                TransactionRecordCodec.Encode(bytes, entry);
                records.Append(KeyOf(entry), bytes.WrittenMemory);
            }

            var options = PairTransfers.Options;
            options = options with { Commit = options.Commit with { MayHaveLostVotes = host.MayHaveLostVotes } };
            Start(records, settled => new(this, options, server.Incarnation, settled));
        }

        public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
            _world.Transfers.Send(_server, delivery, descriptor);

        public override void Trace(TransactionId id, TimelineEntry entry) => _world.Transfers.Trace(_server, id, entry);

        public override bool OnEffect(HostedTransactionRole role, TransactionEffect effect) =>
            _world.Transfers.OnEffect(_server, role, effect);

        protected override void Write(KeyedTransactionRecord entry, Action<bool> done) => After(WriteTime, () =>
        {
            _host.Log = _host.Log.Add(entry);
            done(true);
        });

        protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) =>
            After(WriteTime, () => done([.. _host.Log.Where(e => KeyOf(e) == key).Select(e => e.Record)]));

        protected override void Forget(TransactionRoleKey key, Action<bool> done) => After(WriteTime, () =>
        {
            _host.Log = _host.Log.RemoveAll(entry => KeyOf(entry) == key);
            done(true);
        });
    }
}
