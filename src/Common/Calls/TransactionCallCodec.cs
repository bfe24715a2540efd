using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Calls;

/// <summary>Serializes requests and answers about transactions.</summary>
internal static class TransactionCallCodec
{
    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionAnswer answer)
    {
        writer.Int((int)answer.Status);
        writer.Text(answer.Transaction);
        writer.Text(answer.Reason);
        writer.Records(answer.Votes, Write);
        writer.Int(answer.Leader);
        writer.Int(answer.AskWithin);
        writer.Ints(answer.Sites);
        writer.Long(answer.Until);
        writer.Bytes(answer.Seal);
        writer.Bool(answer.IsLeaderZero);
        writer.Int(answer.DefaultAcceptors);
        writer.Texts(answer.SpareIds);
        writer.ManyBytes(answer.SpareSeals);
        writer.Bool(answer.IsFinished);
        writer.Bool(answer.IsFinishing);
        writer.Texts(answer.Unfinished);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionAnswer ReadAnswer(ref CallReader reader) =>
        new((TransactionStatus)reader.Int(), reader.OptionalText(), reader.Text(), reader.Records(ReadNo), reader.Int(), reader.Int())
        {
            Sites = reader.Ints(),
            Until = reader.Long(),
            Seal = reader.Bytes(),
            IsLeaderZero = reader.Bool(),
            DefaultAcceptors = reader.Int(),
            SpareIds = reader.Texts(),
            SpareSeals = reader.ManyBytes(),
            IsFinished = reader.Bool(),
            IsFinishing = reader.Bool(),
            Unfinished = reader.Texts(),
        };

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionSubmission submission)
    {
        writer.Text(submission.Transaction);
        writer.Int(submission.Protocol);
        writer.Texts(submission.Participants);
        writer.ManyBytes(submission.Operations);
        writer.Ints(submission.Sites);
        writer.Records(submission.Proofs, Write);
        writer.Long(submission.Until);
        writer.Bytes(submission.Seal);
        writer.Int(submission.LockWait);
        writer.Int(submission.VoteTimeout);
        writer.Text(submission.TraceParent);
        writer.Texts(submission.Awaited);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionSubmission ReadSubmission(ref CallReader reader) =>
        new(reader.Text(), reader.Int(), reader.Texts(), reader.ManyBytes(), reader.Ints())
        {
            Proofs = reader.Records(ReadProof),
            Until = reader.Long(),
            Seal = reader.Bytes(),
            LockWait = reader.Int(),
            VoteTimeout = reader.Int(),
            TraceParent = reader.OptionalText(),
            Awaited = reader.Texts(),
        };

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionQuery query)
    {
        writer.Text(query.Transaction);
        writer.Long(query.Until);
        writer.Bytes(query.Seal);
        writer.Records(query.Proofs, Write);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionQuery ReadQuery(ref CallReader reader) => new(reader.Text(), reader.Long(), reader.Bytes(), reader.Records(ReadProof));

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionProof proof)
    {
        writer.Text(proof.Scheme);
        writer.Bytes(proof.Proof);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionProof ReadProof(ref CallReader reader) => new(reader.Text(), reader.Bytes());

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionSummary summary)
    {
        writer.Text(summary.Transaction);
        writer.Int(summary.Server);
        writer.Text(summary.Party);
        writer.Int(summary.Protocol);
        writer.Text(summary.State);
        writer.Bool(summary.InDoubt);
        writer.Bool(summary.Finished);
        writer.Long(summary.Since);
        writer.Texts(summary.Participants);
        writer.Text(summary.Host);
        writer.Int(summary.Decision);
        writer.Bool(summary.ByHand);
        writer.Texts(summary.Locks);
        writer.Int(summary.LockCount);
        writer.OptionalLong(summary.Age);
        writer.Bool(summary.IsOlder);
        writer.Bool(summary.IsFromLog);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionSummary ReadSummary(ref CallReader reader) =>
        new(reader.Text(), reader.Int(), reader.Text(), reader.Int(), reader.Text(), reader.Bool(), reader.Bool(), reader.Long(), reader.Texts())
        {
            Host = reader.Text(),
            Decision = reader.Int(),
            ByHand = reader.Bool(),
            Locks = reader.Texts(),
            LockCount = reader.Int(),
            Age = reader.OptionalLong(),
            IsOlder = reader.Bool(),
            IsFromLog = reader.Bool(),
        };

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, LoggedTransactions logged)
    {
        writer.Records(logged.Parties, Write);
        writer.Records(logged.Trees, Write);
        writer.Bool(logged.IsCut);
    }

    /// <summary>Reads the fields.</summary>
    public static LoggedTransactions ReadLogged(ref CallReader reader) => new(reader.Records(ReadSummary), reader.Records(ReadStanding), reader.Bool());

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, TransactionLine line)
    {
        writer.Long(line.At);
        writer.Int(line.Server);
        writer.Text(line.Party);
        writer.Text(line.What);
        writer.Text(line.Host);
    }

    /// <summary>Reads the fields.</summary>
    public static TransactionLine ReadLine(ref CallReader reader) => new(reader.Long(), reader.Int(), reader.Text(), reader.Text()) { Host = reader.Text() };

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, DatabaseSummary database)
    {
        writer.Text(database.Participant);
        writer.Text(database.Problem);
        writer.Records(database.Prepared, Write);
        writer.Text(database.LogTree);
        writer.Bool(database.IsDriven);
        writer.Int(database.Server);
        writer.OptionalLong(database.MaxPrepared);
        writer.OptionalLong(database.LookedAt);
    }

    /// <summary>Reads the fields.</summary>
    public static DatabaseSummary ReadDatabase(ref CallReader reader) => new(reader.Text(), reader.OptionalText(), reader.Records(ReadPrepared))
    {
        LogTree = reader.Text(),
        IsDriven = reader.Bool(),
        Server = reader.Int(),
        MaxPrepared = (int?)reader.OptionalLong(),
        LookedAt = reader.OptionalLong(),
    };

    private static void Write(CallWriter writer, TransactionNo no)
    {
        writer.Text(no.Participant);
        writer.Text(no.Reason);
        writer.Int((int)no.Cause);
    }

    private static TransactionNo ReadNo(ref CallReader reader) =>
        new(reader.Text(), reader.Text()) { Cause = (NoVoteCause)reader.Int() };

    private static void Write(CallWriter writer, TreeStanding standing)
    {
        writer.Text(standing.Tree);
        writer.Int(standing.Server);
        writer.Int(standing.Leader);
        writer.Long(standing.LeaderlessFor);
        writer.Long(standing.LastLogged);
        writer.Bool(standing.IsLoading);
        writer.Bool(standing.IsLeaderZero);
        writer.Bool(standing.IsStandby);
    }

    private static TreeStanding ReadStanding(ref CallReader reader) =>
        new(reader.Text(), reader.Int(), reader.Int(), reader.Long(), reader.Long(), reader.Bool())
        {
            IsLeaderZero = reader.Bool(),
            IsStandby = reader.Bool(),
        };

    private static void Write(CallWriter writer, PreparedInDatabase prepared)
    {
        writer.Text(prepared.Gid);
        writer.Text(prepared.Transaction);
        writer.Long(prepared.Since);
        writer.Long(prepared.Age);
        writer.Text(prepared.State);
    }

    private static PreparedInDatabase ReadPrepared(ref CallReader reader) => new(reader.Text(), reader.Text(), reader.Long(), reader.Long(), reader.Text());
}
