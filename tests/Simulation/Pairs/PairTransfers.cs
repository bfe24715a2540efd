using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Runs two-phase commits that create a node in both trees. This class writes the same records as the server's coordinator and participants. It uses these
/// records to finish the transactions that a crash, a switch or a promotion has interrupted.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
public sealed class PairTransfers(PairSimulation world, SimRandom random)
{
    /// <summary>The beginning of the nodes' names.</summary>
    public const string Prefix = "/transfer-";

    /// <summary>The index of the tree that stores the coordinator's records: the second tree.</summary>
    private const int Home = 1;

    private const int HeaderSize = 8;
    private const long DriverTime = 3 * EventLoop.Second;

    /// <summary>
    /// Transactions begin only in every second period of this length. The pauses are needed because the clients' sequential creates wait until no
    /// prepared transaction creates nodes.
    /// </summary>
    private const long Turn = 2 * EventLoop.Second;
    private const long ForgetAfter = 15 * EventLoop.Second;

    private static readonly ParticipantId[] _participants = [new("tree.root"), new("tree.t")];
    private static readonly TransactionDescriptor _terms = new(CommitProtocol.TwoPhase, _participants, 0);

    private readonly Dictionary<PairServer, Epoch> _leading = [];
    private readonly Dictionary<long, Action<TransactionLogEvent>> _asked = [];
    private readonly Dictionary<TransactionId, long> _begun = [];
    private long _ticket;
    private int _last;

    /// <summary>Whether it begins further transactions.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of transactions that were committed.</summary>
    public int Committed { get; private set; }

    /// <summary>Handles an event of a replica.</summary>
    public void OnLogEvent(PairServer server, TransactionLogEvent logEvent)
    {
        switch (logEvent)
        {
            case TransactionLogEvent.LeadershipStarted started:
                _leading[server] = started.Epoch;
                break;
            case TransactionLogEvent.LeadershipEnded:
                _leading.Remove(server);
                break;
            case TransactionLogEvent.RequestCompleted completed:
                Answered(completed.Ticket, logEvent);
                break;
            case TransactionLogEvent.Prepared prepared:
                Answered(prepared.Ticket, logEvent);
                break;
            default:
                break;
        }
    }

    /// <summary>Begins transactions, and finishes interrupted ones.</summary>
    public void Work()
    {
        if (Leaders is { } leaders)
        {
            Recover(leaders);
            if (IsWorking && world.Loop.Now / Turn % 2 == 0)
            {
                Begin(leaders);
            }
        }

        world.Loop.After(random.Between(100, 700) * EventLoop.Millisecond, Work);
    }

    /// <summary>Returns a transaction that is not finished yet, or null.</summary>
    public string? FindUnfinished() => world.Trees
        .SelectMany(t => t.SelectMany(e => e.Servers)).SelectMany(s => s.State?.TransactionRecordTable.ToArray() ?? [])
        .Where(r => r.Key.Role != TransactionRole.Coordinator && !r.IsFinished).Select(r => $"{r.Key} is not finished").FirstOrDefault();

    /// <summary>The leaders of both trees in the active ensemble; null if one is missing.</summary>
    private PairServer[]? Leaders
    {
        get
        {
            for (var i = 0; i < 2; i++)
            {
                var leaders = world.Trees.Select(t => t[i].AcknowledgingLeader).OfType<PairServer>().Where(_leading.ContainsKey).ToArray();
                if (leaders.Length == world.Trees.Count)
                {
                    return leaders;
                }
            }

            return null;
        }
    }

    private void Begin(PairServer[] leaders)
    {
        var id = new TransactionId("t", 1, ++_last);
        _begun[id] = world.Loop.Now;
        var request = new ClientRequest { Type = OpCode.Multi, Parts = [new ClientRequest { Type = OpCode.Create, Path = Prefix + _last, Value = _last }] };
        var payload = TreeOperations.Encode(Credentials.None, Frames.Request(request).Span[HeaderSize..]);
        var votes = 0;
        for (var i = 0; i < leaders.Length; i++)
        {
            var (leader, role) = (leaders[i], TransactionRole.Of(_participants[i]));
            Ask(leader, (epoch, ticket) => new TransactionLogRequest.Prepare(epoch, ticket, id, payload, 1_000), answer =>
            {
                if (answer is TransactionLogEvent.Prepared { Vote.Kind: VoteKind.Yes } yes)
                {
                    Write(leader, id, role, new TransactionRecord.Prepared(_terms, yes.Redo, default), () =>
                    {
                        if (++votes == leaders.Length && world.Loop.Now - _begun[id] < DriverTime)
                        {
                            Write(leaders[Home], id, TransactionRole.Coordinator, new TransactionRecord.Decided(Decision.Commit, _terms, string.Empty), () => Committed++);
                        }
                    });
                }
            });
        }
    }

    /// <summary>
    /// Finishes transactions from their records. The first decision in the coordinator's tree is final. If a transaction remains without a decision for too
    /// long, an abort is written to that tree.
    /// </summary>
    private void Recover(PairServer[] leaders)
    {
        var records = leaders.Select(l => l.State!.TransactionRecordTable).ToArray();
        foreach (var id in records.SelectMany(r => r.ToArray()).Select(r => r.Key.Id).Distinct().Order().ToList())
        {
            var coordinator = records[Home].Find(new TransactionRoleKey(id, TransactionRole.Coordinator));
            var parts = leaders.Select((_, i) => records[i].Find(new TransactionRoleKey(id, TransactionRole.Of(_participants[i])))).ToArray();

            // A coordinator forgets the transaction when all participants know the decision. So the participants' records are searched, too.
            var decision = parts.Prepend(coordinator).Select(r => r?.Records().OfType<TransactionRecord.Decided>().FirstOrDefault()?.Decision).FirstOrDefault(d => d is not null);
            if (decision is null)
            {
                if (world.Loop.Now - _begun[id] > DriverTime)
                {
                    Write(leaders[Home], id, TransactionRole.Coordinator, new TransactionRecord.Decided(Decision.Abort, null, "interrupted"), () => { });
                }

                continue;
            }

            for (var i = 0; i < leaders.Length; i++)
            {
                if (parts[i] is { IsFinished: false } part)
                {
                    FinishPart(leaders[i], part, decision.Value);
                }
            }

            if (parts.All(p => p is null or { IsFinished: true }) && world.Loop.Now - _begun[id] > ForgetAfter)
            {
                Forget(leaders, id, coordinator is null, parts);
            }
        }
    }

    private void FinishPart(PairServer leader, TransactionRecordSet part, Decision decision)
    {
        if (part.Records().Any(r => r is TransactionRecord.Decided))
        {
            Ask(leader, (epoch, ticket) => new TransactionLogRequest.Finish(epoch, ticket, part.Key.Id, decision == Decision.Commit), _ => { });
        }
        else
        {
            Write(leader, part.Key.Id, part.Key.Role, new TransactionRecord.Decided(decision, null, string.Empty), () => { });
        }
    }

    /// <summary>Forgets the coordinator's records first, as the server does.</summary>
    private void Forget(PairServer[] leaders, TransactionId id, bool isCoordinatorForgotten, TransactionRecordSet?[] parts)
    {
        if (!isCoordinatorForgotten)
        {
            Ask(leaders[Home], (epoch, ticket) => new TransactionLogRequest.Forget(epoch, ticket, new TransactionRoleKey(id, TransactionRole.Coordinator)), _ => { });
        }

        for (var i = 0; i < leaders.Length; i++)
        {
            if (parts[i] is { } part)
            {
                Ask(leaders[i], (epoch, ticket) => new TransactionLogRequest.Forget(epoch, ticket, part.Key), _ => { });
            }
        }
    }

    private void Write(PairServer leader, TransactionId id, TransactionRole role, TransactionRecord record, Action done) =>
        Ask(leader, (epoch, ticket) => new TransactionLogRequest.Write(epoch, ticket, new KeyedTransactionRecord(id, role, record)), answer =>
        {
            if (answer is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Done })
            {
                done();
            }
        });

    private void Ask(PairServer leader, Func<Epoch, long, TransactionLogRequest> make, Action<TransactionLogEvent> answered)
    {
        if (_leading.TryGetValue(leader, out var epoch))
        {
            var request = make(epoch, ++_ticket);
            _asked.Add(_ticket, answer =>
            {
                if (world.Trace.On)
                {
                    world.Trace.Write("transfer", $"{leader.Name}: {request}: {answer}");
                }

                answered(answer);
            });
            leader.Post(new ReplicaInput.TransactionLogCall(request));
        }
    }

    private void Answered(long ticket, TransactionLogEvent logEvent)
    {
        if (_asked.Remove(ticket, out var answered))
        {
            answered(logEvent);
        }
    }
}
