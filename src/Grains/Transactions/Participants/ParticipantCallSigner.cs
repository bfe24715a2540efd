using System.Security.Cryptography;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// Signs calls between servers and participants' grains: an HMAC-SHA256 under the ensemble's secret over the participant and the transaction. Any client of a gateway can call every
/// grain, but does not know the secret.
/// </summary>
/// <param name="secret">The ensemble's secret.</param>
/// <param name="clusterId">The ensemble's name.</param>
internal sealed class ParticipantCallSigner(ReadOnlyMemory<byte> secret, string clusterId)
{
    // The prefix is unique to this use of the secret.
    private const string Purpose = "GrainKeeper participant 1";
    private const string Keeping = "GrainKeeper keeping 1";

    private readonly Signer _hmac = new(secret);

    /// <summary>
    /// Creates the signed header of a call about one transaction. If <paramref name="transaction"/> is empty, the call
    /// concerns all transactions of the participant.
    /// </summary>
    public ParticipantCall Call(string participant, string transaction, long incarnation = 0, Guid claimed = default) => new(participant, transaction, claimed, Sign(participant, transaction)) { Life = incarnation };

    /// <summary>Whether a call comes from a silo of the ensemble.</summary>
    public bool IsProven(ParticipantCall? call) =>
        call is { Participant: not null, Transaction: not null, Proof: not null } && CryptographicOperations.FixedTimeEquals(Sign(call.Participant, call.Transaction), call.Proof);

    /// <summary>Returns an id of 20 letters and digits that distinguishes a participant of this ensemble from one of another ensemble with the same name, if both use the same database.</summary>
    public string Identify(string participant) => Convert.ToHexStringLower(Sign(participant, string.Empty, Keeping).AsSpan(0, 10));

    private byte[] Sign(string participant, string transaction, string purpose = Purpose) =>
        _hmac.Sign(Signer.Text([purpose, clusterId, participant, transaction]));
}
