using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class SetAsideExportTests
{
    /// <summary>
    /// Six transactions create the nodes 1 to 6. The segments 1, 3 and 5 have two each, and file 4 is a snapshot. A
    /// fault removes a file (-), or damages its header (h), its first record (a) or its second one (b).
    /// </summary>
    [Theory]
    [InlineData(2, "", "create 3456", "")]
    [InlineData(2, "-1", "create 3456", "")]
    [InlineData(0, "-1", "state 1234, create 56", "")]
    [InlineData(2, "-3 -5", "state 34", "")]
    [InlineData(0, "-3 -5", "state 1234", "")]
    [InlineData(0, "-5", "create 1234", "")]
    [InlineData(4, "-5", "", "")]
    [InlineData(0, "h3", "state 1234, create 56", "3")]
    [InlineData(0, "a3 a4", "create 12456", "34")]
    [InlineData(0, "b5", "create 12345", "5")]
    public void Export_takes_from_the_snapshot_what_the_log_lacks(
        uint after, string faults, string expected, string damaged)
    {
        var (files, history) = (new SimFileSystem(), new TreeHistory());
        using (var storage = Open(files))
        {
            for (var i = 1; i <= 6; i++)
            {
                storage.Execute(new ZabEffect.Append([history.Create($"/{i}", 1_500).Txns[^1]], storage.NextToken()));
                storage.Storage.Sync();
                _ = i == 4 ? history.WriteSnapshot(files) : null;
            }
        }

        foreach (var fault in faults.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            var zxid = Z(1, (uint)(fault[1] - '0'));
            var path = Path(fault[1] == '4' ? FileNames.Snapshot(zxid) : FileNames.LogSegment(zxid));
            files.FlipBit(path, fault[0] switch { 'a' => LogFormat.HeaderSize + 100, 'b' => 2_000, _ => 0 });
            if (fault[0] == '-')
            {
                files.Remove(path);
            }
        }

        var records = new SetAsideRecords(files, StorageHarness.Directory, NullLogger.Instance);
        Assert.Empty(records.ListForExport());
        records.RaiseAlarm("", after == 0 ? Zxid.Zero : Z(1, after));
        var export = new SetAsideExport(files, records, Assert.Single(records.ListForExport()));

        var groups = export.Read().GroupBy(operation => operation.Operation, operation => operation.Path[1]);

        Assert.Equal(
            expected, string.Join(", ", groups.Select(group => $"{group.Key} {string.Concat(group.Order())}")));
        Assert.Equal(damaged, string.Concat(export.Damaged.Select(path => path[^1])));
    }

    [Theory]
    [InlineData("a\r\n\tb", "\"data\":\"a\\r\\n\\tb\"")]
    [InlineData("\u0001", "\"base64\":\"AQ==\"")]
    [InlineData("\u000b", "\"base64\":\"Cw==\"")]
    public void Data_with_control_characters_is_written_as_Base64(string data, string expected)
    {
        using var output = new MemoryStream();

        OperationLines.Write(output, [new AloneOperation(Z(1, 1), 0, 0, "create", "/a", Encoding.UTF8.GetBytes(data))]);

        Assert.EndsWith($"{expected}}}\n", Encoding.UTF8.GetString(output.ToArray()), StringComparison.Ordinal);
    }

    [Fact]
    public void Deleted_tree_with_an_alarm_is_lost()
    {
        using var trees = new TemporaryDirectory();
        Assert.Empty(SetAsideRecords.FindLostTrees(trees.Path));
        var lost = System.IO.Directory.CreateDirectory($"{trees.Path}/{SetAsideRecords.DeletedTrees}/lost").FullName;
        System.IO.Directory.CreateDirectory($"{lost}-not");

        File.WriteAllText($"{lost}/alarm", "");

        Assert.Equal([lost], SetAsideRecords.FindLostTrees(trees.Path));
    }
}
