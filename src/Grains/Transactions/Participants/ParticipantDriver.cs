using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Grains.Placement;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans.Core;
using Orleans.Serialization;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>Does the I/O of a <see cref="ParticipantActivation"/>. Used only on the activation's scheduler.</summary>
/// <typeparam name="TState">The user's state.</typeparam>
internal sealed class ParticipantDriver<TState> : IParticipantState
    where TState : class, new()
{
    private const int MaxLockWait = 3_600_000;
    private const ConfigureAwaitOptions AfterStep = ConfigureAwaitOptions.ForceYielding
        | ConfigureAwaitOptions.ContinueOnCapturedContext | ConfigureAwaitOptions.SuppressThrowing;

    private readonly IGrainContext _context;
    private readonly ParticipantId _participant;
    private readonly IStorage<ParticipantRecord<TState>> _storage;
    private readonly IParticipantCode _code;
    private readonly TransactionHosts _servers;
    private readonly ParticipantCallSigner _signer;
    private readonly DeepCopier _copier;
    private readonly ILogger _logger;
    private readonly ParticipantActivation _core;
    private readonly ParticipantStorageCheck<ParticipantRecord<TState>> _check = new();
    private readonly List<ActivationEffect> _effects = [];
    private long _wakesAt = long.MaxValue;
    private bool _isStored;
    private bool _isChanged;

    /// <summary>Creates the driver during the activation of a grain.</summary>
    public ParticipantDriver(
        IGrainContext context,
        ParticipantId participant,
        IStorage<ParticipantRecord<TState>> storage,
        IParticipantCode code)
    {
        (_context, _participant, _storage, _code) = (context, participant, storage, code);
        var services = context.ActivationServices;
        _servers = services.GetRequiredService<TransactionHosts>();
        _signer = services.GetRequiredService<ParticipantCallSigner>();
        _copier = services.GetRequiredService<DeepCopier>();
        _logger = services.GetRequiredService<ILogger<TransactionHosts>>();
        _core = new ParticipantActivation(participant.Name, this, (int)_servers.CallTimeout.TotalMilliseconds);
        context.SetComponent(_check);
        context.SetComponent(new DeactivationNotice(OnDeactivating));
        EndWithLeadershipAsync(services.GetRequiredService<LeaderLocator>().TreeOf(context.GrainId.Type)).Ignore();
    }

    /// <summary>The transaction that has locked the grain, or null.</summary>
    public string? Holder => _core.Holder;

    /// <inheritdoc/>
    public List<string> Finished => _storage.State.Finished;

    /// <inheritdoc/>
    public bool MustProveKey => _code.IsTyped && !_isStored;

    /// <inheritdoc/>
    public bool IsTyped => _code.IsTyped;

    /// <inheritdoc/>
    public bool OrdersVotes => _servers.OrdersVotes;

    /// <inheritdoc/>
    public Guid CreateClaim() => Guid.NewGuid();

    /// <inheritdoc/>
    public TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations)
    {
        try
        {
            if (!_storage.RecordExists)
            {
                // Finds a type that the storage cannot serialize.
                _check.Verify?.Invoke(_storage.State);
            }

            var vote = _code.Vote(id, operations);
            var converted = GrainResource.VoteOf(vote.Kind, vote.Reason, NoCause.Refusal);
            return new(converted, vote.Redo.ToArray(), vote.Undo.ToArray());
        }
        catch (Exception e)
        {
            _logger.LogWarning(e, "Transaction {Id}: {Participant} votes No because of an exception", id, _participant);
            return new(TransactionVote.No(IncarnationEnvironment.Describe(e)), default, default);
        }
    }

    /// <summary>Returns a deep copy of the state.</summary>
    public TState CopyState() =>
        _copier.Copy(_storage.State.State) is { } copy && !ReferenceEquals(copy, _storage.State.State)
            ? copy
            : throw new InvalidOperationException($"Orleans does not copy {typeof(TState)}: remove [Immutable]");

    /// <summary>Throws if the storage is known to reject the state that a transaction would leave.</summary>
    public void VerifyStorable(string id, TState state)
    {
        if (_check.Verify is { } verify)
        {
            // The second entry reserves the space of a new watermark.
            verify(new ParticipantRecord<TState> { State = state, Finished = [.. Finished, id, id + id] });
        }
    }

    /// <summary>See <see cref="ITransactionParticipant.PrepareTransaction"/>.</summary>
    public Task<ParticipantAnswer> PrepareAsync(ParticipantCall call, byte[] operations, int lockWait)
    {
        var id = Check(call);
        if (operations is null || operations.Length > TransactionRequest.MaxPayload)
        {
            return Task.FromResult(
                new ParticipantAnswer((int)VoteKind.No, "the operations are missing or too long", [], [], Guid.Empty));
        }

        var caller = new TaskCompletionSource<ParticipantAnswer>(TaskCreationOptions.RunContinuationsAsynchronously);
        lockWait = Math.Clamp(lockWait, 0, MaxLockWait);
        Step(new ActivationInput.Prepare(caller, id, call.Life, call.Claimed, operations, lockWait));
        return caller.Task;
    }

    /// <summary>Carries out a decision.</summary>
    public Task FinishAsync(ParticipantCall call, Decision decision, byte[] data)
    {
        var caller = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Step(new ActivationInput.Finish(caller, Check(call), call.Life, decision, data)
        {
            IsWithdrawal = call.IsWithdrawal,
            Claim = call.Claimed,
        });
        return caller.Task;
    }

    /// <summary>See <see cref="IParticipantGrain{TState}.ReadAsync"/>.</summary>
    public Task<TState> ReadAsync()
    {
        var caller = new TaskCompletionSource<TState>(TaskCreationOptions.RunContinuationsAsynchronously);
        Step(new ActivationInput.Read(caller));
        return caller.Task;
    }

    /// <inheritdoc cref="ActivationInput.Deactivating"/>
    public void OnDeactivating() => Step(new ActivationInput.Deactivating());

    private string Check(ParticipantCall call) =>
        _signer.IsProven(call) && call.Participant == _participant.Name && call.Transaction.Length > 0
            ? call.Transaction
            : throw new UnauthorizedAccessException(
                $"the call has no proof that a server of this ensemble sent it to {_participant}: clients submit "
                + "transactions instead");

    private void Step(ActivationInput input)
    {
        _core.Step(input, Environment.TickCount64, _effects);
        foreach (var effect in _effects)
        {
            switch (effect)
            {
                case ActivationEffect.Answer answer:
                    Answer(answer);
                    break;
                case ActivationEffect.SendClaim send:
                    ContinueAsync(ClaimAsync(send.Request)).Ignore();
                    break;
                case ActivationEffect.Deactivate:
                    Deactivate();
                    break;
                default:
                    ContinueAsync(UseStorageAsync(effect as ActivationEffect.Store)).Ignore();
                    break;
            }
        }

        _effects.Clear();
        if (_isChanged)
        {
            _isChanged = false;
            Step(new ActivationInput.Changed());
        }
        else if (_core.NextDeadline < _wakesAt)
        {
            TickAsync(_wakesAt = _core.NextDeadline).Ignore();
        }
    }

    private void Answer(ActivationEffect.Answer answer)
    {
        var error = answer.Problem is { } problem ? new ServerUnavailableException(problem) : null;
        switch (answer.Call.Caller)
        {
            case TaskCompletionSource<ParticipantAnswer> caller:
                var (vote, redo, undo) = answer.Vote!;
                var claim = answer.Vote.Claim.GetValueOrDefault();
                caller.SetResult(new((int)vote.Kind, vote.Reason, redo.ToArray(), undo.ToArray(), claim)
                {
                    Cause = (int)vote.Cause,
                });
                break;
            case TaskCompletionSource caller:
                caller.SetFromTask(error is null ? Task.CompletedTask : Task.FromException(error));
                break;
            case TaskCompletionSource<TState> caller:
                try
                {
                    caller.SetResult(error is null ? CopyState() : throw error);
                }
                catch (Exception e)
                {
                    caller.SetException(e);
                }

                break;
        }
    }

    private void Deactivate() =>
        _context.Deactivate(new(DeactivationReasonCode.ApplicationRequested, "The participant's claim has ended."));

    /// <summary>Runs an action once the activation is complete. Orleans counts that as a use of the grain.</summary>
    private void RunAsTimer(Action action)
    {
        IGrainTimer? timer = null;
        timer = ((IGrainBase)_context.GrainInstance!).RegisterGrainTimer(
            () =>
            {
                action();
                timer!.Dispose();
                return Task.CompletedTask;
            },
            new(TimeSpan.Zero, Timeout.InfiniteTimeSpan) { KeepAlive = true, Interleave = true });
    }

    private async Task ContinueAsync(Task<ActivationInput> operation)
    {
        await ((Task)operation).ConfigureAwait(AfterStep);
        Step(await operation);
    }

    // A grain timer would stop when a deactivation begins, which then waits for the calls that this must end.
    private async Task TickAsync(long deadline)
    {
        await Task.Delay((int)Math.Max(1, deadline - Environment.TickCount64)).ConfigureAwait(AfterStep);
        if (_wakesAt == deadline)
        {
            _wakesAt = long.MaxValue;
            Step(new ActivationInput.Tick());
        }
    }

    /// <param name="tree">The tree at whose leader the grain is placed, or null.</param>
    private async Task EndWithLeadershipAsync(string? tree)
    {
        var ended = _context.Deactivated;
        if (tree is not null)
        {
            // A server knows that it is elected before its leadership starts.
            while (_servers.HostOf(tree)?.Leadership is null)
            {
                await Task.Delay(LeaderLocator.PollInterval);
                if (ended.IsCompleted || !_servers.Leads(tree))
                {
                    break;
                }
            }

            if (_servers.HostOf(tree)?.Leadership is { } leadership)
            {
                ended = ended.WaitAsync(leadership);
            }
            else if (!ended.IsCompleted)
            {
                // The caller had an old address. Its call still runs, on a state that was just read.
                RunAsTimer(Deactivate);
            }
        }

        await ended.ConfigureAwait(AfterStep);
        Step(new ActivationInput.End($"{_participant} moves to the next leader: try again"));
    }

    private async Task<ActivationInput> UseStorageAsync(ActivationEffect.Store? store)
    {
        try
        {
            if (store?.Change is { } change)
            {
                _code.CarryOut(change.Id, change.Decision, change.Data, store.Undo);
                _isChanged = IsTyped;
            }

            await (store is null ? _storage.ReadStateAsync() : _storage.WriteStateAsync());
            _isStored = store is not null || Finished.Count > 0;
            return new ActivationInput.StorageAnswered(null);
        }
        catch (Exception e)
        {
            _logger.LogWarning(e, "{Participant} could not read or change its state, and is deactivated", _participant);
            return new ActivationInput.StorageAnswered(IncarnationEnvironment.Describe(e));
        }
    }

    private async Task<ActivationInput> ClaimAsync(ClaimRequest request)
    {
        try
        {
            if (request is { Held.Count: > 0, NeedsBarrier: false })
            {
                // A locked grain must not be collected, because its own methods may rely on the holder.
                RunAsTimer(static () => { });
            }

            if (_servers.ParticipantRegistry.LogTreeOf(_participant) is not { } tree
                || _servers.LeaderOf(tree) is not { } leader)
            {
                return Unavailable("its kind is not registered on this server, or its log tree has no leader");
            }

            var answer = _context.ActivationServices.GetRequiredService<IGrainFactory>()
                .GetGrain<ITransactionGrain>(ServerGrainKey.Format(tree, leader))
                .HoldTransactions(request.ToMessage(_signer.Call(_participant.Name, string.Empty)));
            answer.Ignore();
            return new ActivationInput.ClaimAnswered((await answer.WaitAsync(_servers.CallTimeout)).ToAnswer());
        }
        catch (Exception e)
        {
            return Unavailable(e.Message);
        }

        static ActivationInput.ClaimAnswered Unavailable(string reason) => new(new(ClaimStatus.Unavailable, reason));
    }
}

/// <summary>The user's code in a participant's grain. It may throw.</summary>
internal interface IParticipantCode
{
    /// <summary>Whether it logs its next state, and its key can be any string, which a storage may reject.</summary>
    bool IsTyped => false;

    /// <summary>Votes on the present state.</summary>
    ParticipantVote Vote(string transaction, ReadOnlyMemory<byte> operations);

    /// <summary>Changes the state in memory, with the redo or undo data of the vote.</summary>
    void CarryOut(string transaction, Decision decision, ReadOnlyMemory<byte> data, ReadOnlyMemory<byte> undo);
}

/// <summary>Converts claims between the core's records and those of grain calls.</summary>
internal static class ClaimMessages
{
    public static ParticipantClaim ToMessage(this ClaimRequest request, ParticipantCall call) =>
        new(call, request.Claim, request.Kind == ClaimKind.New, [.. request.Held])
        {
            IsRenewal = request.Kind == ClaimKind.Renewal,
            NeedsBarrier = request.NeedsBarrier,
        };

    public static ClaimRequest ToRequest(this ParticipantClaim claim) => new(
        claim.Activation,
        claim.IsNewActivation ? ClaimKind.New : ClaimKind.Renewal,
        claim.HeldTransactions,
        claim.NeedsBarrier);

    public static ParticipantClaimResult ToMessage(this ClaimAnswer answer)
    {
        var status = answer.Status switch
        {
            ClaimStatus.Granted => TransactionStatus.Done,
            ClaimStatus.Replaced => TransactionStatus.Refused,
            ClaimStatus.Overloaded => TransactionStatus.Overloaded,
            _ => TransactionStatus.NotLeader,
        };
        var prepared = answer.Prepared.Select(p => new PreparedTransaction(p.Id, p.Redo.ToArray(), p.Undo.ToArray()));
        return new(status, answer.Reason, [.. answer.Finished], [.. prepared]) { LeaderEpoch = answer.Epoch };
    }

    public static ClaimAnswer ToAnswer(this ParticipantClaimResult result)
    {
        var status = result.Status switch
        {
            TransactionStatus.Done => ClaimStatus.Granted,
            TransactionStatus.Refused => ClaimStatus.Replaced,
            TransactionStatus.Overloaded => ClaimStatus.Overloaded,
            _ => ClaimStatus.Unavailable,
        };
        return new(status, result.Reason, result.LeaderEpoch)
        {
            Prepared = Array.ConvertAll(result.PreparedTransactions, p => new HeldVote(p.Transaction, p.Redo, p.Undo)),
            Finished = result.FinishedTransactions,
        };
    }
}
