using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>Adds grains with typed operations to transactions.</summary>
public static class GrainOperationExtensions
{
    /// <summary>Adds a grain that derives from <c>ParticipantGrain</c>.</summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="key">The grain's key: any string.</param>
    /// <param name="operation">The operation, which is sent as JSON. Its type selects the grain's class.</param>
    /// <exception cref="ArgumentException">
    /// The grain was already added, the operation loses values in JSON, or key and operation are too large.
    /// </exception>
    /// <exception cref="InvalidOperationException">The transaction was already submitted.</exception>
    [RequiresUnreferencedCode(OperationFormat.UsesReflection), RequiresDynamicCode(OperationFormat.UsesReflection)]
    public static TransactionBuilder Grain(this TransactionBuilder transaction, string key, object operation)
    {
        ArgumentNullException.ThrowIfNull(key);
        ArgumentNullException.ThrowIfNull(operation);
        var format = OperationFormat.Of(operation.GetType());
        return transaction.Grain(format.Kind, GrainKeys.NameOf(key), GrainKeys.Join(key, format.Encode(operation)));
    }
}
