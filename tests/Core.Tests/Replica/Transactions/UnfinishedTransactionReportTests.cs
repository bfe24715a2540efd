using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>Tests the unfinished transactions that a server reports from its own log, whether or not it leads, and also without a leader.</summary>
public class UnfinishedTransactionReportTests
{
    private static readonly TransactionRecord Prepared = new TransactionRecord.Prepared(TransactionLogProbe.Descriptor, default, default);
    private readonly TestEnsemble _ensemble = new(3);

    [Fact]
    public void Server_without_quorum_reports_prepared_transactions_with_locks_and_start_time()
    {
        var leader = _ensemble.Leader;
        var began = _ensemble.Now.Wall;
        leader.MustPrepare(1, (OpCode.Create, Frames.Create("/a")), (OpCode.Create, Frames.Create("/b")));
        leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(2), TransactionLogProbe.Key(2).Role, Prepared));
        _ensemble.Run();
        _ensemble.Advance(5_000);

        // The last record reaches the survivor's log. The leader fails before it can report the commit.
        var survivor = _ensemble[1];
        leader.ConfirmsWrites = false;
        _ensemble.Hold(survivor, leader);
        _ensemble.Hold(_ensemble[2], leader);
        var written = _ensemble.Now.Wall;
        leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(3), TransactionLogProbe.Key(3).Role, Prepared));
        _ensemble.Run();
        Assert.Null(survivor.State.TransactionRecordTable.Find(TransactionLogProbe.Key(3)));
        _ensemble.Kill(leader);
        _ensemble.Kill(_ensemble[2]);
        _ensemble.Run();
        var died = _ensemble.Now.Monotonic;
        _ensemble.Advance(60_000);

        Assert.Equal(died, survivor.Core.Status.LeaderlessSince);
        var report = survivor.Core.Report(ReplicaReportParts.UnfinishedTransactions, 100);
        Assert.False(report.IsCut);
        Assert.Equal(
            [("root:7:1", "tree.root", began, false), ("root:7:2", "pg.a", began, false), ("root:7:3", "pg.a", written, false)],
            report.UnfinishedTransactions.Select(c => (c.Key.Id.ToString(), c.Key.Role.ToString(), c.Since, c.IsOlder)));
        Assert.All(report.UnfinishedTransactions, c => Assert.Null(c.Decision));
        Assert.Equal(["/", "/a", "/b"], report.UnfinishedTransactions[0].Paths);
        Assert.Equal(3, report.UnfinishedTransactions[0].PathCount);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Report_marks_truncated_lists_of_transactions_and_paths()
    {
        var leader = _ensemble.Leader;
        leader.MustPrepare(1, [.. Enumerable.Range(0, UnfinishedTransaction.MaxPaths + 9).Select(i => (OpCode.Create, Frames.Create($"/n{i}")))]);
        leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(2), TransactionLogProbe.Key(2).Role, Prepared));
        _ensemble.Run();
        var report = leader.Core.Report(ReplicaReportParts.UnfinishedTransactions, 1);
        Assert.True(report.IsCut);
        var only = Assert.Single(report.UnfinishedTransactions);
        Assert.Equal((UnfinishedTransaction.MaxPaths, UnfinishedTransaction.MaxPaths + 10), (only.Paths.Count, only.PathCount));
        Assert.Null(leader.Core.Status.LeaderlessSince);
    }

    [Fact]
    public void Report_after_restore_omits_finished_transactions_and_marks_start_times_as_inexact()
    {
        var leader = _ensemble.Leader;
        leader.MustPrepare(1, (OpCode.Create, Frames.Create("/a")));
        leader.MustPrepare(2, (OpCode.Create, Frames.Create("/b")));
        leader.MustFinish(2);
        var copy = new ReplicaState();
        TransactionLogProbe.Copy(leader.State, copy);
        _ensemble.Advance(1_000);
        var later = _ensemble.Now.Wall;
        new TestClient(leader).Connect().Create("/later");
        foreach (var txn in leader.Log)
        {
            copy.Replay(txn);
        }

        var open = Assert.Single(UnfinishedTransactionReport.Of(copy.TransactionRecordTable, [], TransactionLogProbe.TreeKey().Role));
        Assert.Equal((TransactionLogProbe.Id(1), later, true), (open.Key.Id, open.Since, open.IsOlder));
    }
}
