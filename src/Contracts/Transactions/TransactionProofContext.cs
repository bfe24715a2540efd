using GrainKeeper.Common.Calls;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>
/// Carries proofs of identity in Orleans' request context, for the grain methods that have no parameter for them:
/// <c>ListTransactions</c> and <c>ListDatabases</c>.
/// </summary>
public static class TransactionProofContext
{
    private const string Key = "gk.proofs";

    /// <summary>Makes a grain call with proofs. The caller's own request context does not change.</summary>
    public static async Task<T> CallAsync<T>(TransactionProof[] proofs, Func<Task<T>> call)
    {
        var encoded = new CallWriter();
        encoded.Records(proofs, TransactionCallCodec.Write);
        RequestContext.Set(Key, encoded.Written.ToArray());
        return await call().ConfigureAwait(false);
    }

    /// <summary>Removes the proofs from the context of the current call and returns them; null without any.</summary>
    /// <exception cref="FormatException">The proofs are malformed.</exception>
    public static TransactionProof[]? Take() => RequestContext.Get(Key) is byte[] encoded && RequestContext.Remove(Key)
        ? new CallReader(encoded).Records(TransactionCallCodec.ReadProof)
        : null;
}
