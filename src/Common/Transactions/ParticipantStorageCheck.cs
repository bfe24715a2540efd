namespace GrainKeeper.Common.Transactions;

/// <summary>
/// A component of a participant's activation. GrainKeeper's grain storage fills it in when it reads the state, so that
/// the participant learns the storage's limits even through a provider that wraps it.
/// </summary>
/// <typeparam name="TRecord">The stored type.</typeparam>
internal sealed class ParticipantStorageCheck<TRecord>
{
    /// <summary>Throws if a record cannot be stored; null for other providers.</summary>
    public Action<TRecord>? Verify { get; set; }
}
