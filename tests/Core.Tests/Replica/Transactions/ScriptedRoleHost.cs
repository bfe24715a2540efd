using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>
/// The environment of incarnation 7 of the tree root. A call waits until the test answers it. Each step returns the
/// calls that it has caused.
/// </summary>
internal sealed class ScriptedRoleHost : IRoleEnvironment, ITransactionCaller, ICoordinatorSpan
{
    public const int Retention = 100_000;

    private readonly List<string> _calls = [];
    private readonly List<(string Name, Delegate Done)> _open = [];
    private readonly List<(long Due, Action Action)> _timers = [];

    public ScriptedRoleHost(int maxRoles = 1_000, Lineage lineage = default, TransactionRecordTable? settled = null)
    {
        var options = new HostOptions(new CommitOptions { Retention = Retention }, maxRoles, LogTimeout: 1_000);
        Host = new HostIncarnation(this, options, 7, settled ?? new(), new("root", 7)) { Lineage = lineage };
    }

    public HostIncarnation Host { get; }

    public long Time { get; private set; }

    public Now Now => new(Time, Time);

    public bool ChecksEarlyVotes { get; set; }

    public bool IsPaired { get; set; }

    public bool IsOwner { get; set; } = true;

    public TransactionStage? FullFor { get; set; }

    public AcceptorShortage? Shortage { get; set; }

    public Action<Decision>? OnDecided => decision => _calls.Add($"OnDecided {decision}");

    public bool HasSpan { get; init; }

    public string Do(Action action)
    {
        _calls.Clear();
        action();
        return string.Join("; ", _calls);
    }

    public string Receive(
        TransactionRoleKey to, TransactionMessage message, TransactionRole? from = null,
        CommitProtocol protocol = CommitProtocol.TwoPhase) =>
        Do(() => Host.Receive(new(protocol, new(to.Id, from ?? TransactionRole.Coordinator, to.Role, message))));

    /// <summary>Answers the oldest open call whose description begins with a text.</summary>
    public string Answer(string call, params object?[] results) => Do(() =>
    {
        var index = _open.FindIndex(open => open.Name.StartsWith(call, StringComparison.Ordinal));
        Assert.True(index >= 0, $"'{call}' is not among the open calls {string.Join(", ", _open.Select(o => o.Name))}");
        var done = _open[index].Done;
        _open.RemoveAt(index);
        done.DynamicInvoke(results);
    });

    public string AnswerRead(params TransactionRecord[]? records) => Answer("Read", [records]);

    public string Vote(TransactionVote vote, Guid? claim = null, string undo = "undo") => Answer(
        "Prepare",
        new TransactionInput.ResourcePrepared(vote, new byte[1], new byte[undo.Length]) { Claim = claim },
        false);

    public string Advance(long milliseconds) => Do(() =>
    {
        Time += milliseconds;
        var due = _timers.FindAll(timer => timer.Due <= Time);
        _timers.RemoveAll(due.Contains);
        due.ForEach(timer => timer.Action());
        Host.Tick();
    });

    public void After(int pause, Action action) => _timers.Add((Time + pause, action));

    public bool Owns(TransactionDelivery delivery) => IsOwner;

    public void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
        _calls.Add(delivery.Envelope.Message switch
        {
            TransactionMessage.Prepare prepare => $"Send Prepare {prepare.Turn}",
            TransactionMessage.Voted voted => $"Send {voted.Vote.Kind}",
            TransactionMessage.Decide decide => $"Send {decide.Decision}",
            var other => $"Send {other.GetType().Name}",
        });

    public void Write(KeyedTransactionRecord entry, int timeout, Action<bool> done) => Open(
        $"Write {entry.Record.GetType().Name}{(entry.MayWait ? " later" : "")}"
        + string.Concat(entry.EarlyVoters?.Select(voter => $" after {voter.Role.Participant}") ?? []),
        done);

    public void Append(KeyedTransactionRecord entry) => _calls.Add($"Append {entry.Record.GetType().Name}");

    public void Read(TransactionRoleKey key, int timeout, Action<IReadOnlyList<TransactionRecord>?> done) =>
        Open("Read", done);

    public void Forget(TransactionRoleKey key) => _calls.Add("Forget later");

    public void Forget(IReadOnlyList<TransactionRoleKey> keys, Action<bool[]> done) =>
        Open($"Forget {keys.Count}", done);

    public ReadOnlyMemory<byte> CreateMark(HostedTransactionRole role) => default;

    public void Prepare(
        HostedTransactionRole role, TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done) => Open($"Prepare within {prepare.LockWait}", done);

    public void Finish(HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done) =>
        Open($"Finish {decision}", done);

    public void Release(HostedTransactionRole role, Action<bool>? done) => Open("Release", done ?? (_ => { }));

    public void ReleaseBarriers(TransactionId id) => _calls.Add("ReleaseBarriers");

    public void FindRemovalReason(HostedTransactionRole role, ParticipantId participant, Action<string?> done) =>
        Open($"Check {participant}", done);

    public void OnParticipantRemoved(HostedTransactionRole role, ParticipantId participant, string reason) =>
        _calls.Add($"Removed {participant}");

    public bool IsFull(TransactionStage stage) => stage == FullFor;

    public string? FindShortage(CommitProtocol protocol, bool isNew) => null;

    public AcceptorShortage? FindAcceptorShortage(IReadOnlyList<int> sites) => Shortage;

    public bool OnEffect(HostedTransactionRole role, TransactionEffect effect) => true;

    public void Complete(SubmissionOutcome? outcome) => _calls.Add($"Complete {outcome?.GetType().Name ?? "unknown"}");

    public ICoordinatorSpan? StartSpan(TransactionId id, TransactionDescriptor descriptor) => HasSpan ? this : null;

    public bool Update(CoordinatorStateMachine coordinator) => coordinator.Decision is null;

    public void Close(Decision? decision) => _calls.Add("Close span");

    public void WakeAt(long deadline)
    {
    }

    public void CountMemory(long bytes, long paxosBytes)
    {
    }

    public void Trace(TransactionId id, TimelineEntry entry)
    {
    }

    private void Open(string name, Delegate done)
    {
        _calls.Add(name);
        _open.Add((name, done));
    }
}
