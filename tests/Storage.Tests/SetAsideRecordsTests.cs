using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests a replica with 12 transactions whose leader has only the first 3.</summary>
public sealed class SetAsideRecordsTests
{
    private static readonly Epoch Next = new(2);
    private SimFileSystem _files = new();

    private SetAsideRecords Records => new(_files, StorageHarness.Directory, NullLogger.Instance);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Committed_records_are_kept_with_an_alarm_after_a_crash_at_any_point(bool installs)
    {
        for (var (at, isDone) = (1, false); !isDone; at++)
        {
            using var crashing = Restart(committed: 12);
            _files.InjectFault(new SimFault(at));
            Assert.True(Record.Exception(() => GiveUp(crashing, installs)) is null or SimulatedCrashException);
            isDone = !_files.FaultTriggered;
            _files = _files.LosePower(new Random(at));

            using var storage = Open(_files);
            GiveUp(storage, installs);
            storage.Storage.ReviewSets(Next, [], space: 0);

            Assert.Equal(Range(1, 4, 12).Select(t => t.Zxid), ReadAlarmed());
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Uncommitted_records_raise_no_alarm_and_stay_until_space_is_needed(bool installs)
    {
        using var storage = Restart(committed: 3);
        GiveUp(storage, installs);
        storage.Storage.ReviewSets(Next, [], SetAsideRecords.MaxUnneededBytes);
        Assert.Equal((true, 0), (storage.Storage.HasSets, storage.Storage.Alarms));
        storage.Storage.ReviewSets(Next, [], space: 0);
        Assert.Empty(Records.List());
    }

    [Theory]
    [InlineData("truncation")]
    [InlineData("later snapshot")]
    [InlineData("damage")]
    public void Records_in_a_gap_of_the_history_raise_an_alarm(string cause)
    {
        Restart(committed: 3).Dispose();
        if (cause == "damage")
        {
            DamagedReplicaQuarantine.SetAside(_files, Options, Next, NullLogger.Instance);
        }

        using var storage = Open(_files);
        if (cause == "truncation")
        {
            storage.Truncate(Z(1, 3));
        }

        storage.Install(Z(2, 9), new FakeState());
        storage.Storage.ReviewSets(Next, [new HistoryGap(Z(1, 3), Next)], space: 0);

        Assert.Equal(1, storage.Storage.Alarms);
        Assert.Equal(Range(1, 4, 12).Select(t => t.Zxid), ReadAlarmed());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Number_of_sets_is_limited_without_deleting_committed_records(bool areCommitted)
    {
        using var storage = Restart(committed: 12);
        var error = Record.Exception(() =>
        {
            for (var epoch = 3; epoch <= 3 + SetAsideRecords.MaxSets; epoch++)
            {
                storage.WriteEpochs(epoch, epoch);
                storage.Append(epoch, 1, 1);
                storage.Storage.NoteCommitted(areCommitted ? Z(epoch, 1) : Zxid.Zero);
                storage.Truncate(Z(1, 12));
            }
        });

        Assert.Equal(areCommitted ? typeof(StorageCorruptException) : null, error?.GetType());
        Assert.Equal(areCommitted ? Z(3 + SetAsideRecords.MaxSets, 1) : Z(1, 12), storage.Storage.Log.LastAppended);
        Assert.Equal(Enumerable.Repeat(areCommitted, SetAsideRecords.MaxSets), Records.List().Select(s => s.HasAlarm));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Committed_records_after_the_end_of_their_epoch_raise_an_alarm_without_a_declared_loss(bool isDamaged)
    {
        Restart(committed: 12).Dispose();
        if (isDamaged)
        {
            DamagedReplicaQuarantine.SetAside(_files, Options, Next, NullLogger.Instance);
        }

        using var storage = Open(_files);
        storage.Install(Z(2, 9), new FakeState());
        storage.Storage.ReviewSets(Next, [], space: 0, new EpochEnd(Z(1, 3), Next));

        Assert.Equal(Range(1, 4, 12).Select(t => t.Zxid), ReadAlarmed());
    }

    [Fact]
    public void Large_set_stays_until_the_history_is_known_to_contain_its_commits()
    {
        using var storage = Restart(committed: 3);
        storage.Install(Z(2, 9), new FakeState());
        storage.Storage.ReviewSets(Next, [], space: 1);
        Assert.Equal((true, 0), (storage.Storage.HasSets, storage.Storage.Alarms));
        storage.Storage.ReviewSets(Next, [], space: 1, new EpochEnd(Z(1, 3), Next));
        Assert.Empty(Records.List());
    }

    [Fact]
    public void Set_without_a_proof_is_deleted_if_the_disk_is_nearly_full()
    {
        using var storage = Restart(committed: 3);
        storage.Install(Z(2, 9), new FakeState());

        storage.Storage.ReviewSets(Next, [], space: 0);

        Assert.Empty(Records.List());
    }

    [Fact]
    public void Readable_records_after_a_torn_one_are_kept()
    {
        using (var crashed = Open(_files))
        {
            crashed.WriteEpochs(1, 1);
            crashed.Append(1, 1, 12, size: 40);
        }

        var segment = Path(FileNames.LogSegment(Z(1, 1)));
        _files.FlipBit(segment, LogFormat.HeaderSize + (3 * LogFormat.RecordSize(40)) + 1);
        ExtentFile.Delete(_files, StorageHarness.Directory);
        using var storage = Open(_files);
        storage.Storage.ReviewSets(new Epoch(1), [new HistoryGap(Z(1, 3), Next)], space: 0);

        Assert.Equal(Z(1, 3), storage.Storage.Log.LastAppended);
        Assert.Equal(Range(1, 5, 12).Select(t => t.Zxid), ReadAlarmed());
    }

    private static void GiveUp(StorageHarness storage, bool installs)
    {
        if (installs)
        {
            storage.Install(Z(1, 3), new FakeState());
        }
        else
        {
            storage.Truncate(Z(1, 3));
        }
    }

    private StorageHarness Restart(uint committed)
    {
        using (var storage = Open(_files = new SimFileSystem()))
        {
            storage.WriteEpochs(1, 1);
            storage.Append(1, 1, 12, size: 700);
            storage.Storage.NoteCommitted(Z(1, committed));
            storage.Storage.MarkDurable();
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(Next, storage.NextToken()));
        }

        return Open(_files);
    }

    private List<Zxid> ReadAlarmed()
    {
        var found = new SortedSet<Zxid>();
        foreach (var set in Records.List().Where(s => s.HasAlarm))
        {
            Assert.Equal(Z(1, 3), Records.FindStart(set));
            foreach (var name in set.Names.Where(n => FileNames.TryParseLogSegment(n, out _)))
            {
                using var scanner = SalvageScanner.Open(_files, Records.PathOf(set, name))!;
                while (scanner.MoveNext())
                {
                    found.Add(scanner.Record.Header.Zxid);
                }
            }
        }

        return [.. found.Where(zxid => zxid > Z(1, 3))];
    }
}
