using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Writes the audit log for commits of grains and databases, failed transactions and manual decisions. Each tree logs
/// the changes of its nodes itself, when it applies them. Thread-safe.
/// </summary>
internal sealed class TransactionAudit(GrainKeeperServerOptions options, ILoggerFactory loggers)
{
    private const string Operation = "transaction";

    private readonly ILogger? _log = options.Replica.Audit ? loggers.CreateLogger(ReplicaHost.AuditCategory) : null;

    /// <summary>Returns the action that logs the outcome of a transaction; null without an audit log.</summary>
    public Action<Decision>? Watch(Credentials caller, TransactionId id, TransactionDescriptor descriptor)
    {
        // After a failure of this server, only the records of a tree would still have the caller's identities.
        if (_log is not null && descriptor.Participants.All(p => ParticipantRegistry.TreeOf(p) is null))
        {
            var entry = AuditEntry.OfTransaction(caller, id, participant: null);
            _log.LogInformation("{Entry}", entry with { Operation = Operation, IsInvoked = true });
        }

        return _log is null ? null : decision => NoteDecision(caller, id, descriptor, decision);
    }

    /// <summary>Logs a transaction that was refused or aborted.</summary>
    public void NoteFailure(Credentials caller, TransactionId id) =>
        Write(caller, id, participant: null, Operation, succeeded: false);

    /// <summary>Logs the administrator's decision for a participant.</summary>
    public void NoteResolution(
        Credentials caller, TransactionId id, ParticipantId participant, bool commit, TransactionStatus status)
    {
        if (status != TransactionStatus.NotLeader)
        {
            // InDoubt means that the decision is accepted, but not yet durable.
            var wanted = commit ? TransactionStatus.Committed : TransactionStatus.Aborted;
            var succeeded = status == wanted || status == TransactionStatus.InDoubt;
            Write(caller, id, participant.Name, commit ? "resolveCommit" : "resolveAbort", succeeded);
        }
    }

    private void NoteDecision(Credentials caller, TransactionId id, TransactionDescriptor descriptor, Decision decision)
    {
        if (decision == Decision.Abort)
        {
            NoteFailure(caller, id);
            return;
        }

        foreach (var participant in descriptor.Participants.Where(p => ParticipantRegistry.TreeOf(p) is null))
        {
            Write(caller, id, participant.Name, Operation, succeeded: true);
        }
    }

    private void Write(Credentials caller, TransactionId id, string? participant, string operation, bool succeeded) =>
        _log?.LogInformation(
            "{Entry}",
            AuditEntry.OfTransaction(caller, id, participant) with { Operation = operation, Succeeded = succeeded });
}
