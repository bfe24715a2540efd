using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Storage.Tests;

public sealed class ClientFilesTests
{
    [Fact]
    public void Records_remain_while_the_log_can_have_their_changes()
    {
        using var directory = new TemporaryDirectory();
        var files = new ClientFiles(directory.Path);
        files.Append(Records(1, 2));
        files.Roll(new Zxid(100), Records(2));
        files.Roll(new Zxid(200), Records(3));
        Assert.Equal([3], files.Read().Select(c => c.Session));

        files.Purge(new Zxid(99), long.MaxValue);
        Assert.Equal([1, 2, 2, 3], files.Read(100).Select(c => c.Session));
        files.Purge(new Zxid(150), long.MaxValue);
        Assert.Equal([2, 3], files.Read(100).Select(c => c.Session));
        files.Purge(new Zxid(150), maxBytes: 0);
        Assert.Equal([3], files.Read(100).Select(c => c.Session));
    }

    [Fact]
    public void A_torn_or_damaged_record_costs_only_itself()
    {
        var (first, second) = (Records(1), Records(2));
        for (var i = 0; i < first.Length; i++)
        {
            byte[] damaged = [.. first[..i], (byte)~first[i], .. first[(i + 1)..]];
            Assert.Equal(
                [2, 2], ClientFiles.Parse([.. first[..i], .. second, .. damaged, .. second]).Select(c => c.Session));
        }
    }

    [Fact]
    public void Only_the_records_of_wanted_sessions_are_returned() =>
        Assert.Equal([2, 2], ClientFiles.Parse(Records(1, 2, 3, 2), s => s == 2).Select(c => c.Session));

    [Fact]
    public void A_record_with_a_valid_checksum_and_invalid_content_is_skipped()
    {
        string[] tooMany = [.. Enumerable.Repeat("a", Credentials.MaxIdentities + 1)];
        var invalid = ClientFiles.Frame([new SessionClient(1, ClientName.None, null, tooMany)]);

        Assert.Equal([2], ClientFiles.Parse([.. invalid, .. Records(2)]).Select(c => c.Session));
    }

    private static byte[] Records(params long[] sessions) =>
        ClientFiles.Frame(sessions.Select(s => SessionClients.Of(s, new("app", "host", 1, "1"), Credentials.None)));
}
