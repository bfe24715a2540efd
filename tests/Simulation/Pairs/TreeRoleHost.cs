using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Runs the product's coordinators and participants of a tree, while the server leads that tree.</summary>
/// <param name="server">The server's replica of the tree.</param>
/// <param name="world">The simulation.</param>
internal sealed class TreeRoleHost(PairServer server, PairSimulation world)
{
    private readonly TreeLogCalls _log = new(server);

    /// <summary>The roles; null while the server does not lead.</summary>
    public HostIncarnation? Current { get; private set; }

    /// <summary>Handles an event of the replica.</summary>
    public void OnLogEvent(TransactionLogEvent logEvent)
    {
        if (logEvent is TransactionLogEvent.LeadershipStarted or TransactionLogEvent.LeadershipEnded)
        {
            Current?.End();
            Current = logEvent is TransactionLogEvent.LeadershipStarted started
                ? new Leadership(server, world, _log, started).Roles
                : null;
        }
        else
        {
            _log.Answer(logEvent);
        }
    }

    /// <summary>Ends all roles without a message, because the replica is discarded.</summary>
    public void Resign()
    {
        Current?.End();
        Current = null;
        _log.Abandon();
    }

    /// <summary>Makes the roles repeat their unanswered questions, because a tree has a new leader.</summary>
    public void OnLeaderAvailable() => Current?.OnLeaderAvailable((_, _) => true);

    private sealed class Leadership : TreeRoleEnvironment
    {
        private readonly PairServer _server;
        private readonly PairSimulation _world;

        public Leadership(
            PairServer server, PairSimulation world, TreeLogCalls log, TransactionLogEvent.LeadershipStarted started)
            : base(world.Loop, server.Clock, log, started.Epoch)
        {
            (_server, _world) = (server, world);
            var (epoch, clock) = (started.Epoch.Value, started.PreviousLeaderClock);
            var ids = new TransactionIdSequence(server.Home.Options.Tree, epoch);
            Start(started.Table, settled => new(this, PairTransfers.Options, epoch, settled, ids, clock)
            {
                Lineage = started.Lineage,
                Pair = started.Pair,
            });
        }

        public override bool IsPaired => _server.RootState.Record is not null;

        public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
            _world.Transfers.Send(_server, delivery, descriptor);

        public override void Write(KeyedTransactionRecord entry, int timeout, Action<bool> done) =>
            base.Write(entry, timeout, _world.Transfers.Delays.Watch(entry.Id, Roles, done));

        public override void Read(
            TransactionRoleKey key, int timeout, Action<IReadOnlyList<TransactionRecord>?> done) =>
            base.Read(key, timeout, _world.Transfers.Delays.Watch(key.Id, Roles, done));

        public override void Forget(IReadOnlyList<TransactionRoleKey> keys, Action<bool[]> done)
        {
            _world.Used |= Features.PackedRoles;
            base.Forget(keys, done);
        }

        public override ReadOnlyMemory<byte> CreateMark(HostedTransactionRole role) =>
            role.IsTree ? default : Encoding.ASCII.GetBytes(role.Key.Id.ToString());

        public override void Prepare(
            HostedTransactionRole role,
            TransactionEffect.Prepare prepare,
            Action<TransactionInput.ResourcePrepared, bool> done)
        {
            // Transfers use different data, so conflicts are made up: those of every third transaction.
            if (prepare.IsTry && role.Key.Id.Sequence % 3 == 0
                && role.Descriptor!.IndexOf(role.Key.Role.Participant) == 0)
            {
                After(20, () => done(new(TransactionVote.Conflict("locked"), default, default), false));
                return;
            }

            if (role.IsTree)
            {
                base.Prepare(role, prepare, done);
                return;
            }

            CallDatabase(role, (transaction, database) =>
            {
                var vote = transaction.Prepare(database) ? TransactionVote.Yes : TransactionVote.No("rolled back");
                return () => done(new(vote, prepare.Mark, prepare.Mark), false);
            });
        }

        public override void Finish(
            HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done)
        {
            if (role.IsTree)
            {
                base.Finish(role, decision, data, done);
                return;
            }

            var isWithdrawal = role.IsWithdrawing;
            CallDatabase(role, (transaction, database) =>
            {
                // A database finds its branch only by the mark.
                if (isWithdrawal)
                {
                    transaction.Withdraw(database);
                }
                else if (!data.IsEmpty)
                {
                    transaction.Finish(database, decision == Decision.Commit, _server.Name);
                }

                return () => done(true);
            });
        }

        public override void Trace(TransactionId id, TimelineEntry entry) => _world.Transfers.Trace(_server, id, entry);

        public override bool OnEffect(HostedTransactionRole role, TransactionEffect effect) =>
            _world.Transfers.OnEffect(_server, role, effect);

        /// <summary>Executes a command in a database, and later passes its answer on. Some commands wait.</summary>
        private void CallDatabase(HostedTransactionRole role, Func<CheckedTransaction, int, Action> execute)
        {
            var (random, database) = (_world.Random, PairTransfers.DatabaseOf(role.Key.Role.Participant));
            Later(
                random.Between(0, random.Chance(0.2) ? EventLoop.Second : 2 * EventLoop.Millisecond),
                () => After(1, execute(_world.Transfers.Find(role.Key.Id), database)));
        }
    }
}
