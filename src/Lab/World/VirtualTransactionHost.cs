using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Lab.World;

/// <summary>
/// A process in virtual time that hosts parties of transactions and their log. It hosts a coordinator, a participant with its resource, or an acceptor
/// together with a leader of Paxos Commit. It contains no protocol logic, and only dispatches the effects of the state machines. The simulator adds faults
/// and checks; the laboratory adds a trace.
/// </summary>
/// <param name="name">Its name, which is also the coordinator tree of the transactions that it starts.</param>
/// <param name="loop">Virtual time.</param>
/// <param name="random">Determines how long a party is unavailable after its log did not answer.</param>
/// <param name="resource">The resource of a participant on this host.</param>
/// <param name="options">The parties' options.</param>
internal abstract class VirtualTransactionHost(string name, EventLoop loop, SimRandom random, VirtualResource resource, CommitOptions options) : INetworkEndpoint
{
    private readonly VirtualClock _clock = new(loop);
    private readonly Dictionary<TransactionRoleKey, TransactionStateMachine> _machines = [];
    private readonly HashSet<TransactionId> _begun = [];
    private TransactionIdSequence? _ids;
    private long _leaders;

    /// <summary>Its name.</summary>
    public string Name => name;

    /// <summary>Whether it is running.</summary>
    public bool Running { get; private set; }

    /// <summary>The number of its starts.</summary>
    public int Incarnation { get; private set; }

    /// <summary>The state machines of its parties.</summary>
    public IEnumerable<TransactionStateMachine> Machines => _machines.Values;

    /// <summary>The records that a start would find in the log.</summary>
    protected abstract IReadOnlyList<KeyedTransactionRecord> Log { get; }

    /// <summary>The mark that participants write to the log for resources that store prepared transactions themselves.</summary>
    protected virtual ReadOnlyMemory<byte> Mark => default;

    /// <summary>Allocates an id for a caller; null while the process is down.</summary>
    public TransactionId? AllocateId() => Running ? _ids!.Next() : null;

    /// <summary>Submits a transaction, possibly again.</summary>
    public void Submit(TransactionId id, TransactionRequest request)
    {
        if (Running)
        {
            var mayBegin = _ids!.MayBegin(id) && _begun.Add(id);
            var submit = new TransactionInput.Submit(request) { Plan = LockPlan.Optimistic };
            Step(Machine(new TransactionRoleKey(id, TransactionRole.Coordinator), mayBegin), submit);
        }
    }

    /// <summary>Delivers a message.</summary>
    public void Receive(TransactionEnvelope envelope)
    {
        if (Running)
        {
            Step(Machine(new TransactionRoleKey(envelope.Id, envelope.To), mayBegin: false), new TransactionInput.MessageReceived(envelope.From, envelope.Message));
        }
    }

    /// <summary>Starts the process, from its log.</summary>
    protected void Begin()
    {
        Running = true;
        Incarnation++;
        _ids = new TransactionIdSequence("home", Incarnation);
        Starting();
        foreach (var key in Log.Select(e => new TransactionRoleKey(e.Id, e.Role)).Distinct().ToList())
        {
            if (Running)
            {
                Machine(key, mayBegin: false);
            }
        }
    }

    /// <summary>Ends the process as a power failure does.</summary>
    protected void End()
    {
        Running = false;
        _machines.Clear();
        _begun.Clear();
    }

    /// <summary>Returns the protocol of a transaction.</summary>
    protected abstract CommitProtocol ProtocolOf(TransactionId id);

    /// <summary>Returns the vote of the resource.</summary>
    protected abstract TransactionVote GetPlannedVote(TransactionStateMachine participant);

    /// <summary>Sends a message to another party.</summary>
    protected abstract void Send(TransactionEnvelope envelope);

    /// <summary>Writes to the log.</summary>
    /// <param name="entry">The record.</param>
    /// <param name="done">Receives whether the record is known to be durable; null if no party waits for it.</param>
    protected abstract void Write(KeyedTransactionRecord entry, Action<bool>? done);

    /// <summary>Removes a party's records from the log.</summary>
    protected abstract void Forget(TransactionRoleKey key);

    /// <summary>Called when a caller receives the outcome.</summary>
    protected abstract void Complete(TransactionId id, SubmissionOutcome outcome);

    /// <summary>Called when the process starts, before it hosts a party.</summary>
    protected virtual void Starting()
    {
    }

    /// <summary>Called before an effect is executed. The process may end here.</summary>
    protected virtual void Before(TransactionStateMachine machine, TransactionEffect effect)
    {
    }

    /// <summary>Called after an effect was executed. The process may end here.</summary>
    protected virtual void After(TransactionStateMachine machine, TransactionEffect effect)
    {
    }

    /// <summary>Called after a step of a party, when its effects were executed.</summary>
    protected virtual void Stepped(TransactionStateMachine machine)
    {
    }

    /// <summary>
    /// Recreates a party's state machine from the log. This is necessary when the state machine does not know whether one of its writes is durable.
    /// </summary>
    protected virtual void Restart(TransactionStateMachine machine)
    {
        var key = new TransactionRoleKey(machine.Id, machine.Self);
        _machines.Remove(key);
        loop.After(random.Between(0, 5 * EventLoop.Millisecond), () =>
        {
            if (Running)
            {
                Machine(key, mayBegin: false);
            }
        });
    }

    private TransactionStateMachine Machine(TransactionRoleKey key, bool mayBegin)
    {
        if (_machines.TryGetValue(key, out var known))
        {
            return known;
        }

        TransactionRecord[] records = [.. Log.Where(e => e.Id == key.Id && e.Role == key.Role).Select(e => e.Record)];
        var machine = TransactionStateMachineFactory.Create(key, ProtocolOf(key.Id), options, records, mayBegin, () => ((long)Incarnation << 20) + ++_leaders, Mark);
        _machines[key] = machine;
        Step(machine, new TransactionInput.Start());
        return machine;
    }

    private void Step(TransactionStateMachine machine, TransactionInput input)
    {
        if (!Running || _machines.GetValueOrDefault(new TransactionRoleKey(machine.Id, machine.Self)) != machine)
        {
            return;
        }

        var effects = new List<Effect>();
        var incarnation = Incarnation;
        machine.Step(input, _clock.Now, effects);
        foreach (TransactionEffect effect in effects)
        {
            Before(machine, effect);
            if (!Running || incarnation != Incarnation)
            {
                return;
            }

            CarryOut(machine, effect);
            After(machine, effect);
            if (!Running || incarnation != Incarnation)
            {
                return;
            }
        }

        Stepped(machine);
        if (machine.NextDeadline is { } deadline)
        {
            loop.At(_clock.VirtualTimeOf(deadline), () =>
            {
                if (machine.NextDeadline <= _clock.Now.Monotonic)
                {
                    Step(machine, new TransactionInput.Tick());
                }
            });
        }
    }

    private void Erase(TransactionStateMachine machine, long token)
    {
        var key = new TransactionRoleKey(machine.Id, machine.Self);
        if (_machines.GetValueOrDefault(key) == machine)
        {
            Forget(key);
            Step(machine, new TransactionInput.Logged(token));
        }
    }

    private void CarryOut(TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Send(var envelope):
                Send(envelope);
                break;
            case TransactionEffect.ForceLog(var entry, var token):
                Write(entry, known => Step(machine, known ? new TransactionInput.Logged(token) : new TransactionInput.LogOutcomeUnknown(token)));
                break;
            case TransactionEffect.AppendLog(var entry):
                Write(entry, null);
                break;
            case TransactionEffect.Prepare prepare:
                resource.Prepare(machine.Id, GetPlannedVote(machine), prepare.IsTry ? 0 : prepare.LockWait, vote =>
                    Step(machine, new TransactionInput.ResourcePrepared(vote, prepare.Payload, prepare.Payload)));
                break;
            case TransactionEffect.Erase { Before: null } erase:
                loop.After(EventLoop.Millisecond, () => Erase(machine, erase.Token));
                break;
            case TransactionEffect.Erase erase:
                resource.Finish(machine.Id, apply: false, () => Erase(machine, erase.Token));
                break;
            case TransactionEffect.Apply or TransactionEffect.Undo:
                resource.Finish(machine.Id, effect is TransactionEffect.Apply, () => Step(machine, new TransactionInput.ResourceFinished()));
                break;
            case TransactionEffect.Completed(var outcome):
                Complete(machine.Id, outcome);
                break;
            case TransactionEffect.Restart:
                Restart(machine);
                break;
            case TransactionEffect.Forget:
                var key = new TransactionRoleKey(machine.Id, machine.Self);
                _machines.Remove(key);
                Forget(key);
                break;
            default:
                // The other effects need no action here. A silo uses them only for metrics, logging and displays.
                break;
        }
    }
}
