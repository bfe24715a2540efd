using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class DumpTests
{
    private readonly SimFileSystem _files = new();

    [Fact]
    public void Records_that_a_running_server_appends_during_a_dump_are_not_reported_as_damage()
    {
        using var storage = Open(_files);
        storage.WriteEpochs(1, 1);
        storage.Append(1, 1, 1);
        var items = new List<LogInspectionItem>();

        LogInspector.Read(StorageHarness.Directory, _files, summarize: false, item =>
        {
            items.Add(item);
            if (item is LogInspectionItem.Entry { Zxid.Counter: 1 })
            {
                storage.Append(1, 2, 2);
                storage.Append(1, 3, 3);
            }
        });

        Assert.Equal(["Segment", "Entry", "End"], items.Select(i => i.GetType().Name));
    }

    [Fact]
    public void Dump_fails_without_a_report_of_damage_if_the_server_purges_the_segment_that_it_reads()
    {
        using var storage = Open(_files);
        storage.WriteEpochs(1, 1);
        storage.Append(1, 1, 2);
        var path = StorageHarness.Path(FileNames.LogSegment(Z(1, 1)));
        var items = new List<LogInspectionItem>();

        var error = Assert.Throws<StorageException>(() => LogInspector.Read(StorageHarness.Directory, _files, summarize: false, item =>
        {
            items.Add(item);
            if (item is LogInspectionItem.Segment)
            {
                using var file = _files.OpenWrite(path);
                _files.Rename(path, StorageHarness.Path("purged.tmp"));
                file.SetLength(LogFormat.HeaderSize + 8);
            }
        }));

        Assert.Equal($"{path} was purged by the running server while it was being read: repeat the command, or read a copy of the directory", error.Message);
        Assert.IsType<LogInspectionItem.Segment>(Assert.Single(items));
    }

    [Fact]
    public void Snapshot_that_the_server_purges_while_it_is_read_is_not_reported_as_damaged()
    {
        var path = WriteSnapshot();
        var expected = $"{path} was purged by the running server while it was being read: repeat the command, or read a copy of the directory";
        using var text = new PurgingWriter(() =>
        {
            using var file = _files.OpenWrite(path);
            _files.Rename(path, StorageHarness.Path("purged.tmp"));
            file.SetLength(file.Length - 20);
        });

        Assert.Equal(expected, Assert.Throws<StorageException>(() => SnapshotDump.Write(text, path, _files)).Message);
        Assert.DoesNotContain("DAMAGED", text.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Log_dump_prints_one_record_per_line()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Execute(new ZabEffect.Append([Create(1, "/a"), Create(2, "/a/b\nc")], storageHarness.NextToken()));
            storageHarness.Storage.Log.AppendDurabilityMark();
        }

        var (lines, damaged) = DumpLog();
        Assert.Equal(0, damaged);
        Assert.Equal(5, lines.Length);
        Assert.StartsWith("segment /data/log.0000000100000001: number 1, after zxid 0x0, first zxid 0x100000001, ", lines[0], StringComparison.Ordinal);
        Assert.StartsWith("offset 64 zxid 0x100000001 Application ", lines[1], StringComparison.Ordinal);
        Assert.Contains("create /a 4 B", lines[1], StringComparison.Ordinal);
        Assert.Contains("/a/b?c", lines[2], StringComparison.Ordinal);
        Assert.Contains("mark: everything before it was durable", lines[3], StringComparison.Ordinal);
        Assert.StartsWith("end of records at offset ", lines[4], StringComparison.Ordinal);
    }

    [Fact]
    public void Log_dump_reports_the_position_of_damage_and_prints_later_records()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 100, size: 200);
        }

        var first = StorageHarness.Path("log.0000000100000001");
        var size = LogFormat.RecordSize(200);
        _files.FlipBit(first, LogFormat.HeaderSize + (3 * size) + 100);
        var (lines, damaged) = DumpLog();
        Assert.Equal(1, damaged);
        Assert.Contains($"DAMAGED {first} at offset {LogFormat.HeaderSize + (3 * size)}: a record's checksum does not match", lines);
        Assert.Equal(99, lines.Count(l => l.StartsWith("offset ", StringComparison.Ordinal)));
    }

    [Fact]
    public void Log_dump_distinguishes_torn_tail_missing_segment_and_damaged_header()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 100, size: 200);
        }

        var names = _files.List(StorageHarness.Directory).Where(n => n.StartsWith("log.", StringComparison.Ordinal)).ToArray();
        var last = StorageHarness.Path(names[^1]);
        _files.Overwrite(last, _files.ReadAll(last)[..^10]);
        var (lines, damaged) = DumpLog();
        Assert.Equal(0, damaged);
        Assert.Single(lines, l => l.StartsWith($"TORN {last} at offset ", StringComparison.Ordinal));

        _files.Remove(StorageHarness.Path(names[1]));
        (lines, damaged) = DumpLog();
        Assert.Equal(1, damaged);
        Assert.Single(lines, l => l.Contains("a segment is missing between them", StringComparison.Ordinal));

        _files.FlipBit(StorageHarness.Path(names[2]), 20);
        (lines, damaged) = DumpLog();
        Assert.Equal(1, damaged);
        Assert.Contains($"DAMAGED {StorageHarness.Path(names[2])} at offset 0: the checksum of the segment's header does not match", lines);
    }

    [Fact]
    public void Dumps_of_an_empty_directory_report_no_segments_and_no_snapshots()
    {
        Open(_files).Dispose();
        Assert.Equal("no log segments in /data", Assert.Single(DumpLog().Lines));
        Assert.Equal("no snapshots in /data", Assert.Single(DumpSnapshots(StorageHarness.Directory).Lines));
    }

    [Fact]
    public void Snapshot_dump_lists_sessions_and_nodes_without_node_data()
    {
        var path = WriteSnapshot();
        var (lines, damaged) = DumpSnapshots(StorageHarness.Directory);
        Assert.Equal(0, damaged);
        Assert.Equal($"snapshot {path}: after zxid 0x100000003", lines[0]);
        Assert.StartsWith("offset 64 slice 0 ", lines[1], StringComparison.Ordinal);
        Assert.Contains("session 0x7 timeout 4000 ms", lines);
        Assert.Single(lines, l => l.StartsWith("/a Persistent 4 B, 1 children, czxid 0x100000001", StringComparison.Ordinal));
        Assert.Single(lines, l => l.StartsWith("/a/b Persistent 4 B, 0 children, czxid 0x100000002", StringComparison.Ordinal));
        Assert.DoesNotContain(lines, l => l.Contains("data", StringComparison.Ordinal) && !l.Contains("/data/", StringComparison.Ordinal));
    }

    [Fact]
    public void Snapshot_dump_reports_the_position_of_damage()
    {
        var path = WriteSnapshot();
        _files.FlipBit(path, 90);
        var (lines, damaged) = DumpSnapshots(path);
        Assert.Equal(1, damaged);
        Assert.Equal($"DAMAGED {path} at offset 64: a block's checksum does not match", lines[^1]);
    }

    [Fact]
    public void State_dump_shows_owners_lifetimes_answers_and_records_on_one_line_each()
    {
        var record = new ArrayBufferWriter<byte>();
        var abort = new TransactionRecord.Decided(Decision.Abort, null, "two\nlines");
        TransactionRecordCodec.Encode(record, new(new("root", 1, 1), TransactionRole.Of(new("account.a")), abort));
        var history = new TreeHistory().Add(OpCode.CreateSession, w => w.CreateSession(4_000, 8), cachesReply: true)
            .Add(OpCode.CommitRecord, w => w.CommitRecord(record.WrittenSpan), session: 0)
            .Create("/a\nb", 0, NodeKind.Ephemeral, lifetime: 7).Create("/ttl", 0, NodeKind.Ttl, lifetime: 50);
        using var text = new StringWriter { NewLine = "\n" };

        StateDump.Write(text, history.State);

        string[] starts =
        [
            "session 0x7 timeout 4000 ms, keeps 8 answers, ", "commit ", "/ Persistent 0 B",
            "/a?b Ephemeral of 0x7 0 B",
            "/ttl Ttl 50 ms 0 B",
        ];
        Assert.Equal(starts, starts.Zip(text.ToString().Split('\n'), (start, line) => line[..start.Length]));
    }

    [Fact]
    public void Snapshot_of_another_kind_of_state_is_reported_once()
    {
        using (var storage = Open(_files))
        {
            storage.Append(1, 1, 3);
            storage.Snapshot(perSlice: 1);
        }

        var (lines, damaged) = DumpSnapshots(Path(FileNames.Snapshot(Z(1, 3))));

        Assert.Equal(1, damaged);
        Assert.Single(lines, line => line.Contains("the slice is not part of a valid state", StringComparison.Ordinal));
    }

    [Fact]
    public void Summary_of_a_closed_session_names_its_nodes()
    {
        var history = new TreeHistory().Create("/a", 0, NodeKind.Ephemeral, lifetime: 7).Add(OpCode.CloseSession, w =>
        {
            w.CloseSession(1);
            w.EphemeralPath("/a"u8);
        });

        Assert.Equal(["/a"], LogEntrySummary.Of(history.Txns[^1].Payload.Span).Paths);
    }

    private string WriteSnapshot()
    {
        var state = new ReplicaState();
        Txn[] txns = [Create(1, "/a"), Create(2, "/a/b"), OpenSession(3)];
        foreach (var txn in txns)
        {
            state.Replay(txn);
        }

        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Execute(new ZabEffect.Append(txns, storageHarness.NextToken()));
        storageHarness.Storage.Sync();
        var snapshot = new GrainKeeper.Storage.Snapshots.PendingSnapshot(_files, storageHarness.Storage.Snapshots, StorageHarness.Directory, Z(1, 3));
        var reader = state.OpenState();
        bool more;
        do
        {
            var slice = new ArrayBufferWriter<byte>();
            more = reader.ReadNext(slice, 100);
            Assert.True(snapshot.Append(slice.WrittenSpan));
        }
        while (more);
        Assert.True(snapshot.Complete(Z(1, 3)));
        return StorageHarness.Path("snapshot.0000000100000003");
    }

    private static Txn Create(uint counter, string path)
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(7, (int)counter, 1_700_000_000_000, OpCode.Create));
        writer.Create(OpCode.Create, Encoding.UTF8.GetBytes(path), "data"u8, false, AclList.Open, NodeKind.Persistent, 0, 1);
        writer.End();
        return new Txn(Z(1, counter), TxnKind.Application, output.WrittenMemory.ToArray());
    }

    private static Txn OpenSession(uint counter)
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(7, 0, 1_700_000_000_000, OpCode.CreateSession));
        writer.CreateSession(4000);
        writer.End();
        return new Txn(Z(1, counter), TxnKind.Application, output.WrittenMemory.ToArray());
    }

    private (string[] Lines, int Damaged) DumpLog()
    {
        using var text = new StringWriter { NewLine = "\n" };
        var damaged = LogDump.Write(text, StorageHarness.Directory, _files);
        return (text.ToString().TrimEnd('\n').Split('\n'), damaged);
    }

    private (string[] Lines, int Damaged) DumpSnapshots(string path)
    {
        using var text = new StringWriter { NewLine = "\n" };
        var damaged = SnapshotDump.Write(text, path, _files);
        return (text.ToString().TrimEnd('\n').Split('\n'), damaged);
    }

    /// <summary>Purges a file when the first line of its dump is written.</summary>
    private sealed class PurgingWriter(Action purge) : StringWriter(CultureInfo.InvariantCulture)
    {
        public override void WriteLine(string? value)
        {
            if (GetStringBuilder().Length == 0)
            {
                purge();
            }

            base.WriteLine(value);
        }
    }
}
