using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Grains;

/// <summary>A model of a tree or an acceptor: an ordered log that only its last leader can use.</summary>
/// <param name="bank">The simulation.</param>
/// <param name="tree">The tree; null for an acceptor.</param>
internal sealed class BankLog(BankSimulation bank, string? tree)
{
    private BankLeader? _former;

    public TransactionRecordTable Records { get; private set; } = new();

    public Lineage Lineage { get; private set; }

    public int Epoch { get; private set; }

    public BankLeader Leader { get; private set; } = null!;

    /// <summary>Returns the leader that some server knows, which may have been replaced.</summary>
    public BankLeader FindLeader() =>
        _former is { Roles.HasEnded: false } && bank.Random.Chance(0.4) ? _former : Leader;

    /// <summary>Starts a leadership. The last leader notices that after a delay in milliseconds.</summary>
    public void Elect(int delay = 0)
    {
        var former = _former = Leader;
        bank.Trace?.Invoke($"{tree ?? "an acceptor"} starts epoch {Epoch + 1}");
        Leader = new BankLeader(bank, this, ++Epoch, tree);
        bank.After(delay, () => former?.End());
    }

    /// <summary>Continues from an earlier copy of the records.</summary>
    public void Restore(TransactionRecordTable copy)
    {
        (Records, Epoch) = (copy, 100_000);
        Lineage = Lineage.WithLossBefore(new(Epoch));
        Elect();
    }
}

/// <summary>Runs the product's transaction roles for one leadership, with accounts as their resources.</summary>
internal sealed class BankLeader : VirtualRoleEnvironment
{
    private readonly BankSimulation _bank;
    private readonly BankLog _log;
    private readonly int _epoch;
    private long _busyUntil;

    public BankLeader(BankSimulation bank, BankLog log, int epoch, string? tree)
        : base(bank.Loop, static action => action(), bank.Clock)
    {
        (_bank, _log, _epoch, Silo) = (bank, log, epoch, bank.Random.Below(BankSimulation.Silos));
        var ids = tree is null ? null : new TransactionIdSequence(tree, epoch);
        var options = new HostOptions(new CommitOptions { Retention = 600_000 }, 10_000_000, 10_000);
        Start(log.Records.Copy(), settled => new(this, options, epoch, settled, ids) { Lineage = log.Lineage });
    }

    public int Silo { get; }

    public override bool ChecksEarlyVotes => true;

    public void End()
    {
        Roles.End();
        _bank.OnLeadershipEnded(_log, Silo);
    }

    public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
        _bank.Send(delivery, descriptor);

    public override void Trace(TransactionId id, TimelineEntry entry) =>
        _bank.Trace?.Invoke($"epoch {_epoch}: {id} {entry.Role} {entry.What}");

    public override void Prepare(
        HostedTransactionRole role,
        TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done)
    {
        var claim = Roles.Claims.GetValueOrDefault(role.Key.Role.Participant);
        Call(
            role,
            prepare.LockWait,
            caller => new ActivationInput.Prepare(
                caller, role.Key.Id.ToString(), _epoch, claim, prepare.Payload, prepare.LockWait),
            answer => done(answer?.Vote ?? new(TransactionVote.No("timeout"), default, default), answer is null));
    }

    public override void Finish(
        HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done)
    {
        var isIgnored = decision == Decision.Abort && AccountOf(role).IsTyped;
        var call = new ActivationInput.Finish(this, $"{role.Key.Id}", _epoch, decision, isIgnored ? default : data)
        {
            IsWithdrawal = role.IsWithdrawing,
            Claim = Roles.Claims.GetValueOrDefault(role.Key.Role.Participant),
        };
        Call(role, 0, caller => call with { Caller = caller }, answer =>
        {
            // Others vote, and the grain claims again, while the log still has a withdrawn vote.
            if (call.IsWithdrawal && _bank.IsUntimely(1))
            {
                _bank.After(_bank.Random.Below(20), () => _bank.Reactivate(AccountOf(role)));
                After(_bank.Random.Below(100), () => done(answer is { Problem: null }));
                return;
            }

            done(answer is { Problem: null });
        });
    }

    protected override void Write(KeyedTransactionRecord entry, Action<bool> done) => UseLog(done, () =>
    {
        if ((entry.Record is TransactionRecord.Prepared && _bank.IsUntimely(0.05))
            || entry.EarlyVoters?.Any(v => _log.Records.Find(v)?.Records() is not [TransactionRecord.Prepared, ..])
                == true)
        {
            return false;
        }

        var bytes = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(bytes, entry);
        _log.Records.Append(new(entry.Id, entry.Role), bytes.WrittenMemory);
        return !_bank.IsUntimely(0.01);
    });

    protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) =>
        UseLog(done, () => _log.Records.Find(key)?.Records() ?? []);

    protected override void Forget(TransactionRoleKey key, Action<bool> done) => UseLog(done, () =>
    {
        _log.Records.Remove(key);
        return true;
    });

    private BankAccount AccountOf(HostedTransactionRole role) =>
        _bank.Accounts.First(a => a.Id == role.Key.Role.Participant);

    private void UseLog<T>(Action<T?> done, Func<T> operation)
    {
        var duration = _bank.Random.Between(100L, _bank.IsUntimely(0.01) ? 300_000 : 3_000);
        _busyUntil = Math.Max(_busyUntil, _bank.Loop.Now + duration);
        Later(_busyUntil - _bank.Loop.Now, () =>
        {
            if (_log.Epoch == _epoch)
            {
                done(operation());
            }
        });
    }

    private void Call(
        HostedTransactionRole role,
        int lockWait,
        Func<object, ActivationInput.Call> create,
        Action<ActivationEffect.Answer?> done) => _bank.Call<ActivationEffect.Answer>(
        lockWait,
        reply => AccountOf(role).Activate(Silo).Step(create(reply)),
        answer => Deliver(() => done(answer)));
}
