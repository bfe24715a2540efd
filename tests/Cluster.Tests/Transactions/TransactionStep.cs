namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>A step of a transaction.</summary>
/// <param name="Party">The party that takes the step. A participant's commands to its database count as the steps of a separate party.</param>
/// <param name="What">The operation that the party is about to execute.</param>
/// <param name="Occurrence">The ordinal number among equal steps, starting at 1.</param>
internal sealed record TransactionStep(string Party, string What, int Occurrence)
{
    public override string ToString() => $"{Party}: {What} {Occurrence}";
}
