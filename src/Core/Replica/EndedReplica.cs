using GrainKeeper.Common;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Core.Replica;

/// <summary>Handles the inputs of a <see cref="ReplicaCore"/> while its host replaces it.</summary>
internal static class EndedReplica
{
    public const string Reason = "this server loads its state again";

    /// <summary>Refuses new clients and transactions, so that they do not wait. Ignores other inputs.</summary>
    public static void Refuse(ReplicaInput input, List<Effect> effects)
    {
        if (input is ReplicaInput.ConnectionOpened opened)
        {
            effects.Add(new ReplicaEffect.CloseConnection(opened.Connection, Reason));
        }
        else if (input is ReplicaInput.TransactionLogCall { Request.Ticket: not 0 and var ticket })
        {
            var refusal = new TransactionLogEvent.RequestCompleted(ticket, TransactionLogResult.Refused, Reason);
            effects.Add(new ReplicaEffect.TransactionLogNotification(refusal));
        }
    }
}
