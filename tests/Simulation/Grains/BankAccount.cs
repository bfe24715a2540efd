using System.Collections.Immutable;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Simulation.Grains;

/// <summary>A stored state. <paramref name="Applied"/> exists only for the checks.</summary>
internal sealed record AccountState(int ETag, int Balance, string[] Finished, ImmutableHashSet<string> Applied);

/// <summary>A grain: its row in a storage with ETags, and at most one activation on each silo.</summary>
internal sealed class BankAccount(BankSimulation bank, int number)
{
    public const int FirstBalance = 100;

    private readonly AccountActivation?[] _activations = new AccountActivation?[BankSimulation.Silos];

    public ParticipantId Id { get; } = new($"account.{number}");

    /// <summary>Whether it runs at the leader. Otherwise its activation outlives leaderships.</summary>
    public bool IsAtLeader { get; } = bank.Random.Chance(0.5);

    /// <summary>Whether its votes have undo data.</summary>
    public bool HasUndo { get; } = bank.Random.Chance(0.25);

    /// <summary>Whether its votes have the next state. Each of its activations has other code.</summary>
    public bool IsTyped { get => field && !HasUndo; } = bank.Random.Chance(0.6);

    public AccountState Stored { get; set; } = new(0, FirstBalance, [], []);

    /// <summary>The changing transactions whose callers have received Committed.</summary>
    public ImmutableHashSet<string> Committed { get; set; } = [];

    public bool IsLocked => _activations.Any(a => a is { IsGone: false, Holder: not null });

    public AccountActivation? this[int silo] => _activations[silo];

    /// <summary>Returns the activation that a call reaches, which may be a duplicate.</summary>
    public AccountActivation Activate(int leader)
    {
        var silo = bank.IsFaulty(bank.Duplicates) ? bank.Random.Below(BankSimulation.Silos) : IsAtLeader ? leader : 0;
        return _activations[silo] is { IsGone: false } known ? known : _activations[silo] = new(bank, this, silo);
    }
}

/// <summary>Drives the product's <see cref="ParticipantActivation"/> in virtual time.</summary>
internal sealed class AccountActivation : IParticipantState
{
    /// <summary>All code accepts amounts below this one. Their votes lack the state, as in version 0.6.0.</summary>
    private const int SmallAmount = 10;

    private readonly BankSimulation _bank;
    private readonly BankAccount _account;
    private readonly int _silo;
    private readonly ParticipantActivation _core;
    private long _wakesAt = long.MaxValue;

    public AccountActivation(BankSimulation bank, BankAccount account, int silo)
    {
        (_bank, _account, _silo, State, Finished) = (bank, account, silo, account.Stored, [.. account.Stored.Finished]);
        _core = new(account.Id.Name, this, BankSimulation.CallTimeout);
    }

    /// <summary>Whether it has crashed or was deactivated. Its requests may still take effect.</summary>
    public bool IsGone { get; set; }

    public string? Holder => _core.Holder;

    public AccountState State { get; private set; }

    public List<string> Finished { get; private set; }

    private byte[] Encoded => BitConverter.GetBytes(State.Balance);

    public bool MustProveKey => _account.IsTyped && State.ETag == 0;

    public bool IsTyped => _account.IsTyped;

    public bool OrdersVotes => true;

    public Guid CreateClaim() => new(0, 0, 1, BitConverter.GetBytes(_bank.Random.NextBits()));

    public TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations) =>
        BitConverter.ToInt32(operations.Span) switch
        {
            0 => new(TransactionVote.ReadOnly, default, default),
            var amount when State.Balance + amount < 0 => new(TransactionVote.Refusal("too low"), default, default),
            var amount when _account.IsTyped && Math.Abs(amount) >= SmallAmount => new(
                TransactionVote.Yes,
                operations,
                StateChange.Encode(Encoded, BitConverter.GetBytes(State.Balance + amount))),
            _ => new(TransactionVote.Yes, operations, _account.HasUndo ? operations : default),
        };

    public void Step(ActivationInput input)
    {
        if (IsGone)
        {
            return;
        }

        var effects = new List<ActivationEffect>();
        _core.Step(input, _bank.Clock.Now.Monotonic, effects);
        _bank.Trace?.Invoke($"{_account.Id} on {_silo}: {input} => {string.Join(", ", effects)}");
        effects.ForEach(Execute);
        if (effects.Exists(e => e is ActivationEffect.Store { Change: not null }))
        {
            Step(new ActivationInput.Changed());
        }

        if (_core.NextDeadline is var deadline && deadline < _wakesAt)
        {
            _wakesAt = deadline;
            _bank.Loop.At(deadline * EventLoop.Millisecond, () =>
            {
                if (_wakesAt == deadline)
                {
                    _wakesAt = long.MaxValue;
                    Step(new ActivationInput.Tick());
                }
            });
        }
    }

    private void Execute(ActivationEffect effect)
    {
        switch (effect)
        {
            case ActivationEffect.Answer answer:
                ((Action<ActivationEffect.Answer>)answer.Call.Caller)(answer);
                break;
            case ActivationEffect.SendClaim send:
                var leader = _bank.Root.FindLeader();
                _bank.Call<ClaimAnswer>(
                    0,
                    reply => leader.Deliver(() => leader.Roles.Claim(_account.Id, send.Request, long.MaxValue, reply)),
                    answer => Step(new ActivationInput.ClaimAnswered(answer ?? new(ClaimStatus.Unavailable))));
                break;
            case ActivationEffect.Load:
                UseStorage(() => _account.Stored);
                break;
            case ActivationEffect.Store store:
                Store(store.Change, store.Undo);
                break;
            default:
                IsGone = true;
                break;
        }
    }

    private void Store(ActivationInput.Finish? change, ReadOnlyMemory<byte> undo)
    {
        var (isRepeated, isRefused) = (false, false);
        if (change is { Decision: Decision.Commit })
        {
            isRepeated = State.Applied.Contains(change.Id);
            var amount = BitConverter.ToInt32(change.Data.Span);
            var logged = _account.IsTyped ? StateChange.Apply(Encoded, undo.Span) : null;
            var balance = logged is null ? State.Balance + amount : BitConverter.ToInt32(logged);
            isRefused = _account.IsTyped && logged is null && Math.Abs(amount) >= SmallAmount;
            State = State with { Balance = balance, Applied = State.Applied.Add(change.Id) };
        }

        var next = State with { ETag = State.ETag + 1, Finished = [.. Finished] };
        UseStorage(() =>
        {
            if (next.ETag != _account.Stored.ETag + 1)
            {
                return null;
            }

            BankSimulation.Check(!isRepeated, "a transaction is applied once", $"{change?.Id} at {_account.Id}");
            BankSimulation.Check(!isRefused, "a Yes does not depend on later code", $"{change?.Id} at {_account.Id}");
            BankSimulation.Check(next.Balance >= 0, "no balance is negative", $"{_account.Id} has {next.Balance}");
            return _account.Stored = next;
        });
    }

    private void UseStorage(Func<AccountState?> access) => _bank.Call<AccountState>(
        _bank.IsFaulty(0.02) ? -BankSimulation.CallTimeout : 0,
        reply => _bank.After(_bank.Random.Between(0, _bank.StorageLatency), () =>
        {
            var result = _bank.IsFaulty(0.02) ? null : access();
            _bank.After(_bank.Random.Between(0, _bank.StorageLatency), () => reply(result));
        }),
        result =>
        {
            if (result is not null)
            {
                (State, Finished) = (result, [.. result.Finished]);
            }

            Step(new ActivationInput.StorageAnswered(result is null ? "a failure or another ETag" : null));
        });
}
