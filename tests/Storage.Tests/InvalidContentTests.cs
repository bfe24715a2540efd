using System.Buffers.Binary;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests files whose checksums are valid, but whose content no correct server writes.</summary>
public sealed class InvalidContentTests
{
    private const string Data = StorageHarness.Directory;

    private readonly SimFileSystem _files = new();

    /// <summary>A block is its slice, its flags, and the numbers in its payload. The snapshot is of zxid 9.</summary>
    [Theory]
    [InlineData("0 0 5, 0 1 6, 1 2 1 16 9 9", null)]
    [InlineData("1 1 5, 1 2 1 8 9 9", "there is a block of slice 1, but slice 0 is incomplete")]
    [InlineData("0 0 5, 0 2 0 8 9 9", "there is a block of slice 0, but slice 0 is incomplete")]
    [InlineData("0 3 5, 1 2 1 8 9 9", "a block has the unknown flags 0x3")]
    [InlineData("0 2 0 0 9, 0 2 0 0 9 9", "the footer does not match")]
    [InlineData("0 1 5, 1 2 2 8 9 9", "the footer does not match")]
    [InlineData("0 1 5, 1 2 1 9 9 9", "the footer does not match")]
    [InlineData("0 1 5, 1 2 1 8 8 9", "the footer does not match")]
    [InlineData("0 1 5", "there is no footer")]
    [InlineData("0 1 5 5 5 5", "the file does not end with a footer")]
    [InlineData("0 2 5, 0 1 5", "the file does not end with a footer")]
    public void Snapshot_needs_complete_slices_and_a_footer_that_counts_them(string blocks, string? problem)
    {
        var (path, bytes) = (Path(FileNames.Snapshot(new Zxid(9))), new byte[SnapshotFormat.HeaderSize]);
        SnapshotFormat.WriteHeader(bytes, salt: 1, new Zxid(9));
        foreach (var block in blocks.Split(", ").Select(b => Array.ConvertAll(b.Split(' '), uint.Parse)))
        {
            var (offset, payload) =
                (bytes.Length, block[2..].SelectMany(n => BitConverter.GetBytes((long)n)).ToArray());
            Array.Resize(ref bytes, offset + SnapshotFormat.BlockSize(payload.Length));
            SnapshotFormat.WriteBlock(bytes.AsSpan(offset), 1, offset, block[0], block[1], payload);
        }

        _files.Overwrite(path, bytes);

        AssertCorrupt(problem, () =>
        {
            SnapshotFileReader.ReadInfo(_files, path);
            using var reader = SnapshotFileReader.Open(_files, path);
            reader.Check();
        });
    }

    [Fact]
    public void Snapshot_of_another_format_or_zxid_is_not_loaded()
    {
        using (var storage = Open(_files))
        {
            storage.WriteEpochs(1, 1);
            storage.Append(1, 1, 2);
            storage.Snapshot();
            storage.Append(1, 3, 3);
        }

        var bytes = _files.ReadAll(Path(FileNames.Snapshot(Z(1, 2))));
        _files.Overwrite(Path(FileNames.Snapshot(Z(1, 3))), [.. bytes]);
        bytes[8] = 2;
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(60), Crc32C.Of(bytes.AsSpan(0, 60)));
        _files.Overwrite(Path(FileNames.Snapshot(Z(1, 1))), bytes);

        Assert.Equal(
            [
                "offset 0: the snapshot has format version 2, this program reads 1: start the program that wrote it",
                null, "the file is named after zxid 0x100000003, and holds 0x100000002",
            ],
            SnapshotInspection.ReadAll(Data, _files).Select(snapshot => snapshot.Problem));
        using var recovered = Open(_files);
        Assert.Equal([Z(1, 3)], recovered.State.Replayed);
    }

    /// <summary>
    /// A segment is the counters of its name, its predecessor and its first record, and of its records.
    /// </summary>
    [Theory]
    [InlineData("1 0 1 1 2, 3 2 3 3", null, null)]
    [InlineData("1 0 1 1 2, 4 2 3 3", "the header's first zxid is 0x100000003, but that of the file name", null)]
    [InlineData("1 0 1 1 2, 4 2 4 3", "the first record has zxid 0x100000003, the header says 0x100000004", null)]
    [InlineData("1 0 1 1, 3 2 3 3", "the next segment continues after 0x100000002", "records are missing")]
    [InlineData("1 0 1 1 3 4", "0x100000003", "0x100000003")]
    public void Log_needs_records_in_order(string segments, string? problem, string? dumped)
    {
        using (var storage = Open(_files))
        {
            storage.WriteEpochs(1, 1);
        }

        foreach (var (number, text) in segments.Split(", ").Index())
        {
            var zxids = Array.ConvertAll(text.Split(' '), n => n == "0" ? Zxid.Zero : Z(1, (uint)(n[0] - '0')));
            var (bytes, offset) = (new byte[4_096], LogFormat.HeaderSize);
            new LogSegmentHeader(Salt: 1, number + 1, zxids[1], zxids[2], IsReused: false).Write(bytes);
            foreach (var zxid in zxids[3..])
            {
                LogFormat.WriteRecord(bytes.AsSpan(offset), 1, offset, zxid.Value, (uint)TxnKind.Application, 0, [1]);
                offset += LogFormat.RecordSize(1);
            }

            _files.Overwrite(Path(FileNames.LogSegment(zxids[0])), bytes);
        }

        var items = new List<LogInspectionItem>();
        LogInspector.Read(Data, _files, summarize: false, items.Add);

        Assert.Equal(
            dumped is null ? [] : [true],
            items.OfType<LogInspectionItem.Damage>().Select(
                d => d.What.Contains(dumped ?? "", StringComparison.Ordinal)));
        Assert.Equal(segments[^1] - '0', (int)items.OfType<LogInspectionItem.Entry>().Last().Zxid.Counter);
        AssertCorrupt(problem, () => Open(_files).Dispose());
    }

    [Theory]
    [InlineData("GKSERVER1\ncluster c\nserver 2\ntree t\n", "c 2 t False")]
    [InlineData("GKWITNESS1\ncluster c\nserver 2\ntree t\n", "c 2 t True")]
    [InlineData("GKOTHER1\ncluster c\nserver 2\ntree t\n", null)]
    [InlineData("GKSERVER1\ncluster c\n", null)]
    [InlineData("GKSERVER1\nc\nserver 2\ntree t\n", null)]
    [InlineData("GKSERVER1\ncluster c\n2\ntree t\n", null)]
    [InlineData("GKSERVER1\ncluster c\nserver 2\nt\n", null)]
    [InlineData("GKSERVER1\ncluster c\nserver x\ntree t\n", null)]
    [InlineData("GKSERVER1\ncluster c\nserver 2\ntree t\nmore\n", null)]
    [InlineData(null, null)]
    public void Identity_names_cluster_server_and_tree(string? content, string? expected)
    {
        SmallFiles.Identity.Write(_files, Data, content);

        var owner = ServerIdentity.Read(_files, Data);

        Assert.Equal(
            expected, owner is null ? null : $"{owner.ClusterId} {owner.Server} {owner.Tree} {owner.IsWitness}");
    }

    [Theory]
    [InlineData("GKSERVER1", true, "belongs to a server with a tree, but this server is a witness")]
    [InlineData("GKWITNESS1", false, "belongs to a witness, which has no tree")]
    [InlineData("GKWITNESS1", null, "belongs to cluster test, server 1, tree root, but this server is")]
    [InlineData("GKOTHER1", false, "is damaged")]
    public void Witness_and_server_refuse_the_directory_of_the_other(string kind, bool? isWitness, string refusal)
    {
        SmallFiles.Identity.Write(_files, Data, $"{kind}\ncluster test\nserver 1\ntree root\n");
        var options = isWitness is { } witness ? Options with { IsWitness = witness } : Options with { Tree = "other" };

        var error = Assert.Throws<WrongDirectoryException>(() => ServerIdentity.Check(_files, options));

        Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
        Assert.Equal(kind == "GKOTHER1", error.IsDamaged);
    }

    [Theory]
    [InlineData("x")]
    [InlineData("x 1 1")]
    [InlineData("1 x 1")]
    [InlineData("1 1 x")]
    [InlineData("1 01 1")]
    [InlineData("x 1")]
    [InlineData("x:1:1")]
    [InlineData("1:x:1")]
    [InlineData("01:1:1")]
    public void Files_of_the_origin_with_other_fields_are_damaged(string content)
    {
        Array.ForEach(
            [SmallFiles.History, SmallFiles.Loss, SmallFiles.Site, SmallFiles.Foreign],
            file => file.Write(_files, Data, content));

        Assert.Throws<StorageCorruptException>(() => OriginFiles.ReadId(_files, Data));
        Assert.Throws<StorageCorruptException>(() => OriginFiles.ReadRivals(_files, Data));
        Assert.Null(OriginFiles.FindLoss(_files, Data));
        Assert.Equal(LossSite.Unreadable, OriginFiles.FindSite(_files, Data));
    }

    [Fact]
    public void Empty_origin_has_no_files()
    {
        OriginFiles.WriteId(_files, Data, new HistoryId(1));
        OriginFiles.WriteRivals(_files, Data, [new(new ServerId(2), new HistoryId(3), Prevails: false)]);

        OriginFiles.WriteId(_files, Data, HistoryId.None);
        OriginFiles.WriteRivals(_files, Data, []);

        Assert.Empty(_files.List(Data));
        Assert.Null(OriginFiles.FindSite(_files, Data));
        Assert.Equal(EmptyReason.JoinedLater, OriginFiles.ReadEmptyReason(_files, Options with { JoinedLater = true }));
    }

    [Fact]
    public void Names_in_the_identity_are_short_and_printable()
    {
        string[] invalid = [null!, "", new('x', 129), "a b", "\u007f"];

        (Options with { ClusterId = new('!', 128), Tree = new('~', 128) }).Validate();
        (Options with { ClusterId = "~", Tree = "!" }).Validate();
        Assert.All(invalid, name => Assert.ThrowsAny<ArgumentException>((Options with { ClusterId = name }).Validate));
        Assert.All(invalid, name => Assert.ThrowsAny<ArgumentException>((Options with { Tree = name }).Validate));
    }

    [Fact]
    public void Snapshot_of_an_empty_state_is_valid_unless_its_block_has_a_negative_length()
    {
        var path = Path(FileNames.Snapshot(Z(1, 1)));
        using (var storage = Open(_files))
        {
            storage.Execute(new ZabEffect.Append([Txn(Z(1, 1))], storage.NextToken()));
            storage.Snapshot(Z(1, 1));
        }

        AssertCorrupt(null, () => SnapshotFileReader.ReadInfo(_files, path));
        _files.FlipBit(path, SnapshotFormat.HeaderSize + 3, bit: 7);
        AssertCorrupt("a block has a length of -", () => SnapshotFileReader.ReadInfo(_files, path));
    }

    [Fact]
    public void Epoch_that_is_no_number_is_damaged()
    {
        SmallFiles.AcceptedEpoch.Write(_files, Data, "x");

        AssertCorrupt("no content with a valid checksum", () => EpochFile.Read(_files, Data, FileNames.AcceptedEpoch));
    }

    private static void AssertCorrupt(string? problem, Action read)
    {
        var error = Record.Exception(read);
        var what = error is null ? null : Assert.IsType<StorageCorruptException>(error).What;
        Assert.True(problem is null ? what is null : what?.Contains(problem, StringComparison.Ordinal) == true, what);
    }
}
