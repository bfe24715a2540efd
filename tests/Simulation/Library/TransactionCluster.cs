using System.Globalization;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Servers;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>Trees whose leaders run the product's coordinators and participants.</summary>
internal sealed class TransactionCluster(EventLoop loop, SimRandom random)
{
    public SortedDictionary<string, TransactionTree> Trees { get; } = new(StringComparer.Ordinal);

    /// <summary>The participant that is no tree. Its operations are a key, a blank and the value.</summary>
    public ModelDatabase Ledger { get; } = new("ledger", loop);

    /// <summary>Whether messages between roles can be slow or lost.</summary>
    public bool IsFaulty { get; set; }

    /// <summary>If set, it delivers all messages instead. Its first argument is the sending server.</summary>
    public Action<int, TransactionDelivery, TransactionDescriptor?>? Router { get; init; }

    public TransactionTree TreeOf(TransactionDelivery delivery) =>
        Trees[delivery.FindTree(p => p.Name.Split('.') is ["tree", var name] ? name : "root")!];

    /// <summary>Sends a message to all servers that consider themselves the leader of its receiver's tree.</summary>
    public void Send(ServerId from, TransactionDelivery delivery, TransactionDescriptor? descriptor)
    {
        if (Router is not null)
        {
            Router(from.Value, delivery, descriptor);
            return;
        }

        var tree = TreeOf(delivery);
        foreach (var server in tree.Hosts.Where(s => s.Roles is not null && !(IsFaulty && random.Chance(0.02))))
        {
            loop.After(NextDelay(), () => server.Deliver(() => server.Roles?.Receive(delivery)));
        }
    }

    public long NextDelay() => random.Between(0, (IsFaulty && random.Chance(0.05) ? 900 : 5) * EventLoop.Millisecond);
}

/// <summary>The replicas of one tree of a <see cref="TransactionCluster"/>.</summary>
internal sealed class TransactionTree : SimEnsemble
{
    public TransactionTree(
        string name,
        TransactionCluster cluster,
        SimulationProfile profile,
        EventLoop loop,
        Trace trace,
        SimRandom random)
        : base(profile, loop, trace, random, null)
    {
        Options = Options with { Tree = name };
        cluster.Trees.Add(name, this);
        Servers.AddRange(Enumerable.Range(1, profile.Servers)
            .Select(i => new TransactionServer(profile.IdOf(i), cluster, this, random.Fork())));
    }

    public IEnumerable<TransactionServer> Hosts => Servers.Cast<TransactionServer>();
}

/// <summary>A replica, and the roles of its tree while it leads.</summary>
internal sealed class TransactionServer : SimServer
{
    private readonly TransactionTree _tree;
    private readonly TreeLogCalls _log;

    public TransactionServer(ServerId id, TransactionCluster cluster, TransactionTree tree, SimRandom random)
        : base(id, tree, random) => (Cluster, _tree, _log) = (cluster, tree, new(this));

    public override string Name => $"{_tree.Options.Tree}{Id}";

    public TransactionCluster Cluster { get; }

    public HostIncarnation? Roles { get; private set; }

    protected override void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent)
    {
        switch (transactionLogEvent)
        {
            case TransactionLogEvent.LeadershipStarted started:
                Roles = new Leadership(this, started).Roles;
                foreach (var server in Cluster.Trees.Values.SelectMany(t => t.Hosts))
                {
                    _tree.Loop.After(0, () => server.Deliver(() => server.Roles?.OnLeaderAvailable((_, _) => true)));
                }

                break;
            case TransactionLogEvent.LeadershipEnded:
                Resign();
                break;
            case TransactionLogEvent.CoordinatorAwaited awaited:
                Roles?.AskWhetherFinished(awaited.Key);
                break;
            case not TransactionLogEvent.WorkerAwaited:
                _log.Answer(transactionLogEvent);
                break;
        }
    }

    protected override void Unloading()
    {
        Resign();
        _log.Abandon();
        base.Unloading();
    }

    private void Resign()
    {
        Roles?.End();
        Roles = null;
    }

    private sealed class Leadership : TreeRoleEnvironment
    {
        private static readonly HostOptions _options = new(new CommitOptions(), int.MaxValue, LogTimeout: 10_000);
        private readonly TransactionCluster _cluster;
        private readonly ServerId _server;
        private readonly Dictionary<ParticipantId, InstantGrain> _grains = [];

        public Leadership(TransactionServer server, TransactionLogEvent.LeadershipStarted started)
            : base(server._tree.Loop, server.Clock, server._log, started.Epoch)
        {
            (_cluster, _server) = (server.Cluster, server.Id);
            var ids = new TransactionIdSequence(server._tree.Options.Tree, started.Epoch.Value);
            Start(started.Table, settled => new(this, _options, started.Epoch.Value, settled, ids));
        }

        public override bool ChecksEarlyVotes => true;

        public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
            _cluster.Send(_server, delivery, descriptor);

        public override ReadOnlyMemory<byte> CreateMark(HostedTransactionRole role) =>
            role.IsTree || FindGrain(role) is not null
                ? default
                : Encoding.ASCII.GetBytes($"{role.Key.Id}/{Roles.Number}");

        public override void Prepare(
            HostedTransactionRole role,
            TransactionEffect.Prepare prepare,
            Action<TransactionInput.ResourcePrepared, bool> done)
        {
            if (role.IsTree)
            {
                base.Prepare(role, prepare, done);
                return;
            }

            if (FindGrain(role) is { } grain)
            {
                grain.Prepare(role.Key.Id, prepare, answer => done(answer.Vote!, false));
                return;
            }

            var words = Encoding.ASCII.GetString(prepare.Payload.Span).Split(' ');
            var (mark, value) = (prepare.Mark, int.Parse(words[1], CultureInfo.InvariantCulture));
            var vote = _cluster.Ledger.TryPrepare(Encoding.ASCII.GetString(mark.Span), words[0], value)
                ? TransactionVote.Yes
                : TransactionVote.No("the ledger is down or locked");
            Later(_cluster.NextDelay(), () => done(new(vote, mark, mark), false));
        }

        public override void Finish(
            HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done)
        {
            if (role.IsTree)
            {
                base.Finish(role, decision, data, done);
                return;
            }

            if (FindGrain(role) is { } grain)
            {
                grain.Finish(role.Key.Id, decision, data, answer => done(answer.Problem is null));
                return;
            }

            var branch = Encoding.ASCII.GetString(data.Span);
            _cluster.Ledger.Decided.UnionWith(decision == Decision.Commit ? [branch] : []);
            Later(_cluster.NextDelay(), () => done(_cluster.Ledger.TryFinish(branch, decision == Decision.Commit)));
        }

        private InstantGrain? FindGrain(HostedTransactionRole role) =>
            role.Key.Role is { Kind: TransactionRoleKind.Participant, Participant: var id }
            && id.Name.StartsWith("account.", StringComparison.Ordinal)
                ? _grains.GetValueOrDefault(id) ?? (_grains[id] = new InstantGrain(id, this))
                : null;
    }
}
