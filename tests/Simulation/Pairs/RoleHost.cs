using System.Text;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Runs the product's state machines for the transaction roles of one log in virtual time, as the server's
/// <c>TransactionHost</c> does with tasks. All members must be called within <see cref="VirtualServer.Deliver"/>.
/// </summary>
/// <param name="server">The server.</param>
/// <param name="world">The simulation.</param>
public abstract class RoleHost(PairServer server, PairSimulation world)
{
    /// <summary>The time in ms for which finished roles are remembered. It exceeds the longest suspension.</summary>
    public const int Retention = 60_000;

    private const long LogPatience = 3 * EventLoop.Second;
    private const long RetryPause = 100 * EventLoop.Millisecond;

    private readonly Dictionary<TransactionRoleKey, Role> _roles = [];
    private long _leaders;

    /// <summary>The number of the incarnation; 0 while this server does not own the log.</summary>
    public long Incarnation { get; private set; }

    /// <summary>The state machines of the participants.</summary>
    public IEnumerable<ParticipantStateMachine> Participants =>
        _roles.Values.Select(r => r.Machine).OfType<ParticipantStateMachine>();

    /// <summary>The server.</summary>
    protected PairServer Server => server;

    /// <summary>The simulation.</summary>
    protected PairSimulation World => world;

    /// <summary>The lineage at the start of the incarnation.</summary>
    protected Lineage Lineage { get; set; }

    /// <summary>The options of the state machines.</summary>
    protected CommitOptions Options { get; set; } = new()
    {
        Retention = Retention,
        VoteTimeout = 3_000,
        LockWait = 1_000,
        MaxResendInterval = 4_000,
        AcceptorPatience = 10_000,
    };

    /// <summary>Ends all roles without a message.</summary>
    public virtual void Resign()
    {
        _roles.Clear();
        Incarnation = 0;
    }

    /// <summary>Handles a message of another role.</summary>
    public void Receive(CommitProtocol protocol, TransactionEnvelope envelope)
    {
        var (key, message) = (new TransactionRoleKey(envelope.Id, envelope.To), envelope.Message);
        if (!_roles.TryGetValue(key, out var role))
        {
            if (Incarnation == 0
                || (key.Role == TransactionRole.Coordinator && key.Id.Incarnation > Incarnation)
                || !TransactionRoleInfo.IsCreatedBy(key.Role.Kind, message))
            {
                return;
            }

            role = Add(key, protocol, TransactionRoleInfo.NeedsBarrier(key.Role.Kind, message), isNew: false);
        }
        else if (role.Protocol == 0)
        {
            role.Protocol = protocol;
            Start(role, isNew: false);
        }

        if (role.Protocol == protocol)
        {
            Step(role, new TransactionInput.MessageReceived(envelope.From, message));
        }
    }

    /// <summary>Makes the roles repeat their unanswered questions, because a tree has a new leader.</summary>
    public void OnLeaderAvailable() =>
        _roles.Values.ToList().ForEach(role => Step(role, new TransactionInput.LeaderAvailable()));

    /// <summary>Decides by hand for a participant in doubt.</summary>
    public void Resolve(TransactionRoleKey key, Decision decision)
    {
        if (_roles.TryGetValue(key, out var role))
        {
            Step(role, new TransactionInput.Resolve(decision));
        }
    }

    /// <summary>Writes a record durably. The callback receives false if the outcome is unknown.</summary>
    protected abstract void Write(KeyedTransactionRecord entry, Action<bool> done);

    /// <summary>Reads the records of a role behind a barrier. The callback receives null after a failure.</summary>
    protected abstract void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done);

    /// <summary>Removes the records of a role.</summary>
    protected abstract void Forget(TransactionRoleKey key);

    /// <summary>Asks a participant's resource to prepare.</summary>
    protected virtual void Prepare(
        TransactionRoleKey key, TransactionEffect.Prepare prepare, Action<TransactionInput> done) =>
        throw new InvalidOperationException($"{key} has no resource");

    /// <summary>Asks a participant's resource to commit or abort. The callback receives whether it has.</summary>
    protected virtual void Finish(TransactionRoleKey key, bool commit, Action<bool> done) =>
        throw new InvalidOperationException($"{key} has no resource");

    /// <summary>Starts an incarnation with the content of the log.</summary>
    protected void Lead(long incarnation, IEnumerable<(TransactionRoleKey, IReadOnlyList<TransactionRecord>)> stored)
    {
        Incarnation = incarnation;
        foreach (var (key, records) in stored)
        {
            var role = _roles[key] = new Role(key, TransactionRoleInfo.ProtocolOf(key, records)) { Records = records };
            if (role.Protocol != 0)
            {
                Start(role, isNew: false);
            }
        }
    }

    /// <summary>Returns a role, or null.</summary>
    protected Role? Find(TransactionRoleKey key) => _roles.GetValueOrDefault(key);

    /// <summary>Creates a role.</summary>
    protected Role Add(TransactionRoleKey key, CommitProtocol protocol, bool readsFirst, bool isNew)
    {
        var role = _roles[key] = new Role(key, protocol);
        if (readsFirst)
        {
            Load(role, isRestart: false);
        }
        else
        {
            Start(role, isNew);
        }

        return role;
    }

    /// <summary>Passes an input to a role, as soon as that has a state machine, and carries out the effects.</summary>
    protected void Step(Role role, TransactionInput input)
    {
        if (role.Machine is not { } machine)
        {
            role.Waiting.Add(input);
            return;
        }

        var effects = new List<Effect>();
        machine.Step(input, server.Clock.Now, effects);
        foreach (TransactionEffect effect in effects)
        {
            CarryOut(role, machine, effect);
        }

        if (machine.NextDeadline is { } deadline && deadline != role.Deadline)
        {
            role.Deadline = deadline;
            After(server.Clock.VirtualTimeOf(deadline) - world.Loop.Now, () =>
            {
                if (role.Deadline == deadline)
                {
                    role.Deadline = null;
                    Answer(role, machine, new TransactionInput.Tick());
                }
            });
        }
    }

    /// <summary>Runs an action later in the server, unless the incarnation has ended.</summary>
    protected void After(long delay, Action action)
    {
        var (process, incarnation) = (server.Incarnation, Incarnation);
        world.Loop.After(delay, () => server.Deliver(() =>
        {
            if (process == server.Incarnation && incarnation == Incarnation)
            {
                action();
            }
        }));
    }

    private static bool IsTree(TransactionRoleKey key) => key.Role.Kind == TransactionRoleKind.Participant
        && key.Role.Participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal);

    private void Start(Role role, bool isNew)
    {
        var key = role.Key;
        var isDatabase = key.Role.Kind == TransactionRoleKind.Participant && !IsTree(key);
        role.Machine = TransactionStateMachineFactory.Create(
            key,
            role.Protocol,
            Options,
            role.Records,
            isNew,
            () => (Incarnation << 20) + ++_leaders,
            isDatabase ? Encoding.ASCII.GetBytes(key.Id.ToString()) : default,
            isDatabase,
            Lineage.MayHaveLost(key.Id.Incarnation));
        role.IsUnprepared = role.Records.Count == 0;
        List<TransactionInput> inputs = [new TransactionInput.Start(), .. role.Waiting];
        role.Waiting.Clear();
        inputs.ForEach(input => Step(role, input));
    }

    private void Load(Role role, bool isRestart) => Read(role.Key, records =>
    {
        role.Records = records ?? [];
        if (records is not null && isRestart && IsTree(role.Key) && !records.Any(r => r is TransactionRecord.Prepared))
        {
            // The earlier state machine may have locked paths.
            Finish(role.Key, commit: false, Continue);
        }
        else
        {
            Continue(records is not null);
        }

        void Continue(bool hasSucceeded)
        {
            if (hasSucceeded)
            {
                Start(role, isNew: false);
            }
            else
            {
                After(RetryPause, () => Load(role, isRestart));
            }
        }
    });

    private void Answer(Role role, TransactionStateMachine machine, TransactionInput input)
    {
        if (role.Machine == machine && Find(role.Key) == role)
        {
            Step(role, input);
        }
    }

    private void CarryOut(Role role, TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Trace(var entry) when world.Trace.On && entry.Kind != TimelineKind.Received:
                world.Trace.Write(server.Name, $"{role.Key}: {entry.What}");
                break;
            case TransactionEffect.Send(var envelope):
                world.Transfers.Send(server, role.Protocol, envelope, TransactionRoleInfo.GetDescriptor(machine));
                break;
            case TransactionEffect.ForceLog(var entry, var token):
                // The state machine ignores the later one of the two answers.
                var unknown = new TransactionInput.LogOutcomeUnknown(token);
                After(LogPatience, () => Answer(role, machine, unknown));
                Write(entry, isKnown => Answer(role, machine, isKnown ? new TransactionInput.Logged(token) : unknown));
                break;
            case TransactionEffect.AppendLog(var entry):
                Write(entry, _ => { });
                break;
            case TransactionEffect.Prepare prepare:
                role.IsUnprepared = false;
                Prepare(role.Key, prepare, answer => Answer(role, machine, answer));
                break;
            case TransactionEffect.Apply or TransactionEffect.Undo:
                FinishRepeatedly(role, machine, effect is TransactionEffect.Apply);
                break;
            case TransactionEffect.Decided(Decision.Abort) when role.IsUnprepared && IsTree(role.Key):
                Finish(role.Key, commit: false, _ => { });
                break;
            case TransactionEffect.Completed(var outcome):
                world.Transfers.OnOutcome(server, machine.Id, outcome);
                break;
            case TransactionEffect.Restart:
                role.Machine = null;
                Load(role, isRestart: true);
                break;
            case TransactionEffect.Forget:
                _roles.Remove(role.Key);
                Forget(role.Key);
                break;
            default:
                break;
        }
    }

    private void FinishRepeatedly(Role role, TransactionStateMachine machine, bool commit) =>
        Finish(role.Key, commit, isFinished =>
        {
            if (isFinished)
            {
                Answer(role, machine, new TransactionInput.ResourceFinished());
            }
            else if (role.Machine == machine)
            {
                After(RetryPause, () => FinishRepeatedly(role, machine, commit));
            }
        });

    /// <summary>One role in one transaction.</summary>
    protected sealed class Role(TransactionRoleKey key, CommitProtocol protocol)
    {
        public TransactionRoleKey Key => key;

        /// <summary>The protocol; 0 until a message names it, if the records do not.</summary>
        public CommitProtocol Protocol { get; set; } = protocol;

        public IReadOnlyList<TransactionRecord> Records { get; set; } = [];

        /// <summary>Null while the records are being read, or the protocol is unknown.</summary>
        public TransactionStateMachine? Machine { get; set; }

        public List<TransactionInput> Waiting { get; } = [];

        public long? Deadline { get; set; }

        /// <summary>Whether it has started without records, and has not asked its resource to prepare.</summary>
        public bool IsUnprepared { get; set; }
    }
}
