using System.Buffers;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Creates the roles of a transaction with the participants a, b and c.</summary>
internal static class CommitRoles
{
    public const string InDoubt = "reply in doubt root:7:42";

    public static TransactionMessage Commit { get; } = new TransactionMessage.Decide(Decision.Commit);

    public static TransactionMessage Rollback { get; } = new TransactionMessage.Decide(Decision.Abort);

    public static TransactionMessage Yes { get; } = new TransactionMessage.Voted(TransactionVote.Yes);

    public static TransactionMessage No { get; } = new TransactionMessage.Voted(TransactionVote.No("no"));

    public static CommitOptions Limits => FailureFreeTransaction.Options;

    /// <summary>Starts a role from its records. A database has a mark of four bytes.</summary>
    public static TransactionStateMachineProbe Start(
        string role,
        CommitProtocol protocol,
        TransactionRecord[]? records = null,
        bool mayHaveLost = false,
        bool isDatabase = false) =>
        new(TransactionStateMachineFactory.Create(
            Key(role), protocol, Limits, records ?? [], mayBegin: false, () => 1, new byte[isDatabase ? 4 : 0],
            notes: isDatabase, mayHaveLost));

    /// <summary>Returns a coordinator that has asked for the votes.</summary>
    public static TransactionStateMachineProbe Begin(CommitProtocol protocol, LockPlan plan = LockPlan.Optimistic)
    {
        var machine = TransactionStateMachineFactory.Create(Key("coordinator"), protocol, Limits, [], true, () => 1);
        var coordinator = new TransactionStateMachineProbe(machine) { Plan = plan };
        coordinator.Submit(protocol);
        return coordinator;
    }

    public static TransactionStateMachineProbe VotedYes(string role, CommitProtocol protocol, bool mayHaveLost = false)
    {
        var participant = Start(role, protocol, mayHaveLost: mayHaveLost);
        participant.RequestVote(protocol);
        participant.ReceiveResourceVote(TransactionVote.Yes);
        participant.CompleteForcedWrite();
        return participant;
    }

    public static TransactionRoleKey Key(string role) => new(FailureFreeTransaction.Id, ParseRole(role));

    public static TransactionRecord Prepared(CommitProtocol protocol) =>
        new TransactionRecord.Prepared(CreateDescriptor(protocol), new byte[2], new byte[1]);

    public static TransactionRecord.Decided Decided(Decision decision, CommitProtocol protocol) =>
        new(decision, CreateDescriptor(protocol), string.Empty);

    /// <summary>The lines of a message to several roles, which commas separate.</summary>
    public static string[] To(string roles, string message) => [.. roles.Split(',').Select(r => $"{r} ← {message}")];

    /// <summary>Delivers a message from each of several roles, which commas separate.</summary>
    public static string[] From(this TransactionStateMachineProbe role, string senders, TransactionMessage message) =>
        [.. senders.Split(',').SelectMany(sender => role.Receive(sender, message))];

    /// <summary>Replaces a finished role by one that is restored from the bytes of its summary.</summary>
    public static TransactionStateMachineProbe Repack(this TransactionStateMachineProbe role)
    {
        var bytes = new ArrayBufferWriter<byte>();
        role.Machine.Summarize().Encode(bytes);
        var (key, state) = (Key($"{role.Machine.Self}"), FinishedRole.Decode(bytes.WrittenMemory));
        return new(TransactionStateMachineFactory.Restore(key, state, Limits), starts: false);
    }
}
