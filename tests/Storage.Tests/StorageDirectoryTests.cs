using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Testing;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the directory's identity and its epoch files.</summary>
public sealed class StorageDirectoryTests
{
    private readonly SimFileSystem _files = new();

    public static IEnumerable<object[]> Others() => new TheoryData<StorageOptions, string>
    {
        { Options with { Server = new ServerId(2) }, "this server is cluster test, server 2, tree root" },
        { Options with { Tree = "other" }, "this server is cluster test, server 1, tree other" },
        { Options with { ClusterId = "prod" }, "this server is cluster prod, server 1, tree root" },
    };

    [Theory]
    [MemberData(nameof(Others))]
    internal void Directory_of_another_server_tree_or_cluster_is_rejected(StorageOptions other, string expected)
    {
        Open(_files).Dispose();
        var error = Assert.Throws<WrongDirectoryException>(() => Open(_files, other));
        Assert.Contains("belongs to cluster test, server 1, tree root", error.Message, StringComparison.Ordinal);
        Assert.Contains(expected, error.Message, StringComparison.Ordinal);
        Assert.Contains("move its content away", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Damaged_identity_file_is_rejected()
    {
        Open(_files).Dispose();
        var path = StorageHarness.Path("server");
        var sound = _files.ReadAll(path);
        for (var offset = 0; offset < sound.Length; offset++)
        {
            _files.Overwrite(path, sound);
            _files.FlipBit(path, offset, offset % 7);
            Assert.Contains("is damaged", Assert.Throws<WrongDirectoryException>(() => Open(_files)).Message, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData("log.0000000100000001", false)]
    [InlineData("snapshot.0000000100000001", false)]
    [InlineData("install", false)]
    [InlineData("somebody's file", true)]
    public void Directory_with_data_but_no_identity_file_is_rejected(string name, bool isForeign)
    {
        _files.Overwrite(StorageHarness.Path(name), [1]);
        var error = Assert.Throws<WrongDirectoryException>(() => Open(_files));
        Assert.Contains($"holds {name} but no identity file", error.Message, StringComparison.Ordinal);
        Assert.Equal(isForeign, error.IsForeign);
    }

    [Theory]
    [InlineData("currentEpoch")]
    [InlineData("log.0000000500000001")]
    public void Files_that_are_put_back_while_the_server_runs_are_neither_used_nor_deleted(string second)
    {
        using (var storage = Open(_files))
        {
            storage.WriteEpochs(5, 5);
            storage.Append(5, 1, 3);
        }

        var deleted = _files.List(StorageHarness.Directory).ToDictionary(n => n, n => _files.ReadAll(StorageHarness.Path(n)));
        foreach (var name in deleted.Keys)
        {
            _files.Remove(StorageHarness.Path(name));
        }

        Assert.Throws<WrongDirectoryException>(() => Open(_files, Options with { HadData = true }));
        _files.Overwrite(StorageHarness.Path("acceptedEpoch"), deleted["acceptedEpoch"]);
        _files.Overwrite(StorageHarness.Path(second), deleted[second]);
        Assert.Contains("stop the server first, and delete 'lost'", Assert.Throws<WrongDirectoryException>(() => Open(_files)).Message, StringComparison.Ordinal);
        Assert.Equal(deleted[second], _files.ReadAll(StorageHarness.Path(second)));

        var disk = _files.LosePower(new Random(1));
        DamagedReplicaQuarantine.SetAside(disk, Options, new Epoch(7), new FakeLogger());
        using (var lost = Open(disk))
        {
            Assert.Equal((true, new Epoch(7)), (lost.History.IsLost, lost.History.AcceptedEpoch));
            Assert.Equal(deleted[second], disk.ReadAll(StorageHarness.Path("damaged-1." + second)));
        }

        foreach (var (name, content) in deleted)
        {
            _files.Overwrite(StorageHarness.Path(name), content);
        }

        _files.Remove(StorageHarness.Path("lost"));
        using var complete = Open(_files);
        Assert.Equal((false, Z(5, 3)), (complete.History.IsLost, complete.History.LastLogged));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Directory_that_was_emptied_stays_damaged_after_a_restart_until_a_leader_or_the_operator_decides(bool isWitness)
    {
        var options = Options with { IsWitness = isWitness, IsNew = true };
        Replace("acceptedEpoch", 0);
        Replace("currentEpoch", 0);
        Assert.True(Assert.Throws<WrongDirectoryException>(() => Open(_files, options with { HadData = true })).IsDamaged);
        var disk = _files.LosePower(new Random(1));
        Assert.Contains("were deleted", Assert.Throws<WrongDirectoryException>(() => Open(disk, options)).Message, StringComparison.Ordinal);
        Assert.Null(DamagedReplicaQuarantine.FindPromisedEpoch(disk, options));

        DamagedReplicaQuarantine.SetAside(disk, options, new Epoch(7), new FakeLogger());
        using (var storage = Open(disk, options))
        {
            Assert.Equal((true, new Epoch(7)), (storage.History.IsLost, storage.History.AcceptedEpoch));
        }

        DamagedReplicaQuarantine.AcceptLoss(_files, StorageHarness.Directory, new FakeState(), new FakeLogger());
        using var accepted = Open(_files, options);
        Assert.False(accepted.History.IsLost);
    }

    [Fact]
    public void Directory_with_epoch_files_but_no_identity_file_is_rejected()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(3, 2);
        }

        _files.Remove(StorageHarness.Path("server"));
        Assert.Throws<WrongDirectoryException>(() => Open(_files));
    }

    [Theory]
    [InlineData("acceptedEpoch")]
    [InlineData("currentEpoch")]
    public void Missing_or_damaged_epoch_file_is_rejected(string name)
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(3, 2);
        }

        var path = StorageHarness.Path(name);
        var sound = _files.ReadAll(path);
        for (var offset = 0; offset < sound.Length; offset++)
        {
            _files.Overwrite(path, sound);
            _files.FlipBit(path, offset, offset % 7);
            Assert.Equal(path, Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
            _files.Overwrite(path, sound[..offset]);
            Assert.Equal(path, Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
        }

        _files.Remove(path);
        Assert.Contains("the file is missing", Assert.Throws<StorageCorruptException>(() => Open(_files)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Log_with_an_epoch_above_the_accepted_epoch_is_rejected()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(2, 2);
            storageHarness.Append(2, 1, 3);
        }

        Replace("acceptedEpoch", 1);
        Replace("currentEpoch", 1);
        Assert.Contains(
            "ends at zxid 0x200000003 of epoch 2, but only epoch 1 was ever accepted",
            Assert.Throws<StorageCorruptException>(() => Open(_files)).Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public void Current_epoch_above_the_accepted_epoch_is_rejected()
    {
        Open(_files).Dispose();
        Replace("currentEpoch", 1);
        Assert.Contains(
            "the current epoch is 1, but only epoch 0 was ever accepted",
            Assert.Throws<StorageCorruptException>(() => Open(_files)).Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public void Log_may_end_in_a_later_epoch_than_the_current_epoch()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(2, 1);
            storageHarness.Append(2, 1, 3);
        }

        using var again = Open(_files);
        Assert.Equal((new Epoch(1), Z(2, 3)), (again.History.CurrentEpoch, again.History.LastLogged));
    }

    [Fact]
    public void Lowering_an_epoch_or_exceeding_the_accepted_epoch_throws()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(3, 2);
        Assert.ThrowsAny<Exception>(() => storageHarness.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(2), 10)));
        Assert.ThrowsAny<Exception>(() => storageHarness.Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(1), 11)));
        Assert.ThrowsAny<Exception>(() => storageHarness.Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(4), 12)));
    }

    [Fact]
    public void Error_names_the_storage_option_out_of_range()
    {
        Assert.Contains("SegmentBytes", Message(Options with { SegmentBytes = 1 }), StringComparison.Ordinal);
        Assert.Contains("FirstSegmentBytes", Message(Options with { FirstSegmentBytes = 1 << 20 }), StringComparison.Ordinal);
        Assert.Contains("SnapshotsToRetain must be 1 to 1000", Message(Options with { SnapshotsToRetain = 0 }), StringComparison.Ordinal);
        Assert.Contains("Server", Message(Options with { Server = new ServerId(65_536) }), StringComparison.Ordinal);
        Assert.Contains("Tree", Message(Options with { Tree = "a b" }), StringComparison.Ordinal);
        Assert.Contains("ClusterId", Message(Options with { ClusterId = "a\nserver 2" }), StringComparison.Ordinal);

        static string Message(StorageOptions options) => Assert.ThrowsAny<ArgumentException>(options.Validate).Message;
    }

    [Theory]
    [InlineData(28, "The disk is full")]
    [InlineData(5, "The disk reports an error")]
    [InlineData(122, "quota")]
    [InlineData(30, "read-only")]
    [InlineData(13, "permission")]
    public void Disk_error_message_names_operation_file_and_remedy(int errno, string remedy)
    {
        var error = DiskErrorTranslator.From("write 5 bytes to", "/x/log.1", new IOException("strerror", errno));
        Assert.StartsWith("cannot write 5 bytes to /x/log.1: strerror", error.Message, StringComparison.Ordinal);
        Assert.Contains(remedy, error.Message, StringComparison.Ordinal);
        Assert.Contains(remedy, DiskErrorTranslator.FromErrno("flush", "/x", errno).Message, StringComparison.Ordinal);
    }

    private void Replace(string name, int epoch)
    {
        var line = $"GKEPOCH1 {name} {epoch}";
        var checksum = Crc32C.Of(Encoding.ASCII.GetBytes(line));
        _files.Overwrite(StorageHarness.Path(name), Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{line} {checksum:x8}\n")));
    }
}
