using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>
/// Tests the flushes of starts, repairs and other rare operations. The replica has 18 committed transactions in
/// segments of five, and snapshots after 6 and 12.
/// </summary>
[Trait("Tier", "Full")]
public sealed class PowerFailureTests
{
    private const int Size = 704;
    private const int Disks = 24;

    /// <summary>Each prepares a disk, and returns the operation.</summary>
    private static readonly Dictionary<string, Func<SimFileSystem, Action>> Operations = new()
    {
        ["mark"] = Running(r => r.Storage.MarkDurable(), before: r => r.Append(1, 19, 19)),
        ["snapshot"] = Running(r => r.Snapshot(), retained: 3),
        ["snapshot that frees a segment"] = Running(r => r.Snapshot()),
        ["snapshot that frees only a snapshot"] = Running(r => r.Snapshot(), before: r =>
        {
            r.Snapshot();
            r.Append(1, 19, 19);
            r.Snapshot();
            r.Append(1, 20, 20);
        }),
        ["truncation"] = Running(r => Truncate(r, 17), before: r => r.Storage.NoteCommitted(Z(1, 17))),
        ["truncation of commits"] = Running(r => Truncate(r, 13)),
        ["truncation with a snapshot"] = Running(r => Truncate(r, 17), before: r => r.Snapshot(Z(1, 13)), retained: 3),
        ["installation"] = Running(r => r.Install(Z(1, 30), new FakeState())),
        ["installation that sets commits aside"] = Running(r => r.Install(Z(1, 3), new FakeState())),
        ["removal of a set"] = Running(r => Records(r.Files).Remove(Records(r.Files).List()[0]), r => Truncate(r, 17)),
        ["repair"] = Running(Repair, before: r => ((SimFileSystem)r.Files).FlipBit(Segment(6), 100)),
        ["start with an unflushed transaction"] = Killed(r => r.Append(1, 19, 19, Size), "flush log"),
        ["start with an unflushed mark"] = Killed(r => r.Storage.MarkDurable(), "flush log", r => r.Append(1, 19, 19)),
        ["start with an empty segment"] = Killed(r => r.Append(1, 19, 19, 4_000), "write log"),
        ["start with an unflushed epoch"] = Killed(r => r.WriteEpochs(3, 1), "flush directory"),
        ["start before the commit of an installation"] = Killed(r => r.Install(Z(2, 1), new()), "rename install"),
        ["start after the commit of an installation"] = Killed(r => r.Install(Z(1, 30), new()), "delete snapshot"),
        ["start with a damaged old segment"] = Damaged(Segment(6), 8, files => Open(files).Dispose()),
        ["start with a damaged snapshot"] = Damaged(
            Path(FileNames.Snapshot(Z(1, 12))), 500, files => Open(files).Dispose()),
        ["salvage"] = Damaged(Segment(16), 1_000, files => ReplicaSalvage.Keep(files, Options, NullLogger.Instance)),
    };

    public static TheoryData<string> Names => [.. Operations.Keys];

    [Theory]
    [MemberData(nameof(Names))]
    public void Completed_operation_survives_a_power_failure(string name)
    {
        var files = new SimFileSystem();

        Operations[name](files)();

        files.AssertDurable();
    }

    [Theory]
    [MemberData(nameof(Names))]
    public void Power_failure_during_an_operation_leaves_only_what_a_kill_can_leave(string name)
    {
        var (afterKills, afterFailures) = (new HashSet<string>(), new HashSet<string>());
        var files = new SimFileSystem();
        for (var at = 1; at == 1 || files.FaultTriggered; at++)
        {
            var operation = Operations[name](files = new SimFileSystem());
            if (at == 1)
            {
                // An earlier kill may have left data that is not durable yet.
                afterKills.UnionWith(Enumerable.Range(0, Disks).Select(n => Describe(files.LosePower(new Random(n)))));
            }

            files.InjectFault(new SimFault(at));
            Assert.True(Record.Exception(operation) is null or SimulatedCrashException);
            for (var disk = 0; disk < Disks; disk++)
            {
                afterFailures.Add(Describe(files.LosePower(new Random((at * Disks) + disk))));
            }

            files.KillProcess();
            afterKills.Add(Describe(files));
        }

        Assert.Subset(afterKills, afterFailures);
    }

    [Theory]
    [InlineData("accepted epoch")]
    [InlineData("history")]
    [InlineData("loss")]
    public void Token_of_a_small_file_also_confirms_the_transactions_before_it(string file)
    {
        var files = new SimFileSystem();
        using var replica = Fill(files);
        replica.AppendUnsynced(1, 19, 19);
        var (id, token) = (new HistoryId(0xabc), replica.NextToken());

        replica.Execute(file switch
        {
            "history" => new ZabEffect.WriteHistoryId(id, token),
            "loss" => new ZabEffect.WriteLoss(new LossRecord(id, new Epoch(900), LossStage.Declared), token),
            _ => new ZabEffect.WriteAcceptedEpoch(new Epoch(3), token),
        });

        using var started = Open(files.LosePower(new Random(1)));
        Assert.Equal((token, Z(1, 19)), (replica.Storage.DurableToken, started.History.LastLogged));
    }

    private static string Segment(uint first) => Path(FileNames.LogSegment(Z(1, first)));

    private static SetAsideRecords Records(Files.IFileSystem files) =>
        new(files, StorageHarness.Directory, NullLogger.Instance);

    private static StorageHarness Fill(SimFileSystem files, Action<StorageHarness>? then = null, int retained = 2)
    {
        var replica = Open(files, Options with { SnapshotsToRetain = retained });
        replica.WriteEpochs(2, 1);
        replica.Append(1, 1, 6, Size);
        replica.Snapshot();
        replica.Append(1, 7, 12, Size);
        replica.Snapshot();
        replica.Append(1, 13, 18, Size);
        replica.Storage.NoteCommitted(Z(1, 18));
        replica.Storage.MarkDurable();
        then?.Invoke(replica);
        return replica;
    }

    private static Func<SimFileSystem, Action> Running(
        Action<StorageHarness> operation, Action<StorageHarness>? before = null, int retained = 2) => files =>
    {
        var replica = Fill(files, before, retained);
        return () => operation(replica);
    };

    private static Func<SimFileSystem, Action> Damaged(string path, int at, Action<SimFileSystem> operation) => files =>
    {
        Fill(files).Dispose();
        files.FlipBit(path, at);
        return () => operation(files);
    };

    /// <summary>A start after a kill at the first call of a kind.</summary>
    private static Func<SimFileSystem, Action> Killed(
        Action<StorageHarness> work, string call, Action<StorageHarness>? before = null) => files =>
    {
        var probe = new SimFileSystem();
        Run(probe, int.MaxValue);
        var at = probe.Trace.FindIndex(c => c.Contains(call, StringComparison.Ordinal)) + 1;
        Assert.Throws<SimulatedCrashException>(() => Run(files, at));
        files.KillProcess();
        return () => Open(files).Dispose();

        void Run(SimFileSystem disk, int faultAt)
        {
            var replica = Fill(disk, before);
            disk.InjectFault(new SimFault(faultAt));
            work(replica);
        }
    };

    private static void Truncate(StorageHarness replica, uint last)
    {
        replica.Truncate(Z(1, last));
        replica.Storage.MarkDurable();
    }

    private static void Repair(StorageHarness replica)
    {
        var verifier = new ReplicaVerifier(replica.Files, Options, replica.Storage, replica.Logger);
        verifier.Verify(_ => { });
        verifier.Repair(Z(1, 18));
        Assert.Equal((1, false), (verifier.Found, verifier.NeedsRepair));
    }

    /// <summary>Describes what a start finds: the history, and the last transaction that is kept beside it.</summary>
    private static string Describe(SimFileSystem files)
    {
        try
        {
            using var replica = Open(files);
            var (history, kept) = (replica.History, Zxid.Zero);
            foreach (var name in files.List(StorageHarness.Directory).Where(n => n.Contains(".log.")))
            {
                using var scanner = SalvageScanner.Open(files, Path(name));
                while (scanner?.MoveNext() == true)
                {
                    kept = scanner.Record.Header.Zxid > kept ? scanner.Record.Header.Zxid : kept;
                }
            }

            return $"epoch {history.AcceptedEpoch}, {replica.State.Applied.Count} applied up to {history.LastLogged}"
                + (kept > history.LastLogged ? $", set aside up to {kept}" : string.Empty);
        }
        catch (StorageCorruptException)
        {
            return "damaged";
        }
    }
}
