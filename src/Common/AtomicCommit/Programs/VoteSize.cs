namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>Keeps the votes of a response small enough for the headers that proxies pass.</summary>
internal static class VoteSize
{
    /// <summary>The bytes of about nine records. In Base64 they also fit into one vote.</summary>
    public const int MaxWithRequests = 3_000;

    /// <summary>Removes the traces and routes from large votes. The log keeps them, in earlier writes.</summary>
    public static CommittedRecord[] Limit(CommittedRecord[] votes) =>
        votes.Sum(vote => vote.Data.Length) <= MaxWithRequests ? votes : Array.ConvertAll(votes, WithoutRequest);

    private static CommittedRecord WithoutRequest(CommittedRecord vote) =>
        EnlistedTransactionRecord.Decode(vote.Data) is { } record && (record.Trace ?? record.Route) is not null
            ? vote with { Data = (record with { Trace = null, Route = null }).Encode() }
            : vote;
}
