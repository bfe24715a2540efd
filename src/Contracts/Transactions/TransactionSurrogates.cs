// Surrogates with which Orleans serializes the transaction records of src/Common, because its generator cannot create codecs
// for them outside their project. Field ids never change and are never reused. Fields that an earlier server does not send are
// empty. Orleans first serializes a record's constructor parameters that have no id, and then writes an end marker. These records
// have no such parameters, but their wire format includes the marker, so the surrogates set IncludePrimaryConstructorParameters.
using GrainKeeper.Common.Transactions;

namespace GrainKeeper.Contracts.Transactions;

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct DatabaseSummarySurrogate
{
    [Id(0)] public string? Participant;
    [Id(1)] public string? Problem;
    [Id(2)] public PreparedInDatabase[]? Prepared;
    [Id(3)] public string? LogTree;
    [Id(4)] public bool IsDriven;
    [Id(5)] public int Server;
    [Id(6)] public int? MaxPrepared;
    [Id(7)] public long? LookedAt;
}

[RegisterConverter]
internal sealed class DatabaseSummaryConverter : IConverter<DatabaseSummary, DatabaseSummarySurrogate>
{
    public DatabaseSummary ConvertFromSurrogate(in DatabaseSummarySurrogate surrogate) => new(surrogate.Participant ?? string.Empty, surrogate.Problem, surrogate.Prepared ?? [])
    {
        LogTree = surrogate.LogTree ?? string.Empty,
        IsDriven = surrogate.IsDriven,
        Server = surrogate.Server,
        MaxPrepared = surrogate.MaxPrepared,
        LookedAt = surrogate.LookedAt,
    };

    public DatabaseSummarySurrogate ConvertToSurrogate(in DatabaseSummary value) => new()
    {
        Participant = value.Participant,
        Problem = value.Problem,
        Prepared = value.Prepared,
        LogTree = value.LogTree,
        IsDriven = value.IsDriven,
        Server = value.Server,
        MaxPrepared = value.MaxPrepared,
        LookedAt = value.LookedAt,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct LoggedTransactionsSurrogate
{
    [Id(0)] public TransactionSummary[]? Parties;
    [Id(1)] public TreeStanding[]? Trees;
    [Id(2)] public bool IsCut;
}

[RegisterConverter]
internal sealed class LoggedTransactionsConverter : IConverter<LoggedTransactions, LoggedTransactionsSurrogate>
{
    public LoggedTransactions ConvertFromSurrogate(in LoggedTransactionsSurrogate surrogate) => new(surrogate.Parties ?? [], surrogate.Trees ?? [], surrogate.IsCut);

    public LoggedTransactionsSurrogate ConvertToSurrogate(in LoggedTransactions value) => new()
    {
        Parties = value.Parties,
        Trees = value.Trees,
        IsCut = value.IsCut,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct PreparedInDatabaseSurrogate
{
    [Id(0)] public string? Gid;
    [Id(1)] public string? Transaction;
    [Id(2)] public long Since;
    [Id(3)] public long Age;
    [Id(4)] public string? State;
}

[RegisterConverter]
internal sealed class PreparedInDatabaseConverter : IConverter<PreparedInDatabase, PreparedInDatabaseSurrogate>
{
    public PreparedInDatabase ConvertFromSurrogate(in PreparedInDatabaseSurrogate surrogate) => new(surrogate.Gid ?? string.Empty, surrogate.Transaction ?? string.Empty, surrogate.Since, surrogate.Age, surrogate.State ?? string.Empty);

    public PreparedInDatabaseSurrogate ConvertToSurrogate(in PreparedInDatabase value) => new()
    {
        Gid = value.Gid,
        Transaction = value.Transaction,
        Since = value.Since,
        Age = value.Age,
        State = value.State,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionAnswerSurrogate
{
    [Id(0)] public TransactionStatus Status;
    [Id(1)] public string? Transaction;
    [Id(2)] public string? Reason;
    [Id(3)] public TransactionNo[]? Votes;
    [Id(4)] public int Leader;
    [Id(5)] public int AskWithin;
    [Id(6)] public int[]? Sites;
    [Id(7)] public long Until;
    [Id(8)] public byte[]? Seal;
    [Id(9)] public bool IsLeaderZero;
    [Id(10)] public int DefaultAcceptors;
    [Id(11)] public string[]? SpareIds;
    [Id(12)] public byte[][]? SpareSeals;
    [Id(13)] public bool IsFinished;
    [Id(14)] public bool IsFinishing;
    [Id(15)] public string[]? Unfinished;
    [Id(16)] public int[]? CausesOfVotes;
}

[RegisterConverter]
internal sealed class TransactionAnswerConverter : IConverter<TransactionAnswer, TransactionAnswerSurrogate>
{
    public TransactionAnswer ConvertFromSurrogate(in TransactionAnswerSurrogate surrogate) => new(surrogate.Status, surrogate.Transaction, surrogate.Reason ?? string.Empty, surrogate.Votes ?? [], surrogate.Leader, surrogate.AskWithin)
    {
        Sites = surrogate.Sites ?? [],
        Until = surrogate.Until,
        Seal = surrogate.Seal ?? [],
        IsLeaderZero = surrogate.IsLeaderZero,
        DefaultAcceptors = surrogate.DefaultAcceptors,
        SpareIds = surrogate.SpareIds ?? [],
        SpareSeals = surrogate.SpareSeals ?? [],
        IsFinished = surrogate.IsFinished,
        IsFinishing = surrogate.IsFinishing,
        Unfinished = surrogate.Unfinished ?? [],
        Votes = surrogate is { Votes: { } votes, CausesOfVotes: [_, ..] causes }
            ? [.. votes.Zip(causes, (vote, cause) => vote with { Cause = (NoVoteCause)cause })]
            : surrogate.Votes ?? [],
    };

    public TransactionAnswerSurrogate ConvertToSurrogate(in TransactionAnswer value) => new()
    {
        Status = value.Status,
        Transaction = value.Transaction,
        Reason = value.Reason,
        Votes = value.Votes,
        Leader = value.Leader,
        AskWithin = value.AskWithin,
        Sites = value.Sites,
        Until = value.Until,
        Seal = value.Seal,
        IsLeaderZero = value.IsLeaderZero,
        DefaultAcceptors = value.DefaultAcceptors,
        SpareIds = value.SpareIds,
        SpareSeals = value.SpareSeals,
        IsFinished = value.IsFinished,
        IsFinishing = value.IsFinishing,
        Unfinished = value.Unfinished,
        CausesOfVotes = value.Votes is [_, ..] ? Array.ConvertAll(value.Votes, vote => (int)vote.Cause) : null,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionLineSurrogate
{
    [Id(0)] public long At;
    [Id(1)] public int Server;
    [Id(2)] public string? Party;
    [Id(3)] public string? What;
    [Id(4)] public string? Host;
}

[RegisterConverter]
internal sealed class TransactionLineConverter : IConverter<TransactionLine, TransactionLineSurrogate>
{
    public TransactionLine ConvertFromSurrogate(in TransactionLineSurrogate surrogate) => new(surrogate.At, surrogate.Server, surrogate.Party ?? string.Empty, surrogate.What ?? string.Empty)
    {
        Host = surrogate.Host ?? string.Empty,
    };

    public TransactionLineSurrogate ConvertToSurrogate(in TransactionLine value) => new()
    {
        At = value.At,
        Server = value.Server,
        Party = value.Party,
        What = value.What,
        Host = value.Host,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionNoSurrogate
{
    [Id(0)] public string? Participant;
    [Id(1)] public string? Reason;
}

[RegisterConverter]
internal sealed class TransactionNoConverter : IConverter<TransactionNo, TransactionNoSurrogate>
{
    public TransactionNo ConvertFromSurrogate(in TransactionNoSurrogate surrogate) => new(surrogate.Participant ?? string.Empty, surrogate.Reason ?? string.Empty);

    public TransactionNoSurrogate ConvertToSurrogate(in TransactionNo value) => new()
    {
        Participant = value.Participant,
        Reason = value.Reason,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionProofSurrogate
{
    [Id(0)] public string? Scheme;
    [Id(1)] public byte[]? Proof;
}

[RegisterConverter]
internal sealed class TransactionProofConverter : IConverter<TransactionProof, TransactionProofSurrogate>
{
    public TransactionProof ConvertFromSurrogate(in TransactionProofSurrogate surrogate) => new(surrogate.Scheme ?? string.Empty, surrogate.Proof ?? []);

    public TransactionProofSurrogate ConvertToSurrogate(in TransactionProof value) => new()
    {
        Scheme = value.Scheme,
        Proof = value.Proof,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionQuerySurrogate
{
    [Id(0)] public string? Transaction;
    [Id(1)] public long Until;
    [Id(2)] public byte[]? Seal;
    [Id(3)] public TransactionProof[]? Proofs;
}

[RegisterConverter]
internal sealed class TransactionQueryConverter : IConverter<TransactionQuery, TransactionQuerySurrogate>
{
    public TransactionQuery ConvertFromSurrogate(in TransactionQuerySurrogate surrogate) => new(surrogate.Transaction ?? string.Empty, surrogate.Until, surrogate.Seal ?? [], surrogate.Proofs ?? []);

    public TransactionQuerySurrogate ConvertToSurrogate(in TransactionQuery value) => new()
    {
        Transaction = value.Transaction,
        Until = value.Until,
        Seal = value.Seal,
        Proofs = value.Proofs,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionSubmissionSurrogate
{
    [Id(0)] public string? Transaction;
    [Id(1)] public int Protocol;
    [Id(2)] public string[]? Participants;
    [Id(3)] public byte[][]? Operations;
    [Id(4)] public int[]? Sites;
    [Id(5)] public TransactionProof[]? Proofs;
    [Id(6)] public long Until;
    [Id(7)] public byte[]? Seal;
    [Id(8)] public int LockWait;
    [Id(9)] public int VoteTimeout;
    [Id(10)] public string? TraceParent;
    [Id(11)] public string[]? Awaited;
}

[RegisterConverter]
internal sealed class TransactionSubmissionConverter : IConverter<TransactionSubmission, TransactionSubmissionSurrogate>
{
    public TransactionSubmission ConvertFromSurrogate(in TransactionSubmissionSurrogate surrogate) => new(surrogate.Transaction ?? string.Empty, surrogate.Protocol, surrogate.Participants ?? [], surrogate.Operations ?? [], surrogate.Sites ?? [])
    {
        Proofs = surrogate.Proofs ?? [],
        Until = surrogate.Until,
        Seal = surrogate.Seal ?? [],
        LockWait = surrogate.LockWait,
        VoteTimeout = surrogate.VoteTimeout,
        TraceParent = surrogate.TraceParent,
        Awaited = surrogate.Awaited ?? [],
    };

    public TransactionSubmissionSurrogate ConvertToSurrogate(in TransactionSubmission value) => new()
    {
        Transaction = value.Transaction,
        Protocol = value.Protocol,
        Participants = value.Participants,
        Operations = value.Operations,
        Sites = value.Sites,
        Proofs = value.Proofs,
        Until = value.Until,
        Seal = value.Seal,
        LockWait = value.LockWait,
        VoteTimeout = value.VoteTimeout,
        TraceParent = value.TraceParent,
        Awaited = value.Awaited,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TransactionSummarySurrogate
{
    [Id(0)] public string? Transaction;
    [Id(1)] public int Server;
    [Id(2)] public string? Party;
    [Id(3)] public int Protocol;
    [Id(4)] public string? State;
    [Id(5)] public bool InDoubt;
    [Id(6)] public bool Finished;
    [Id(7)] public long Since;
    [Id(8)] public string[]? Participants;
    [Id(9)] public string? Host;
    [Id(10)] public int Decision;
    [Id(11)] public bool ByHand;
    [Id(12)] public string[]? Locks;
    [Id(13)] public int LockCount;
    [Id(14)] public long? Age;
    [Id(15)] public bool IsOlder;
    [Id(16)] public bool IsFromLog;
}

[RegisterConverter]
internal sealed class TransactionSummaryConverter : IConverter<TransactionSummary, TransactionSummarySurrogate>
{
    public TransactionSummary ConvertFromSurrogate(in TransactionSummarySurrogate surrogate) => new(surrogate.Transaction ?? string.Empty, surrogate.Server, surrogate.Party ?? string.Empty, surrogate.Protocol, surrogate.State ?? string.Empty, surrogate.InDoubt, surrogate.Finished, surrogate.Since, surrogate.Participants ?? [])
    {
        Host = surrogate.Host ?? string.Empty,
        Decision = surrogate.Decision,
        ByHand = surrogate.ByHand,
        Locks = surrogate.Locks ?? [],
        LockCount = surrogate.LockCount,
        Age = surrogate.Age,
        IsOlder = surrogate.IsOlder,
        IsFromLog = surrogate.IsFromLog,
    };

    public TransactionSummarySurrogate ConvertToSurrogate(in TransactionSummary value) => new()
    {
        Transaction = value.Transaction,
        Server = value.Server,
        Party = value.Party,
        Protocol = value.Protocol,
        State = value.State,
        InDoubt = value.InDoubt,
        Finished = value.Finished,
        Since = value.Since,
        Participants = value.Participants,
        Host = value.Host,
        Decision = value.Decision,
        ByHand = value.ByHand,
        Locks = value.Locks,
        LockCount = value.LockCount,
        Age = value.Age,
        IsOlder = value.IsOlder,
        IsFromLog = value.IsFromLog,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct TreeStandingSurrogate
{
    [Id(0)] public string? Tree;
    [Id(1)] public int Server;
    [Id(2)] public int Leader;
    [Id(3)] public long LeaderlessFor;
    [Id(4)] public long LastLogged;
    [Id(5)] public bool IsLoading;
    [Id(6)] public bool IsLeaderZero;
    [Id(7)] public bool IsStandby;
}

[RegisterConverter]
internal sealed class TreeStandingConverter : IConverter<TreeStanding, TreeStandingSurrogate>
{
    public TreeStanding ConvertFromSurrogate(in TreeStandingSurrogate surrogate) => new(surrogate.Tree ?? string.Empty, surrogate.Server, surrogate.Leader, surrogate.LeaderlessFor, surrogate.LastLogged, surrogate.IsLoading)
    {
        IsLeaderZero = surrogate.IsLeaderZero,
        IsStandby = surrogate.IsStandby,
    };

    public TreeStandingSurrogate ConvertToSurrogate(in TreeStanding value) => new()
    {
        Tree = value.Tree,
        Server = value.Server,
        Leader = value.Leader,
        LeaderlessFor = value.LeaderlessFor,
        LastLogged = value.LastLogged,
        IsLoading = value.IsLoading,
        IsLeaderZero = value.IsLeaderZero,
        IsStandby = value.IsStandby,
    };
}
