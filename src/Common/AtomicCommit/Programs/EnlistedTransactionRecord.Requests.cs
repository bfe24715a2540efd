using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>The request that has begun a branch. Only an operator's decision needs it, so a commit omits it.</summary>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary><see cref="SenderOf"/> the record that has sent the request; null if that is unknown.</summary>
    public long? Sender { get; init; }

    /// <inheritdoc cref="CallRequest.Number"/>
    public int Request { get; init; }

    /// <inheritdoc cref="CallRequest.Run"/>
    public int Run { get; init; }

    /// <summary>The sender's last requests that had failed before this one, or null.</summary>
    public IReadOnlyList<int>? Failed { get; init; }

    /// <summary>Returns the <see cref="CallRequest.Sender"/> of the requests of a transaction or branch.</summary>
    public static long SenderOf(string recordId) =>
        BinaryPrimitives.ReadInt64BigEndian(SHA256.HashData(Encoding.UTF8.GetBytes(recordId))) & long.MaxValue;

    /// <summary>Returns the record with the description of a request, or without one.</summary>
    public EnlistedTransactionRecord WithRequest(CallRequest? request) => this with
    {
        Sender = request?.Sender,
        Request = request?.Number ?? 0,
        Run = request?.Run ?? 0,
        Failed = request?.Failed is [_, ..] failed ? failed : null,
    };

    /// <summary>
    /// Whether two branches are a call and its retry: two runs of one request, or a request and a later one to the same
    /// endpoint that reports its failure. An open branch names only its first request, whose failure does not end it.
    /// </summary>
    public bool IsOtherAttemptOf(EnlistedTransactionRecord other) =>
        Sender is not null && Sender == other.Sender && !Continues && !other.Continues
        && (Request == other.Request
            ? Run != other.Run
            : (Program, Route) == (other.Program, other.Route)
                && (Failed?.Contains(other.Request) == true || other.Failed?.Contains(Request) == true));
}
