using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>Acts as the host of atomic commit in tests.</summary>
internal static class TransactionLogProbe
{
    private static long _ticket;

    public static TransactionId Id(long number = 1) => new("root", 7, number);

    public static TransactionRoleKey Key(long number = 1, string owner = "pg.a") => new(Id(number), TransactionRole.Of(new ParticipantId(owner)));

    public static KeyedTransactionRecord Entry(long number = 1, string reason = "r", string owner = "pg.a") =>
        new(Id(number), Key(number, owner).Role, new TransactionRecord.Decided(Decision.Abort, null, reason));

    public static Epoch Epoch(this TestServer server) => server.Core.Status.CurrentEpoch;

    public static long Ask(this TestServer server, Func<long, Epoch, TransactionLogRequest> make)
    {
        var ticket = ++_ticket;
        server.Step(new ReplicaInput.TransactionLogCall(make(ticket, server.Epoch())));
        return ticket;
    }

    public static long Write(this TestServer server, KeyedTransactionRecord entry) => server.Ask((t, e) => new TransactionLogRequest.Write(e, t, entry));

    public static long Forget(this TestServer server, TransactionRoleKey key) => server.Ask((t, e) => new TransactionLogRequest.Forget(e, t, key));

    public static long Read(this TestServer server, TransactionRoleKey key, bool barrier) => server.Ask((t, e) => new TransactionLogRequest.Read(e, t, key, barrier));

    /// <summary>The answer to a request as text; null before it arrives.</summary>
    public static string? AnswerTo(this TestServer server, long ticket)
    {
        var answers = server.TransactionLogEvents.Select(n => n switch
        {
            TransactionLogEvent.RequestCompleted a when a.Ticket == ticket => a.Reason.Length > 0 ? $"{a.Result}: {a.Reason}" : a.Result.ToString(),
            TransactionLogEvent.RecordsRead r when r.Ticket == ticket => r.Found is null ? "nothing" : Describe(r.Found),
            _ => null,
        }).Where(a => a is not null).ToArray();
        Assert.InRange(answers.Length, 0, 1);
        return answers.SingleOrDefault();
    }

    public static string Describe(TransactionRecordSet commit) => $"{commit.Key}: {string.Join(", ", commit.Records().Select(r => r.Describe()))}";

    public static string[] Describe(IEnumerable<TransactionRecordSet> commits) => [.. commits.Select(Describe).Order(StringComparer.Ordinal)];

    /// <summary>The records on a server.</summary>
    public static string[] Records(this TestServer server) => Describe(server.State.TransactionRecordTable.ToArray());

    /// <summary>The key of the tree's own participant.</summary>
    public static TransactionRoleKey TreeKey(long number = 1) => new(Id(number), TransactionRole.Of(new ParticipantId("tree.root")));

    public static byte[] Operations(params (OpCode Type, byte[] Body)[] operations) => OperationsOf(Credentials.None, operations);

    public static byte[] OperationsOf(Credentials caller, params (OpCode Type, byte[] Body)[] operations) => TreeOperations.Encode(caller, Frames.Multi(operations));

    public static long Prepare(this TestServer server, long number, byte[] payload, int lockWait = 5_000) =>
        server.Ask((t, e) => new TransactionLogRequest.Prepare(e, t, Id(number), payload, lockWait));

    public static long Finish(this TestServer server, long number, bool commit) => server.Ask((t, e) => new TransactionLogRequest.Finish(e, t, Id(number), commit));

    public static long WriteDecision(this TestServer server, long number, Decision decision = Decision.Commit) =>
        server.Write(new KeyedTransactionRecord(Id(number), TreeKey().Role, new TransactionRecord.Decided(decision, null, string.Empty)));

    public static long WritePrepared(this TestServer server, long number, ReadOnlyMemory<byte> redo) =>
        server.Write(new KeyedTransactionRecord(Id(number), TreeKey().Role, new TransactionRecord.Prepared(Descriptor, redo, default)));

    public static TransactionDescriptor Descriptor { get; } = new(CommitProtocol.TwoPhase, [new ParticipantId("tree.root")], 0);

    /// <summary>The vote as text; null before it arrives.</summary>
    public static string? VoteOf(this TestServer server, long ticket) =>
        server.TransactionLogEvents.OfType<TransactionLogEvent.Prepared>().SingleOrDefault(p => p.Ticket == ticket)?.Vote.ToString();

    /// <summary>Prepares a transaction and writes the prepared record to the log.</summary>
    public static void MustPrepare(this TestServer server, long number, params (OpCode Type, byte[] Body)[] operations)
    {
        var payload = Operations(operations);
        var ticket = server.Prepare(number, payload);
        Assert.Equal("Yes", server.VoteOf(ticket));
        var record = server.WritePrepared(number, payload);
        server.Ensemble.Run();
        Assert.Equal("Done", server.AnswerTo(record));
    }

    /// <summary>Writes the decision and finishes the transaction.</summary>
    public static void MustFinish(this TestServer server, long number, bool commit = true)
    {
        server.WriteDecision(number, commit ? Decision.Commit : Decision.Abort);
        server.Ensemble.Run();
        var ticket = server.Finish(number, commit);
        server.Ensemble.Run();
        Assert.Equal("Done", server.AnswerTo(ticket));
    }

    /// <summary>Copies a state slice by slice, as a snapshot does.</summary>
    public static void Copy(ReplicaState from, ReplicaState to, int size = 100_000, Action? duringCopy = null, List<byte>? firsts = null)
    {
        var reader = from.OpenState();
        var writer = to.BeginRestore();
        var slice = new ArrayBufferWriter<byte>();
        bool more;
        do
        {
            slice.Clear();
            more = reader.ReadNext(slice, size);
            writer.Write(slice.WrittenSpan);
            firsts?.Add(slice.WrittenSpan[0]);
            duringCopy?.Invoke();
            duringCopy = null;
        }
        while (more);

        writer.Complete(reader.Zxid);
    }
}
