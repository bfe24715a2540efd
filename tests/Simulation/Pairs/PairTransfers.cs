using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab;
using GrainKeeper.Lab.World;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The callers of transactions that the servers coordinate, and the routing of their messages. A transaction creates a
/// node in some trees, and has a branch in some databases. Callers repeat their submissions, also after an answer.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairTransfers(PairSimulation world, SimRandom random)
{
    private const int HeaderSize = 8;

    /// <summary>
    /// Transactions begin only in every second period of this length. The pauses are needed because the clients'
    /// sequential creates wait until no prepared transaction creates nodes.
    /// </summary>
    private const long Turn = 2 * EventLoop.Second;

    /// <summary>The time in ms for which finished roles are remembered. It exceeds the longest suspension.</summary>
    private const int Retention = 60_000;

    private static readonly ParticipantId[] _trees = [new("tree.root"), new("tree.t")];
    private static readonly ParticipantId[] _databases = [new("postgres.0"), new("postgres.1")];
    private static readonly (Features Feature, CommitProtocol Protocol)[] _protocols =
    [
        (Features.TwoPhase, CommitProtocol.TwoPhase),
        (Features.ThreePhase, CommitProtocol.ThreePhase),
        (Features.PaxosCommit, CommitProtocol.PaxosCommit),
    ];

    private readonly Dictionary<TransactionId, Transfer> _transfers = [];

    /// <summary>Whether messages of 3PC are lost only with their links, so that its assumption mostly holds.</summary>
    private readonly bool _sparesThreePhase = random.Chance(0.75);
    private int _last;

    /// <summary>The limits of all roles.</summary>
    public static HostOptions Options { get; } = new(
        new CommitOptions
        {
            Retention = Retention,
            VoteTimeout = 3_000,
            LockWait = 1_000,
            MaxResendInterval = 4_000,
            AcceptorPatience = 10_000,
        },
        MaxRoles: int.MaxValue,
        LogTimeout: 3_000);

    /// <summary>Watches the assumption of 3PC.</summary>
    public ThreePhaseDelays Delays { get; } = new(world);

    /// <summary>Whether it begins further transactions.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of transactions that were committed.</summary>
    public int Committed => _transfers.Values.Count(t => t.Checked.Outcome == Decision.Commit);

    /// <summary>The number of checked transactions by 3PC in which a participant replaced the coordinator.</summary>
    public int Substitutes => _transfers.Values.Count(t => t.HasSubstitute && t.Checked.CheckedUntil == long.MaxValue);

    /// <summary>Returns the index of a database.</summary>
    public static int DatabaseOf(ParticipantId participant) => Array.IndexOf(_databases, participant);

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
        var id = leader.Roles.Current!.Admission!.AllocateId()!.Value;
        var transfer = new Transfer(new CheckedTransaction(id.ToString(), world), request, home, path, trees)
        {
            Until = leader.Clock.Now.Wall + (Retention / 2),
        };
        if (!_transfers.TryAdd(id, transfer))
        {
            throw new PropertyViolatedException("transaction ids are unique", $"{leader.Name} allocates {id} again");
        }

        Submit(leader, id, transfer);
        RepeatLater(id, transfer);

        // A promotion may have lost the outcome by then, or the roles may have forgotten it. No server may guess it.
        var delay = random.Between(0, random.Chance(0.7) ? Retention / 2 : 3 * Retention / 2) * EventLoop.Millisecond;
        world.Loop.After(delay, () => Submit(FindLeader(home), id, transfer));
    }

    /// <summary>Sends a message to the server that hosts its receiver, as far as the sender knows.</summary>
    public void Send(PairServer from, TransactionDelivery delivery, TransactionDescriptor? descriptor)
    {
        var process = from.Process;
        if (delivery.FindTree(LogTreeOf) is { } name)
        {
            var tree = name == "root" ? 0 : process.Replicas.Count - 1;
            var hosts = world.KnownTrees[tree].SelectMany(e => e.Servers).Select(s => s.Roles.Current);
            var arrived = Delays.Watch(delivery, hosts.OfType<HostIncarnation>());
            if (process.Replicas[tree].KnownLeader is { } leader)
            {
                process.Call(leader, Receive, loss: arrived is not null && _sparesThreePhase ? 0 : 0.01);

                void Receive()
                {
                    arrived?.Invoke(leader.Roles.Current);
                    leader.Roles.Current?.Receive(delivery);
                }
            }
        }
        else if (process.Home.Servers.FirstOrDefault(s => s.Id.Value == delivery.FindSite(descriptor)) is { } server)
        {
            process.Call(server, () => server.Acceptor.Current?.Receive(delivery));
        }
    }

    /// <summary>Writes a line of a transaction's timeline to the trace.</summary>
    public void Trace(PairServer server, TransactionId id, TimelineEntry entry)
    {
        if (world.Trace.On && entry.Kind != TimelineKind.Received)
        {
            world.Trace.Write(server.Name, $"{id} {entry.Role}: {entry.What}");
        }
    }

    /// <summary>Checks an effect of a role, and sometimes injects a fault soon after it.</summary>
    /// <returns>True.</returns>
    public bool OnEffect(PairServer server, HostedTransactionRole role, TransactionEffect effect)
    {
        var stepsDown = role.Protocol == CommitProtocol.ThreePhase && effect is TransactionEffect.ForceLog force
            && random.Chance(force.Entry.Record is TransactionRecord.PreCommitted ? 0.08 : 0.01);
        if (effect is TransactionEffect.Completed(var outcome))
        {
            OnOutcome(server, role.Key.Id, outcome);
        }
        else if (effect is TransactionEffect.ForceLog && random.Chance(0.05))
        {
            world.AtStep(server);
        }
        else if (stepsDown && world.MayFail)
        {
            // Only the roles of this tree crash, so those of the other tree must finish without them.
            server.Post(new ReplicaInput.Zab(new ZabInput.StepDown("a fault")));
        }
        else if (effect is TransactionEffect.Send { Envelope.Message: TransactionMessage.StateRequest })
        {
            _transfers[role.Key.Id].HasSubstitute = true;
        }

        return true;
    }

    /// <summary>Describes a transaction that holds locks although it could be finished; null if none does.</summary>
    public string? FindUnfinished()
    {
        if (ActiveLeaders().SelectMany(ParticipantsOf).FirstOrDefault(p => p.MayHoldLocks) is { } open)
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

            // Only a plain copy of a server, against which the manual warns, may have a part of a transaction.
            var isCut = transaction.Outcome == Decision.Commit && world.Disks.MayHaveLost(transaction)
                && (count == 0 || world.Disks.HasTornCopy);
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

    /// <summary>The records of each database are in the tree with its index, if that exists.</summary>
    private static string LogTreeOf(ParticipantId participant) =>
        participant == _trees[0] || participant == _databases[0] ? "root" : "t";

    private static IEnumerable<ParticipantStateMachine> ParticipantsOf(PairServer leader) =>
        (leader.Roles.Current?.Roles.Select(role => role.Machine) ?? []).OfType<ParticipantStateMachine>();

    /// <summary>Checks an outcome that a server reports to callers.</summary>
    private void OnOutcome(PairServer server, TransactionId id, SubmissionOutcome outcome)
    {
        var transfer = _transfers[id];
        if (outcome is SubmissionOutcome.InDoubt)
        {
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

    private void Submit(PairServer? leader, TransactionId id, Transfer transfer) => leader?.Deliver(() =>
    {
        var isPaired = leader.RootState.Record is not null;
        var result = leader.Roles.Current?.Admission!.Submit(id, transfer.Request, transfer.Until, isPaired, transfer);
        if (result?.Outcome is { } outcome)
        {
            OnOutcome(leader, id, outcome);
        }
    });

    private IEnumerable<PairServer> ActiveLeaders() =>
        world.KnownTrees.SelectMany(t => t).Select(e => e.AcknowledgingLeader).OfType<PairServer>();

    private PairServer? FindLeader(int tree) =>
        world.KnownTrees[tree].SelectMany(e => e.Servers).Where(s => s is { IsAwake: true, Roles.Current: not null })
            .ToList() is { Count: > 0 } leaders ? random.Pick(leaders) : null;

    private void RepeatLater(TransactionId id, Transfer transfer) =>
        world.Loop.After(random.Between(0, 6 * EventLoop.Second), () =>
        {
            var age = (world.Loop.Now - transfer.Checked.BeganAt) / EventLoop.Millisecond;
            if (age < Retention / 2)
            {
                Submit(FindLeader(transfer.Home), id, transfer);
                if (transfer.Checked.Outcome is null || random.Chance(0.6))
                {
                    RepeatLater(id, transfer);
                }
            }
        });

    /// <summary>
    /// The operator lists the transactions in doubt, and asks their coordinators. If one reports that the decision may
    /// be lost, the operator compares the databases and decides, as the manual describes.
    /// </summary>
    private void ResolveLost()
    {
        foreach (var leader in ActiveLeaders().Where(l => ParticipantsOf(l).Any(p => p.IsInDoubt)))
        {
            foreach (var listed in leader.Unfinished.Where(t => t.Decision is null))
            {
                var (id, transaction) = (listed.Key.Id, Find(listed.Key.Id));
                var home = world.Trees[_transfers[id].Home][world.IndexOf(leader.Process.Home)].AcknowledgingLeader;
                home?.Deliver(() =>
                {
                    var isLost = home.Roles.Current?.Find(new(id, TransactionRole.Coordinator))?.Outcome
                        is SubmissionOutcome.InDoubt { Reason: TransactionReportCodec.LostDecision };
                    if ((isLost || LacksState(listed.Terms!, transaction)) && !EndsByItself(listed.Terms!))
                    {
                        transaction.CheckedUntil = 0;
                        world.Used |= Features.LostDecision;
                        var input = new TransactionInput.Resolve(transaction.Outcome ?? Decision.Abort);
                        leader.Deliver(() => leader.Roles.Current?.Find(listed.Key)?.Step(input));
                    }
                });
            }
        }

        // 3PC also needs the states of the participants in a tree that was recovered alone.
        bool LacksState(TransactionDescriptor descriptor, CheckedTransaction transaction) =>
            descriptor.Protocol == CommitProtocol.ThreePhase && descriptor.Participants.Any(p => LogTreeOf(p) == "t")
            && transaction.BeganAt < world.Disks.AlignedAt
            && world.Loop.Now > world.Disks.AlignedAt + (30 * EventLoop.Second);

        static bool EndsByItself(TransactionDescriptor descriptor) =>
            descriptor.Protocol == CommitProtocol.TwoPhase && descriptor.Participants.All(_trees.Contains);
    }

    /// <summary>A transaction and its caller. Outcomes are checked when a role reports them.</summary>
    private sealed record Transfer(
        CheckedTransaction Checked, TransactionRequest Request, int Home, string Path, int Trees) : ITransactionCaller
    {
        /// <summary>The deadline for submitting its id.</summary>
        public long Until { get; init; }

        /// <summary>Whether a participant of 3PC has taken the place of the coordinator.</summary>
        public bool HasSubstitute { get; set; }

        public Action<Decision>? OnDecided => null;

        public void Complete(SubmissionOutcome? outcome)
        {
        }

        public ICoordinatorSpan? StartSpan(TransactionId id, TransactionDescriptor descriptor) => null;
    }
}
