using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>A host of parties that can crash at any effect. Each effect is checked before it is executed.</summary>
internal sealed class CommitSimulationNode : VirtualTransactionHost
{
    private static readonly ReadOnlyMemory<byte> OneByte = new byte[] { 1 };

    private readonly CommitSimulationWorld _world;
    private int? _effectsLeft;

    /// <summary>Creates a process.</summary>
    public CommitSimulationNode(CommitSimulationWorld world, int number, string name, SimRandom random)
        : this(
            world,
            number,
            name,
            random,
            new CommitSimulationDisk(world.Loop, random.Fork(), world.Profile, world.Statistics),
            new SimResource(world.Loop, random.Fork(), world.Profile))
    {
    }

    private CommitSimulationNode(CommitSimulationWorld world, int number, string name, SimRandom random, CommitSimulationDisk disk, SimResource resource)
        : base(
            name, world.Loop, random, resource,
            world.Profile.Options with { MayHaveLostVotes = disk.Older.Contains }) =>
        (_world, Number, Disk, Resource) = (world, number, disk, resource);

    /// <summary>Its number.</summary>
    public int Number { get; }

    /// <summary>Its log.</summary>
    public CommitSimulationDisk Disk { get; }

    /// <summary>Its resource.</summary>
    public SimResource Resource { get; }

    /// <inheritdoc/>
    protected override IReadOnlyList<KeyedTransactionRecord> Log => Disk.Durable;

    /// <inheritdoc/>
    protected override ReadOnlyMemory<byte> Mark => _world.Profile.Announces ? OneByte : default;

    /// <summary>Starts the process from its log.</summary>
    public void Start()
    {
        if (!Running)
        {
            Begin();
            _world.Statistics.RecoveredInDoubt += Machines.Count(m => m is ParticipantStateMachine { IsInDoubt: true });
        }
    }

    /// <summary>Crashes the process.</summary>
    public void Crash()
    {
        if (!Running)
        {
            return;
        }

        _world.Trace.Write(Name, $"dies");
        _world.Statistics.Crashes++;
        End();
        Disk.Crash();
        Resource.Restart(_world.Profile.Announces ? Resource.Holder : null);
    }

    /// <summary>Crashes the process after a number of further effects.</summary>
    public void CrashAfterEffects(int? effects) => _effectsLeft = effects;

    /// <inheritdoc/>
    protected override void Starting()
    {
        _effectsLeft = null;
        _world.Trace.Write(Name, $"starts, incarnation {Incarnation}");
        if (_world.Profile.Announces)
        {
            return;
        }

        TransactionId[] prepared = [.. Log.Where(e => e.Record is TransactionRecord.Prepared && _world.Plan(e.Id, e.Role.Participant) == VoteKind.Yes && !Resource.Applied.Contains(e.Id) && !Resource.Undone.Contains(e.Id))
            .Select(e => e.Id).Distinct()];
        if (prepared.Length > 1)
        {
            throw new PropertyViolatedException("exclusive lock", $"{string.Join(" and ", prepared)} are all prepared");
        }

        Resource.Restart(prepared is [var only] ? only : null);
    }

    /// <inheritdoc/>
    protected override CommitProtocol ProtocolOf(TransactionId id) => _world.Profile.Protocol;

    /// <inheritdoc/>
    protected override TransactionVote GetPlannedVote(TransactionStateMachine participant) =>
        _world.Plan(participant.Id, participant.Self.Participant) is var plan && plan == VoteKind.No ? TransactionVote.No("planned") : new TransactionVote(plan, string.Empty);

    /// <inheritdoc/>
    protected override void Before(TransactionStateMachine machine, TransactionEffect effect)
    {
        if ((_effectsLeft is { } left && (_effectsLeft = left - 1) < 0) || _world.CrashBefore?.Invoke(this, machine, effect) == true)
        {
            _world.Died(this);
            return;
        }

        _world.Judge.Observe(this, machine, effect);
        _world.Invariants.Observe(machine, effect);
        if (effect is TransactionEffect.Trace(var entry))
        {
            _world.Trace.Mix((long)entry.Kind + (entry.At << 8));
            _world.Trace.Write(Name, $"{machine.Id} {machine.Self}: {entry.What}");
        }
    }

    /// <inheritdoc/>
    protected override void Stepped(TransactionStateMachine machine) => _world.Statistics.Steps++;

    /// <inheritdoc/>
    protected override void Send(TransactionEnvelope envelope) => _world.Network.Send(this, envelope);

    /// <inheritdoc/>
    protected override void Write(KeyedTransactionRecord entry, Action<bool>? done)
    {
        _world.Statistics.Forced += done is null ? 0 : 1;
        Disk.Write(entry, done);
    }

    /// <inheritdoc/>
    protected override void Forget(TransactionRoleKey key) => Disk.Remove(key.Id, key.Role);

    /// <inheritdoc/>
    protected override void Complete(TransactionId id, SubmissionOutcome outcome) => _world.Completed(id, outcome);

    /// <inheritdoc/>
    protected override void Restart(TransactionStateMachine machine)
    {
        if (machine is ParticipantStateMachine && !_world.Profile.Announces && !Disk.RecordsOf(machine.Id, machine.Self).Exists(r => r is TransactionRecord.Prepared))
        {
            Resource.Release(machine.Id);
        }

        base.Restart(machine);
    }
}
