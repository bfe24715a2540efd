using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Simulation.Grains;

/// <summary>
/// Transfers between account grains: with faults, many at once, one at a time, and after a restore of the logs. The
/// roles of the protocols, the claims and the activations are the product's; logs, calls and storage are models.
/// </summary>
/// <remarks>
/// The total is constant, no balance is negative, no commit is applied twice, and a read shows all earlier commits.
/// Every lock ends, and a transaction without a conflict or fault commits. 3PC meets only crashes of its roles.
/// </remarks>
internal sealed class BankSimulation
{
    public const int Silos = 3;
    public const int CallTimeout = 2_000;

    private const int Rounds = 80;
    private const int BusyCallers = 8;
    private const int MaxSettleSeconds = 240;

    private readonly CommitProtocol _protocol;
    private readonly BankLog[] _logs;
    private readonly List<Transfer> _transfers = [];
    private double _faultRate;
    private bool _hasSettled;

    private BankSimulation(long seed, Action<string>? trace)
    {
        (Random, Clock) = (new SimRandom((ulong)seed), new VirtualClock(Loop));
        Trace = trace is null ? null : line => trace($"{Loop.Now / 1000.0,10:F1} {line}");
        _protocol = (CommitProtocol)(1 + (seed % 3));
        (StorageLatency, Duplicates) = (Random.Pick<int>([1, 5, 40]), Random.Pick<double>([0.02, 0.2, 0.6]));
        Accounts = [.. Enumerable.Range(0, Random.Between(2, 4)).Select(i => new BankAccount(this, i))];
        _logs = [new(this, "root"), new(this, "other"), new(this, null), new(this, null), new(this, null)];
        Array.ForEach(_logs, log => log.Elect());
    }

    public EventLoop Loop { get; } = new();

    public VirtualClock Clock { get; }

    public SimRandom Random { get; }

    public Action<string>? Trace { get; }

    public BankAccount[] Accounts { get; }

    public int StorageLatency { get; }

    /// <summary>The share of calls that reach a random silo.</summary>
    public double Duplicates { get; }

    /// <summary>The log tree of the accounts.</summary>
    public BankLog Root => _logs[0];

    /// <summary>Runs a seed, and throws if a property is violated.</summary>
    public static void Run(long seed, Action<string>? trace)
    {
        var bank = new BankSimulation(seed, trace);
        var copy = bank.RunWithFaults();
        bank.RunBusy();
        bank.RunWithoutFaults(FinishedTransactions.Recent + 8);
        bank.Restore(copy);
        bank.RunWithoutFaults(3);
    }

    public static void Check(bool holds, string property, string detail)
    {
        if (!holds)
        {
            throw new PropertyViolatedException(property, detail);
        }
    }

    public bool IsFaulty(double probability) => Random.Chance(probability * _faultRate);

    /// <summary>Chooses a fault that 3PC does not tolerate.</summary>
    public bool IsUntimely(double probability) => _protocol != CommitProtocol.ThreePhase && IsFaulty(probability);

    public void After(int milliseconds, Action action) => Loop.After(milliseconds * EventLoop.Millisecond, action);

    /// <summary>Makes a call whose request and reply may be late or lost. After a timeout the result is null.</summary>
    public void Call<T>(int extraTime, Action<Action<T?>> handle, Action<T?> done)
        where T : class
    {
        var answers = 0;
        After(CallTimeout + extraTime, () => Answer(null));
        Carry(IsFaulty(0.04), () => handle(result => Carry(IsFaulty(0.04), () => Answer(result))));

        void Answer(T? result)
        {
            if (++answers == 1)
            {
                done(result);
            }
        }
    }

    public void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) => Carry(IsUntimely(0.02), () =>
    {
        var log = delivery.FindTree(static _ => "root") is { } tree ? _logs[tree == "root" ? 0 : 1]
            : delivery.FindSite(descriptor) is { } site ? _logs[1 + site]
            : null;
        var leader = log?.FindLeader();
        leader?.Deliver(() => leader.Roles.Receive(delivery));
        if (IsUntimely(0.05))
        {
            After(Random.Below(300), () => Send(delivery, descriptor));
        }
    });

    public void OnLeadershipEnded(BankLog log, int silo)
    {
        foreach (var account in Accounts.Where(a => a.IsAtLeader && log == Root))
        {
            account[silo]?.Step(new ActivationInput.End("the leadership has ended"));
        }

        Array.ForEach(_logs, other => other.Leader.Roles.OnLeaderAvailable(static (_, _) => true));
    }

    public void Reactivate(BankAccount account)
    {
        account.Activate(Root.Leader.Silo).IsGone = true;
        Read(account);
    }

    private void Carry(bool isDisturbed, Action arrive)
    {
        if (!isDisturbed || Random.Chance(0.95))
        {
            var longest = isDisturbed ? Random.Pick<long>([30_000, 300_000, 3_000_000]) : 999;
            Loop.After(Random.Between(50, longest), arrive);
        }
    }

    private TransactionRecordTable[] RunWithFaults()
    {
        _faultRate = Random.Pick<double>([0.1, 0.4, 1]);
        var (pause, copyAt) = (Random.Pick<int>([20, 150, 600]), Random.Below(Rounds));
        var burst = Random.Pick<double>([0.2, 0.2, 0.7]);
        TransactionRecordTable[] copy = [];
        for (var round = 0; round < Rounds; round++)
        {
            do
            {
                var transfer = Begin(_ => Random.Between(0, 110));
                After(Random.Chance(0.15) ? Random.Below(pause * Rounds / 2) : 0, () => Submit(transfer));
            }
            while (Random.Chance(burst));
            After(Random.Below(pause), () => Read(Random.Pick(Accounts)));
            Pass(Random.Below(10 + StorageLatency));
            copy = round == copyAt ? [_logs[0].Records.Copy(), _logs[1].Records.Copy()] : copy;
            if (IsFaulty(0.6))
            {
                InjectFault();
            }

            Pass(Random.Below(pause));
        }

        Pass(pause * Rounds / 2);
        _faultRate = 0;
        Pass(15_000);
        Settle();
        _hasSettled = true;
        return copy;
    }

    private void InjectFault()
    {
        switch (Random.Below(8))
        {
            case 0 or 1:
                Root.Elect(IsUntimely(2) ? Random.Below(3_000) : 0);
                break;
            case 2:
                Random.Pick(_logs).Elect();
                break;
            case 3:
                Root.Leader.Roles.RemoveIdleClaims();
                break;
            default:
                Deactivate();
                break;
        }
    }

    private void Deactivate() => Random.Pick(Accounts)[Random.Below(Silos)]?.IsGone = true;

    /// <summary>Callers of both coordinators use the same accounts without a pause, with the default limits.</summary>
    private void RunBusy()
    {
        Root.Elect();
        Pass(100);
        Settle();
        var (running, left) = (new List<Transfer>(), 5 * BusyCallers);
        for (var until = Loop.Now + (MaxSettleSeconds * EventLoop.Second); left > 0 || running.Count > 0; Pass(2))
        {
            Check(Loop.Now < until, "every transaction ends", $"{running.Count} are running");
            for (; left > 0 && running.Count < BusyCallers; left--)
            {
                running.Add(Begin(_ => Random.Between(0, 20)));
                Submit(running[^1], lockWait: 0);
            }

            foreach (var ended in running.FindAll(t => t.Outcome is not null))
            {
                running.Remove(ended);
                Check(
                    ended.Outcome is SubmissionOutcome.Committed
                        or SubmissionOutcome.Aborted { Votes: [{ Cause: NoCause.Refusal }] },
                    "no transaction aborts for a deadlock, or starves",
                    $"{ended.Id}: {ended.Outcome}");
            }
        }

        Pass(ParticipantActivation.ReadTimeout);
        Settle();
    }

    /// <summary>Runs one transfer at a time. The first id is used last, so that it is below the watermarks.</summary>
    private void RunWithoutFaults(int count)
    {
        Root.Elect();
        Pass(100);
        Settle();
        var (first, home) = (Root.Leader.Roles.Admission!.AllocateId()!.Value, Root);
        for (var i = 0; i <= count; i++)
        {
            Deactivate();
            var transfer = Begin(from => Random.Between(0, from.Stored.Balance), home, i == count ? first : null);
            Submit(transfer);
            Pass(900);
            Check(
                transfer.Outcome is SubmissionOutcome.Committed,
                "a transaction without a conflict or fault commits",
                $"{transfer.Id}: {transfer.Outcome}");
        }

        Pass(ParticipantActivation.ReadTimeout);
        Settle();
        foreach (var account in Accounts.Where(a => _transfers.TakeLast(count).Any(t => t.Changes(a))))
        {
            var entries = account.Stored.Finished.Length;
            Check(entries <= FinishedTransactions.Recent + 3, "the stored list is short", $"{entries} entries");
        }
    }

    /// <summary>The grains' storage keeps its later state. The administrator repeats the lost decisions.</summary>
    private void Restore(TransactionRecordTable[] copy)
    {
        _logs[0].Restore(copy[0]);
        _logs[1].Restore(copy[1]);
        foreach (var role in Root.Leader.Roles.Roles.ToArray())
        {
            if (role.Machine is ParticipantStateMachine { IsInDoubt: true })
            {
                var isCommitted = Accounts.Any(a => a.Stored.Applied.Contains(role.Key.Id.ToString()));
                role.Step(new TransactionInput.Resolve(isCommitted ? Decision.Commit : Decision.Abort));
            }
        }

        Settle();
    }

    private Transfer Begin(Func<BankAccount, int> amount, BankLog? home = null, TransactionId? id = null)
    {
        var order = Random.Permutation(Accounts.Length);
        home ??= _logs[Random.Below(2)];
        id ??= home.Leader.Roles.Admission!.AllocateId();
        BankAccount[] accounts = [.. order.Take(Random.Chance(0.3) ? 3 : 2).Select(i => Accounts[i])];
        _transfers.Add(new(this, home, id!.Value, accounts, amount(accounts[0]) / (accounts.Length - 1)));
        return _transfers[^1];
    }

    private void Submit(Transfer transfer, int? lockWait = null)
    {
        var operations = transfer.Accounts.ToDictionary(
            a => a.Id, _ => (ReadOnlyMemory<byte>)BitConverter.GetBytes(transfer.Amount));
        operations[transfer.Accounts[0].Id] = BitConverter.GetBytes(transfer.Amount * (1 - operations.Count));
        int[] sites = _protocol == CommitProtocol.PaxosCommit ? [1, 2, 3] : [];
        var request = new TransactionRequest(_protocol, operations, sites.Length, sites)
        {
            LockWait = lockWait ?? Random.Pick<int>([20, 200, 1_000]),
        };
        transfer.Home.Leader.Roles.Admission!.Submit(transfer.Id, request, long.MaxValue, isPaired: false, transfer);
    }

    private void Read(BankAccount account)
    {
        var activation = account.Activate(Root.FindLeader().Silo);
        var (committed, mayFail, isAnswered) = (account.Committed, !_hasSettled, false);
        After(ParticipantActivation.ReadTimeout + 1, () =>
            Check(isAnswered || activation.IsGone, "a read ends in time", account.Id.Name));
        activation.Step(new ActivationInput.Read((Action<ActivationEffect.Answer>)(answer =>
        {
            isAnswered = true;
            Check(
                answer.Problem is null ? committed.IsSubsetOf(activation.State.Applied) : mayFail,
                "a read shows every committed transaction",
                $"{account.Id} {answer.Problem}");
        })));
    }

    private void Pass(int milliseconds)
    {
        var until = Loop.Now + (milliseconds * EventLoop.Millisecond);
        Loop.At(until, static () => { });
        while (Loop.RunNext(until))
        {
        }
    }

    private void Settle()
    {
        for (var seconds = 0; FindUnfinished() is { } unfinished; seconds++)
        {
            Check(seconds < MaxSettleSeconds, "every transaction ends and releases its locks", unfinished);
            Pass(1_000);
        }

        var total = Accounts.Sum(a => a.Stored.Balance);
        Check(total == Accounts.Length * BankAccount.FirstBalance, "the total is constant", $"it is {total}");
        foreach (var transfer in _transfers.Where(t => t.Amount > 0))
        {
            var applied = Accounts.Count(a => a.Stored.Applied.Contains(transfer.Id.ToString()));
            Check(
                applied == 0
                    ? transfer.Outcome is not SubmissionOutcome.Committed
                    : applied == transfer.Accounts.Length && transfer.Outcome is not SubmissionOutcome.Aborted,
                "the outcome is true",
                $"{transfer.Id} has changed {applied} accounts");
        }
    }

    private string? FindUnfinished() => Accounts.FirstOrDefault(a => a.IsLocked)?.Id.Name
        ?? Root.Leader.Roles.Roles
            .FirstOrDefault(r => r is { Finished: false, Key.Role.Kind: TransactionRoleKind.Participant })
            ?.Key.ToString();

    /// <summary>The first account pays the amount to each of the others.</summary>
    private sealed record Transfer(
        BankSimulation Bank, BankLog Home, TransactionId Id, BankAccount[] Accounts, int Amount)
        : ITransactionCaller
    {
        public SubmissionOutcome? Outcome { get; private set; }

        public Action<Decision>? OnDecided => null;

        public bool Changes(BankAccount account) => Amount > 0 && Accounts.Contains(account);

        public ICoordinatorSpan? StartSpan(TransactionId id, TransactionDescriptor descriptor) => null;

        public void Complete(SubmissionOutcome? outcome)
        {
            Outcome = outcome;
            foreach (var account in Bank.Accounts.Where(a => Changes(a) && outcome is SubmissionOutcome.Committed))
            {
                account.Committed = account.Committed.Add(Id.ToString());
                if (Bank.Random.Chance(0.5))
                {
                    Bank.After(0, () => Bank.Read(account));
                }
            }
        }
    }
}
