using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.AtomicCommit;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>
/// One transaction of two participants, with the shipped options, until all roles have forgotten it. Paxos Commit has
/// three acceptors.
/// </summary>
internal sealed class CommitRun
{
    private const string Ends = "every run ends";

    private readonly Schedule _schedule;
    private readonly CommitSimulationWorld _world;
    private readonly Inbox[] _inboxes;

    public CommitRun(CommitProtocol protocol, Schedule schedule, Action<string>? listener)
    {
        var profile = new CommitSimulationProfile
        {
            Protocol = protocol,
            Participants = 2,
            Acceptors = protocol == CommitProtocol.PaxosCommit ? 3 : 0,
            MaxFlush = 50,
            MaxWork = 50,
            LosesUnflushed = 1,
            Options = new CommitOptions(),
        };
        _schedule = schedule;
        _world = new(profile, seed: 1, listener) { CrashBefore = Crashes, IsTimely = () => IsTimely(schedule.Taken) };
        _world.Network.Carrier = Send;
        _inboxes = [.. _world.Nodes.Select(n => new Inbox(n, () => NextTimer(n), schedule, Loop, _world.Trace))];
    }

    private EventLoop Loop => _world.Loop;

    /// <summary>Whether all messages between living processes arrive in time, as 3PC assumes.</summary>
    public static bool IsTimely(Deviations taken) =>
        (taken & (Deviations.Loss | Deviations.Timeout | Deviations.Stall)) == 0;

    public void Run()
    {
        _world.StartAll();
        var id = _world.Begin([Vote(), Vote()])!.Value;
        AskAgain(id);
        _world.RunUntil(600 * EventLoop.Second);
        if ((IsOpen(id) ? "the caller has no outcome" : _world.Unfinished()) is { } unfinished)
        {
            throw new PropertyViolatedException(Ends, $"after ten minutes, {unfinished}");
        }

        _world.RunUntil(3 * EventLoop.Millisecond * _world.Profile.Options.Retention);
        if (_world.Nodes.FirstOrDefault(n => n.Disk.Durable.Count > 0 || NextTimer(n) is not null) is { } busy)
        {
            throw new PropertyViolatedException(Ends, $"{busy.Name} keeps a record or a timer after the retention");
        }

        var commits = _world.Outcomes[id] is SubmissionOutcome.Committed;
        if (_world.Nodes.Count(n => n.Resource.Applied.Contains(id)) != (commits ? 2 : 0))
        {
            throw new PropertyViolatedException("the outcome is applied", $"the caller has {_world.Outcomes[id]}");
        }

        if (!commits && (_schedule.Taken & ~(Deviations.Delay | Deviations.Repetition)) == 0)
        {
            throw new PropertyViolatedException("AC4 nothing fails, all vote Yes: commit", $"{_world.Outcomes[id]}");
        }
    }

    private static long? NextTimer(CommitSimulationNode node) =>
        node.Machines.Min(m => m.NextDeadline) * EventLoop.Millisecond;

    private VoteKind Vote() => _schedule.Choose(Deviations.Refusal) == Deviations.None ? VoteKind.Yes : VoteKind.No;

    private bool IsOpen(TransactionId id) => _world.Outcomes.GetValueOrDefault(id) is null or SubmissionOutcome.InDoubt;

    private void AskAgain(TransactionId id) => Loop.After(11 * EventLoop.Second, () =>
    {
        if (IsOpen(id))
        {
            _world.Repeat(id);
            AskAgain(id);
        }
    });

    private void Send(CommitSimulationNode to, TransactionEnvelope envelope) => _inboxes[to.Number].Send(
        () => to.Receive(envelope), () => $"{envelope.Message.Describe()} from {envelope.From}");

    private bool Crashes(CommitSimulationNode node, TransactionStateMachine machine, TransactionEffect effect)
    {
        var isVisible = effect is TransactionEffect.Send or TransactionEffect.ForceLog or TransactionEffect.AppendLog
            or TransactionEffect.Apply or TransactionEffect.Undo or TransactionEffect.Completed;
        var deviation = isVisible ? _schedule.Choose(Deviations.Restart | Deviations.Outage) : Deviations.None;
        if (deviation == Deviations.None)
        {
            return false;
        }

        _world.Trace.Write(node.Name, $"DEVIATION {deviation} before the next {effect.GetType().Name}");
        Loop.After(deviation == Deviations.Outage ? Schedule.LongTime : 0, node.Start);
        return true;
    }
}
