using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The callers of transactions that the servers coordinate, and the routing of their messages. A transaction creates a
/// node in some trees, and has a branch in some databases. Callers repeat their submissions, also after an answer.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
public sealed class PairTransfers(PairSimulation world, SimRandom random)
{
    private const int HeaderSize = 8;

    /// <summary>
    /// Transactions begin only in every second period of this length. The pauses are needed because the clients'
    /// sequential creates wait until no prepared transaction creates nodes.
    /// </summary>
    private const long Turn = 2 * EventLoop.Second;

    /// <summary>3PC needs bounded delays, so it is checked only until one of its timeouts can have passed.</summary>
    private const long ThreePhaseTime = 2 * EventLoop.Second;

    private static readonly ParticipantId[] _trees = [new("tree.root"), new("tree.t")];
    private static readonly ParticipantId[] _databases = [new("postgres.0"), new("postgres.1")];
    private static readonly (Features Feature, CommitProtocol Protocol)[] _protocols =
    [
        (Features.TwoPhase, CommitProtocol.TwoPhase),
        (Features.ThreePhase, CommitProtocol.ThreePhase),
        (Features.PaxosCommit, CommitProtocol.PaxosCommit),
    ];

    private readonly Dictionary<TransactionId, Transfer> _transfers = [];
    private int _last;

    /// <summary>Whether it begins further transactions.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of transactions that were committed.</summary>
    public int Committed => _transfers.Values.Count(t => t.Checked.Outcome == Decision.Commit);

    /// <summary>Returns the index of a database; null for a tree.</summary>
    public static int? DatabaseOf(ParticipantId participant) =>
        Array.IndexOf(_databases, participant) is >= 0 and var index ? index : null;

    /// <summary>Returns the branches of a transaction.</summary>
    public CheckedTransaction Find(TransactionId id) => _transfers[id].Checked;

    /// <summary>Begins transactions, and decides by hand for those whose decision is lost.</summary>
    public void Work()
    {
        var protocols = Array.FindAll(_protocols, p => world.Has(p.Feature));
        if (IsWorking && protocols.Length > 0 && world.Loop.Now / Turn % 2 == 0)
        {
            Begin(random.Pick(protocols).Protocol);
        }

        if (world.Loop.Now > world.SplitUntil)
        {
            ResolveLost();
        }

        world.Loop.After(random.Between(100, 700) * EventLoop.Millisecond, Work);
    }

    /// <summary>Begins a transaction, if a server assumes that it leads the coordinator's tree.</summary>
    public void Begin(CommitProtocol protocol)
    {
        var home = random.Below(world.Trees.Count);
        if (FindLeader(home) is not { } leader)
        {
            return;
        }

        var path = $"/transfer-{++_last}";
        var create = new ClientRequest { Type = OpCode.Create, Path = path, Value = _last };
        var multi = Frames.Request(new ClientRequest { Type = OpCode.Multi, Parts = [create] });
        ReadOnlyMemory<byte> payload = TreeOperations.Encode(Credentials.None, multi.Span[HeaderSize..]);
        var databases = world.Has(Features.Databases) && random.Chance(0.5) ? _databases : [];
        var trees = databases.Length > 0 && random.Chance(0.5) ? 0 : world.Trees.Count;
        var operations = _trees.Take(trees).Concat(databases).ToDictionary(p => p, _ => payload);
        var sites = protocol == CommitProtocol.PaxosCommit ? SelectAcceptors(leader) : [];
        var request = new TransactionRequest(protocol, operations, sites.Length, sites);
        var id = leader.Roles.AllocateId();
        var transfer = new Transfer(new CheckedTransaction(id.ToString(), world), request, home, path, trees);
        if (!_transfers.TryAdd(id, transfer))
        {
            throw new PropertyViolatedException("transaction ids are unique", $"{leader.Name} allocates {id} again");
        }

        if (protocol == CommitProtocol.ThreePhase && leader.RootState.Record is null)
        {
            transfer.Checked.CheckedUntil = world.Loop.Now + ThreePhaseTime;
        }

        leader.Deliver(() => leader.Roles.Submit(id, request, isNew: true));
        RepeatLater(id, transfer);
    }

    /// <summary>Sends a message to the server that hosts its receiver, as far as the sender knows.</summary>
    public void Send(
        PairServer from, CommitProtocol protocol, TransactionEnvelope envelope, TransactionDescriptor? descriptor)
    {
        var (to, process) = (envelope.To, from.Process);
        if (to.Kind is TransactionRoleKind.Acceptor or TransactionRoleKind.Leader)
        {
            var site = descriptor?.Sites.ElementAtOrDefault(to.Number - 1);
            if (process.Home.Servers.FirstOrDefault(s => s.Id.Value == site) is { } server)
            {
                world.Network.Call(process, server, () => server.Acceptor.Receive(protocol, envelope));
            }

            return;
        }

        // The records of each database are in the tree with its index, if that exists.
        var isRoot = to == TransactionRole.Coordinator ? envelope.Id.Home == "root"
            : to.Participant == _trees[0] || to.Participant == _databases[0];
        if ((isRoot ? process : process.Replicas[^1]).KnownLeader is { } leader)
        {
            world.Network.Call(process, leader, () => leader.Roles.Receive(protocol, envelope));
        }
    }

    /// <summary>Checks an outcome that a server reports to callers.</summary>
    public void OnOutcome(PairServer server, TransactionId id, SubmissionOutcome outcome)
    {
        var transfer = _transfers[id];
        if (outcome is SubmissionOutcome.InDoubt doubt)
        {
            transfer.IsLost |= doubt.Reason == TwoPhaseCoordinator.LostDecision;
            return;
        }

        var (descriptor, isCommitted) = (transfer.Request.Descriptor, outcome is SubmissionOutcome.Committed);
        transfer.Checked.Observe(isCommitted ? Decision.Commit : Decision.Abort, server.Name);
        if (isCommitted)
        {
            world.Used |= Array.Find(_protocols, p => p.Protocol == descriptor.Protocol).Feature
                | (descriptor.Participants.Count > transfer.Trees ? Features.Databases : Features.None);
        }
    }

    /// <summary>Describes a transaction that holds locks although it could be finished; null if none does.</summary>
    public string? FindUnfinished()
    {
        if (ActiveLeaders().SelectMany(l => l.Roles.Participants).FirstOrDefault(p => p.MayHoldLocks) is { } open)
        {
            return $"{open.Self} of {open.Id} is {open.State}";
        }

        // If the records of a database are lost, the product reports its branch and leaves it.
        return _transfers.Values.Select(t => t.Checked)
            .Where(t => t.IsPrepared && !world.Operator.MayHaveLost(t) && !world.Disks.MayHaveLost(t))
            .Select(t => $"{t.Name} is prepared in a database").FirstOrDefault();
    }

    /// <summary>Checks that the trees agree with each other, and with the callers and databases.</summary>
    /// <param name="nodes">The nodes of each tree.</param>
    public void Judge(IReadOnlyList<Dictionary<string, long>> nodes)
    {
        if (world.Operator.Destroyed is not null || world.Operator.AcceptsInconsistency)
        {
            return;
        }

        foreach (var (transaction, _, _, path, trees) in _transfers.Values.Where(t => t.Trees > 0))
        {
            var count = nodes.Count(tree => tree.ContainsKey(path));
            var isCorrect = count == trees ? transaction.Outcome != Decision.Abort
                : count == 0 && (transaction.Outcome != Decision.Commit || world.Operator.MayHaveLost(transaction));

            // The trees in the copy of a server are not of exactly the same moment.
            var isCut = transaction.Outcome == Decision.Commit && world.Disks.MayHaveLost(transaction);
            if (!isCorrect && !isCut && transaction.CheckedUntil == long.MaxValue)
            {
                throw new PropertyViolatedException(
                    "transactions over several trees are atomic",
                    $"{count} of {trees} trees have {path} of {transaction.Name}, outcome: {transaction.Outcome}; "
                    + $"promotions: {string.Join("; ", world.Operator.Promotions)}");
            }
        }
    }

    private static int[] SelectAcceptors(PairServer server)
    {
        var quorum = server.Process.Quorum;
        var count = AcceptorCount.DefaultFor(quorum, IsUp);
        return [.. quorum.Participants.OrderByDescending(IsUp).Take(count).Select(s => s.Value)];

        bool IsUp(ServerId id) => id == server.Id || server.CanReach(server.Home.Servers[id.Value - 1]);
    }

    private IEnumerable<PairServer> ActiveLeaders() =>
        world.KnownTrees.SelectMany(t => t).Select(e => e.AcknowledgingLeader).OfType<PairServer>();

    private PairServer? FindLeader(int tree) =>
        world.KnownTrees[tree].SelectMany(e => e.Servers).Where(s => s.IsAwake && s.Roles.Incarnation > 0).ToList()
            is { Count: > 0 } leaders ? random.Pick(leaders) : null;

    private void RepeatLater(TransactionId id, Transfer transfer) =>
        world.Loop.After(random.Between(0, 6 * EventLoop.Second), () =>
        {
            var age = (world.Loop.Now - transfer.Checked.BeganAt) / EventLoop.Millisecond;
            if (age < RoleHost.Retention / 2)
            {
                var leader = FindLeader(transfer.Home);
                leader?.Deliver(() => leader.Roles.Submit(id, transfer.Request, isNew: false));
                if (transfer.Checked.Outcome is null || random.Chance(0.6))
                {
                    RepeatLater(id, transfer);
                }
            }
        });

    /// <summary>The operator compares the databases, and decides as the manual describes.</summary>
    private void ResolveLost()
    {
        foreach (var leader in ActiveLeaders())
        {
            var inDoubt = leader.Roles.Participants.Where(p => p.IsInDoubt && _transfers[p.Id].IsLost);
            foreach (var machine in inDoubt.Where(p => !EndsByItself(p.Descriptor!)).ToList())
            {
                var (key, transaction) = (new TransactionRoleKey(machine.Id, machine.Self), Find(machine.Id));
                transaction.CheckedUntil = 0;
                world.Used |= Features.LostDecision;
                leader.Deliver(() => leader.Roles.Resolve(key, transaction.Outcome ?? Decision.Abort));
            }
        }

        static bool EndsByItself(TransactionDescriptor descriptor) =>
            descriptor.Protocol == CommitProtocol.TwoPhase && descriptor.Participants.All(_trees.Contains);
    }

    private sealed record Transfer(
        CheckedTransaction Checked, TransactionRequest Request, int Home, string Path, int Trees)
    {
        /// <summary>Whether a coordinator has reported that the decision may be lost.</summary>
        public bool IsLost { get; set; }
    }
}
