using GrainKeeper.Grains.Standby;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests each row of <see cref="SmallFiles"/> on a simulated disk.</summary>
public sealed class SmallFileTableTests
{
    private const string Folder = "/data";

    public static TheoryData<string> Names => [.. SmallFiles.All.Select(file => file.Name)];

    [Theory]
    [MemberData(nameof(Names))]
    public void Write_is_durable_or_throws_and_leaves_a_whole_content(string name)
    {
        var file = SmallFiles.Named(name);
        foreach (var error in new[] { null, SimFault.NoSpace })
        {
            for (var (call, hasFailed) = (1, true); hasFailed; call++)
            {
                var disk = new SimFileSystem();
                file.Write(disk, Folder, "1");
                disk.InjectFault(new SimFault(call, error));

                hasFailed = Record.Exception(() => file.Write(disk, Folder, "22")) is not null;

                Assert.Equal(disk.FaultTriggered || call == 1, hasFailed);
                Assert.Matches(hasFailed ? "^(1|22)$" : "^22$", file.Read(disk.LosePower(new Random(call)), Folder));
            }
        }
    }

    [Theory]
    [MemberData(nameof(Names))]
    public void Missing_or_damaged_file_is_found_and_follows_its_rule(string name)
    {
        var (file, disk, path) = (SmallFiles.Named(name), new SimFileSystem(), Path.Combine(Folder, name));
        var content = file.Format == SmallFileFormat.Mark ? string.Empty : "12";
        var isRedundant = file.Format is SmallFileFormat.Copied or SmallFileFormat.Edited or SmallFileFormat.Slots;
        Assert.Equal(Expected(file.IfMissing), Read());
        file.Write(disk, Folder, content);
        for (var bit = 0; bit < disk.ReadAll(path).Length * 8; bit++)
        {
            disk.FlipBit(path, bit / 8, bit % 8);
            Assert.False(file.Holds(disk, Folder, content));
            Assert.Equal(isRedundant ? content : Expected(file.IfDamaged), Read());
            disk.FlipBit(path, bit / 8, bit % 8);
        }

        Assert.True(file.Holds(disk, Folder, content));

        string? Read() => Record.Exception(() => file.Read(disk, Folder)) is StorageCorruptException
            ? "refused"
            : file.Read(disk, Folder);

        static string? Expected(SmallFileRule rule) =>
            rule == SmallFileRule.Refuse ? "refused" : rule == SmallFileRule.Present ? string.Empty : null;
    }

    [Fact]
    public void Verification_reports_a_damaged_row_whose_content_it_does_not_know()
    {
        var disk = new SimFileSystem();
        using var replica = StorageHarness.Open(disk);
        SmallFiles.Foreign.Write(disk, Folder, "1");
        disk.FlipBit(Path.Combine(Folder, SmallFiles.Foreign.Name), 0, 0);

        replica.Storage.RepairSmallFiles(name => Assert.Fail(name));

        Assert.EndsWith("foreign is damaged. Check the disk", replica.Logged[^1].Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Mark_of_a_full_copy_that_cannot_be_written_is_an_error()
    {
        var disk = new SimFileSystem();
        var mark = new StoredCopyMark(Folder, disk);
        disk.InjectFault(new SimFault(1, SimFault.NoSpace));

        Assert.ThrowsAny<StorageException>(() => mark.Change(m => m.OnOvertaken(1), () => Assert.Fail("not stored")));

        mark.Change(m => m.OnOvertaken(1), () => { });
        Assert.True(new StoredCopyMark(Folder, disk.LosePower(new Random(1))).IsSet);
    }
}
