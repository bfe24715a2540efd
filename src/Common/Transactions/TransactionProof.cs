namespace GrainKeeper.Contracts.Transactions;

/// <summary>
/// A client's proof of identity, as with ZooKeeper's addauth. The server derives an identity from the proof, and runs the transaction's operations on
/// trees under that identity.
/// </summary>
/// <param name="Scheme">The scheme: <c>digest</c>.</param>
/// <param name="Proof">For digest: <c>user:password</c>. Secret. At most <see cref="MaxLength"/> bytes.</param>
[Immutable, Alias("gk.TransactionProof")]
public sealed record TransactionProof(string Scheme, byte[] Proof)
{
    /// <summary>The maximum number of proofs in a request.</summary>
    public const int MaxCount = 64;

    /// <summary>The maximum length of a proof, in bytes.</summary>
    public const int MaxLength = 4_096;

    /// <summary>Returns the scheme, without secrets.</summary>
    public override string ToString() => Scheme;
}
