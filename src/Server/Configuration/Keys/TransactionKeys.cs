using System.Globalization;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of transactions over several trees, grains and databases.</summary>
internal static class TransactionKeys
{
    private static readonly NumberKey VoteTimeout = KeyFactories.Commit.Number(
        "transactions.voteTimeout", "ms", nameof(CommitOptions.VoteTimeout), "coordinator's wait for votes before it aborts", (o, v) => o with { VoteTimeout = (int)v });

    private static readonly NumberKey LockWait = KeyFactories.Commit.Number(
        "transactions.lockWait", "ms", nameof(CommitOptions.LockWait),
        "participant's wait for locks before it votes No. At most `transactions.voteTimeout`",
        (o, v) => o with { LockWait = (int)v });

    private static readonly NumberKey ResendInterval = KeyFactories.Commit.Number(
        "transactions.resendInterval", "ms", nameof(CommitOptions.ResendInterval), "first interval for resending an unanswered message; doubles each time",
        (o, v) => o with { ResendInterval = (int)v });

    private static readonly NumberKey MaxResendInterval = KeyFactories.Commit.Number(
        "transactions.maxResendInterval", "ms", nameof(CommitOptions.MaxResendInterval), "its maximum",
        (o, v) => o with { MaxResendInterval = (int)v });

    private static readonly NumberKey Retention = KeyFactories.Commit.Number(
        "transactions.retention", "ms", nameof(CommitOptions.Retention),
        "how long finished transactions are remembered; outcomes can be queried half as long. More than twice `transactions.callTimeout`",
        (o, v) => o with { Retention = (int)v });

    private static readonly NumberKey CallTimeout = KeyFactories.Transactions.Number(
        "transactions.callTimeout", "ms", nameof(TransactionOptions.CallTimeout), "timeout of calls to servers and participants' grains", (o, v) => o with { CallTimeout = (int)v });

    public static readonly KeyTable Table = new(
        "Transactions",
        [
            VoteTimeout,
            LockWait,
            KeyFactories.Commit.Number(
                "transactions.resourcePatience", "ms", nameof(CommitOptions.ResourcePatience), "participant's additional wait for its resource",
                (o, v) => o with { ResourcePatience = (int)v }),
            ResendInterval,
            MaxResendInterval,
            KeyFactories.Commit.Number(
                "transactions.rollbackResends", "times", nameof(CommitOptions.RollbackResends), "repetitions of Rollback by 2PC's coordinator. Then the participants inquire",
                (o, v) => o with { RollbackResends = (int)v }),
            KeyFactories.Commit.Number(
                "transactions.inquiryInterval", "ms", nameof(CommitOptions.InquiryInterval), "first interval for inquiries by a participant in doubt",
                (o, v) => o with { InquiryInterval = (int)v }),
            Retention,
            KeyFactories.Commit.Number(
                "transactions.roundTrip", "ms", nameof(CommitOptions.RoundTrip), "3PC: bound for message, forced write and reply. Beyond it participants can decide differently",
                (o, v) => o with { RoundTrip = (int)v }),
            KeyFactories.Commit.Number(
                "transactions.bundleWait", "ms", nameof(CommitOptions.BundleWait), "Paxos Commit: acceptor's wait for more votes, to write and send them together",
                (o, v) => o with { BundleWait = (int)v }),
            KeyFactories.Commit.Number(
                "transactions.acceptorPatience", "ms", nameof(CommitOptions.AcceptorPatience), "Paxos Commit: time after which an acceptor recovers an unfinished transaction",
                (o, v) => o with { AcceptorPatience = (int)v }),
            CallTimeout,
            KeyFactories.Transactions.Number(
                "transactions.logPatience", "ms", nameof(TransactionOptions.LogPatience), "wait for a durable record before the log is read again",
                (o, v) => o with { LogPatience = (int)v }),
            KeyFactories.Replica.Number(
                "transactions.maxLockWait", "ms", nameof(ReplicaOptions.MaxLockWait),
                "wait of a client's write for a transaction's lock, at most a third of the session timeout. Then OperationTimeout, without effect",
                (o, v) => o with { MaxLockWait = (int)v }),
            KeyFactories.Transactions.Number(
                "transactions.maxParties", "roles", nameof(TransactionOptions.MaxParties),
                "how many coordinators, participants and acceptors a tree's leader or a server's acceptor may "
                    + "host, including those of finished transactions that it remembers. More are rejected",
                (o, v) => o with { MaxParties = (int)v }),
            KeyFactories.Replica.Number(
                "transactions.maxRecords", "roles", nameof(ReplicaOptions.MaxCommits),
                "the same for roles with records in a tree. Ensemble-wide",
                (o, v) => o with { MaxCommits = (int)v }),
            KeyFactories.Replica.Number(
                "transactions.maxRecordBytes", "bytes", nameof(ReplicaOptions.MaxCommitBytes),
                "size of these records; transactions in progress can use as much again. Ensemble-wide",
                (o, v) => o with { MaxCommitBytes = v }) with { Default = "1,073,741,824, at most an eighth of the memory, at least 268,435,456" },
            KeyFactories.Transactions.Number(
                "transactions.maxQueuedBytes", "bytes", nameof(TransactionOptions.MaxQueuedBytes),
                "message queue for one server. Further messages are dropped and sent again later",
                (o, v) => o with { MaxQueuedBytes = v }) with { Default = "67,108,864, at most 1/32 of the memory" },
            KeyFactories.Transactions.Number(
                "transactions.maxTimelineLines", "lines", nameof(TransactionOptions.MaxTimelineLines), "timeline entries that each host of roles stores",
                (o, v) => o with { MaxTimelineLines = (int)v }),
        ],
        Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var (limits, commit) = (configuration.Transactions, configuration.Transactions.Commit);
        if (commit.LockWait > commit.VoteTimeout)
        {
            Conflict(
                LockWait, commit.LockWait,
                $"a participant would wait {commit.LockWait} ms for locks, longer than the coordinator waits for its vote, {commit.VoteTimeout} ms",
                $"set {LockWait} to at most {VoteTimeout}");
            commit = commit with { LockWait = commit.VoteTimeout };
        }

        if (commit.MaxResendInterval < commit.ResendInterval)
        {
            Conflict(
                MaxResendInterval, commit.MaxResendInterval,
                $"the longest interval, {commit.MaxResendInterval} ms, is below the first, {commit.ResendInterval} ms",
                $"set {MaxResendInterval} to at least {ResendInterval}");
            commit = commit with { MaxResendInterval = commit.ResendInterval };
        }

        if (commit.Retention <= limits.CallTimeout * 2L)
        {
            Conflict(
                Retention, commit.Retention,
                $"the retention of {commit.Retention} ms must be more than twice the call timeout, {limits.CallTimeout} ms, so that no message arrives after the transaction is forgotten",
                $"raise {Retention} or lower {CallTimeout}");
        }

        return configuration with { Transactions = limits with { Commit = commit } };

        // Reports a conflict only if the key is set explicitly. The default of a key that is not set is adjusted to fit the other keys.
        void Conflict(NumberKey key, long value, FormattableString what, string remedy)
        {
            if (key.IsSetTo(values, value))
            {
                values.Error(key, what.ToString(CultureInfo.InvariantCulture), remedy);
            }
        }
    }
}
