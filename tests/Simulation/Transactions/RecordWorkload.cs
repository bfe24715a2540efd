using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Transactions;

/// <summary>
/// Uses a server's tree as the log of atomic commit while the server leads: writes, reads and removes records at
/// random, and begins transactions in which the tree takes part.
/// </summary>
internal sealed class RecordWorkload(
    SimEnsemble world,
    SimServer server,
    SimRandom random,
    TransactionRecordChecker checker,
    TreeTransactionChecker transactions)
{
    private const int keys = 6;
    private readonly TreeLogCalls _log = new(server);
    private ParticipantWorkload? _participants;
    private Epoch _before;

    /// <summary>The number of unanswered calls.</summary>
    public int Unanswered => _log.Unanswered;

    private long Pause => random.Between(1, 2 * world.Profile.PartyPause);

    /// <summary>Called when the process or its core has ended.</summary>
    public void Stop()
    {
        _participants?.Roles.End();
        _log.Abandon();
    }

    /// <summary>Receives an event of the replica.</summary>
    public void Receive(TransactionLogEvent transactionLogEvent)
    {
        switch (transactionLogEvent)
        {
            case TransactionLogEvent.LeadershipStarted started:
                var own = started.Records.Where(role => role.Key.Role != TreeTransactionChecker.Tree).ToList();
                checker.Began(server.Id, started.Epoch, own);
                own.ForEach(role => started.Table.Remove(role.Key));
                _participants = new ParticipantWorkload(world, server.Clock, _log, started, random, transactions);
                Plan(_participants, started.Epoch);
                break;
            case TransactionLogEvent.LeadershipEnded ended:
                _before = ended.Epoch;
                _participants?.Roles.End();
                break;
            default:
                _log.Answer(transactionLogEvent);
                break;
        }
    }

    private void Plan(ParticipantWorkload participants, Epoch epoch) => world.Loop.After(Pause, () =>
    {
        if (!participants.Roles.HasEnded && world.Committing)
        {
            if (world.Profile.PartyTransactions && random.Chance(0.4))
            {
                participants.Begin();
            }
            else
            {
                Act(epoch);
            }

            Plan(participants, epoch);
        }
    });

    private void Act(Epoch epoch)
    {
        var key = new TransactionRoleKey(new TransactionId("root", 1, random.Between(1, keys)), TransactionRole.Of(new ParticipantId("p")));
        switch (random.Below(100))
        {
            case < 60:
                Write(epoch, key);
                break;
            case < 70:
                checker.Forgetting(key);
                Ask(ticket => new TransactionLogRequest.Forget(epoch, ticket, key), _ => { });
                break;
            case < 95:
                var barrier = random.Chance(0.5);
                var before = checker.Asked(epoch, key, barrier);
                Ask(ticket => new TransactionLogRequest.Read(epoch, ticket, key, barrier), transactionLogEvent =>
                {
                    if (transactionLogEvent is TransactionLogEvent.RecordsRead read)
                    {
                        checker.WasRead(key, before, read.Found);
                    }
                });
                break;
            default:
                if (_before.Value > 0)
                {
                    Write(_before, key);
                }

                break;
        }
    }

    private void Write(Epoch epoch, TransactionRoleKey key)
    {
        var number = world.NextValue();
        checker.Issued(epoch, key, number);
        var entry = new KeyedTransactionRecord(
            key.Id, key.Role, new TransactionRecord.Decided(Decision.Abort, null, number.ToString(System.Globalization.CultureInfo.InvariantCulture)));
        Ask(ticket => new TransactionLogRequest.Write(epoch, ticket, entry), transactionLogEvent =>
        {
            if (transactionLogEvent is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Done })
            {
                checker.Done(number);
            }
        });
    }

    private void Ask(Func<long, TransactionLogRequest> make, Action<TransactionLogEvent> then) => _log.Ask(make, then);
}
