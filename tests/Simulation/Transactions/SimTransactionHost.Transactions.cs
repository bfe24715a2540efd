using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Requests;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Transactions;

/// <content>Transactions in which the tree takes part.</content>
public sealed partial class SimTransactionHost
{
    private const int headerSize = 8;
    private static readonly TransactionDescriptor _terms = new(CommitProtocol.TwoPhase, [new ParticipantId("tree.root")], 0);

    private void Resume(IReadOnlyList<TransactionRecordSet> commits)
    {
        foreach (var commit in commits)
        {
            if (commit.Key.Role == TreeTransactionChecker.Tree && !commit.IsFinished)
            {
                var isDecided = commit.Records().Any(r => r is TransactionRecord.Decided { Decision: Decision.Commit });
                Later(3_000, epoch => Decide(epoch, commit.Key.Id, isDecided));
            }
        }
    }

    private void Begin(Epoch epoch)
    {
        var operations = new ClientRequest { Type = OpCode.Multi, Parts = [.. Enumerable.Range(0, random.Between(1, 3)).Select(_ => Operation())] };
        var id = transactions.Begin(operations);
        var payload = TreeOperations.Encode(Credentials.None, Frames.Request(operations).Span[headerSize..]);
        Ask(ticket => new TransactionLogRequest.Prepare(epoch, ticket, id, payload, random.Between(0, 2_000)), transactionLogEvent =>
        {
            if (transactionLogEvent is TransactionLogEvent.Prepared { Vote.Kind: VoteKind.Yes } yes)
            {
                Later(200, next => Vote(next, id, yes.Redo));
            }
        });
    }

    private ClientRequest Operation()
    {
        var key = Workload.Key(random.Below(world.Profile.Keys));
        return random.Below(100) switch
        {
            < 40 => new ClientRequest { Type = OpCode.SetData, Path = key, Value = world.NextValue() },
            < 55 => new ClientRequest { Type = OpCode.Create, Path = key, Value = world.NextValue() },
            < 70 => new ClientRequest { Type = OpCode.Delete, Path = key },
            < 80 => new ClientRequest { Type = OpCode.Create2, Path = "/seq/t-", Value = world.NextValue(), Flags = 2 },
            < 90 => new ClientRequest { Type = OpCode.SetData, Path = $"/eph/e{random.Below(world.Profile.Clients)}", Value = world.NextValue() },
            _ => new ClientRequest { Type = OpCode.Check, Path = key },
        };
    }

    private void Vote(Epoch epoch, TransactionId id, ReadOnlyMemory<byte> redo)
    {
        if (random.Chance(0.15))
        {
            Ask(ticket => new TransactionLogRequest.Finish(epoch, ticket, id, false), _ => { });
            return;
        }

        Ask(ticket => new TransactionLogRequest.Write(epoch, ticket, Entry(id, new TransactionRecord.Prepared(_terms, redo, default))), transactionLogEvent =>
        {
            if (IsDone(transactionLogEvent))
            {
                Later(3_000, next => Decide(next, id, isDecided: false));
            }
        });
    }

    private void Decide(Epoch epoch, TransactionId id, bool isDecided)
    {
        var decision = transactions.Decide(id, random);
        if (isDecided || (decision == Decision.Abort && random.Chance(0.5)))
        {
            Finish(epoch, id, decision);
            return;
        }

        Ask(ticket => new TransactionLogRequest.Write(epoch, ticket, Entry(id, new TransactionRecord.Decided(decision, null, string.Empty))), transactionLogEvent =>
        {
            if (IsDone(transactionLogEvent))
            {
                Later(100, next => Finish(next, id, decision));
            }
        });
    }

    private void Finish(Epoch epoch, TransactionId id, Decision decision)
    {
        // The process may crash during the first call.
        var incarnation = _incarnation;
        for (var times = random.Chance(0.2) ? 2 : 1; times > 0 && incarnation == _incarnation; times--)
        {
            Ask(ticket => new TransactionLogRequest.Finish(epoch, ticket, id, decision == Decision.Commit), transactionLogEvent =>
            {
                if (transactionLogEvent is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Refused } refused)
                {
                    // When a leadership ends, waiting calls are rejected before the host is notified of the end. So a rejection is a violation only if the
                    // leadership still exists in a later event.
                    Later(0, _ => throw new PropertyViolatedException("decided transactions are completed", $"{id} cannot be finished with {decision}: {refused.Reason}"));
                }
            });
        }
    }

    private void Later(int max, Action<Epoch> then)
    {
        var incarnation = _incarnation;
        world.Loop.After(random.Between(0, max) * EventLoop.Millisecond, () =>
        {
            if (incarnation == _incarnation && _leading is { } epoch)
            {
                then(epoch);
            }
        });
    }

    private static bool IsDone(TransactionLogEvent transactionLogEvent) => transactionLogEvent is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Done };

    private static KeyedTransactionRecord Entry(TransactionId id, TransactionRecord record) => new(id, TreeTransactionChecker.Tree, record);
}
