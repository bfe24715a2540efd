using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Tests.Sessions;

public class SessionIdentityTests
{
    private static readonly byte[] Secret = "0123456789abcdef"u8.ToArray();

    [Fact]
    public void Password_matches_only_its_own_session_and_secret()
    {
        var password = new byte[SessionPassword.Length];
        SessionPassword.Derive(Secret, 42, password);

        Assert.True(SessionPassword.Matches(Secret, 42, password));
        Assert.False(SessionPassword.Matches(Secret, 43, password));
        Assert.False(SessionPassword.Matches("0123456789abcdeg"u8, 42, password));
        Assert.False(SessionPassword.Matches(Secret, 42, password.AsSpan(0, 15)));
        Assert.False(SessionPassword.Matches(Secret, 42, default));
        for (var i = 0; i < password.Length; i++)
        {
            password[i] ^= 1;
            Assert.False(SessionPassword.Matches(Secret, 42, password));
            password[i] ^= 1;
        }
    }

    [Fact]
    public void ZooKeeper_password_equals_that_of_a_real_server()
    {
        var password = new byte[SessionPassword.Length];
        ZooKeeperSessionPassword.Derive(0x100001e7694000e, password);

        Assert.Equal("4D22C93243818284B0254F34C8BC9030", Convert.ToHexString(password));
        Assert.True(ZooKeeperSessionPassword.Matches(0x100001e7694000e, password));
        Assert.False(ZooKeeperSessionPassword.Matches(0x100001e7694000f, password));
        Assert.False(ZooKeeperSessionPassword.Matches(0x100001e7694000e, password.AsSpan(1)));
    }

    [Fact]
    public void Session_ids_are_unique_and_start_with_the_server_id()
    {
        var table = new SessionTable();
        var first = new SessionIdGenerator(new ServerId(255), 7L << 20);
        var ids = Enumerable.Range(0, 1_000).Select(_ => first.Next(table)).ToList();

        Assert.Equal(1_000, ids.Distinct().Count());
        Assert.All(ids, id => Assert.Equal(255, (int)((ulong)id >> 56)));
    }

    [Fact]
    public void Servers_with_equal_low_byte_generate_different_session_ids()
    {
        var table = new SessionTable();
        int[] servers = [0, 1, 233, 255, 256, 257, 512, 1001, 65279, 65535];
        long[] starts = [1L << 30, 1_900_000_000_000L << 16, (1L << 56) - (5L << 12)];
        var ids = servers.SelectMany(server => starts.SelectMany(start =>
        {
            var source = new SessionIdGenerator(new ServerId(server), start);
            return Enumerable.Range(0, 1_000).Select(_ => source.Next(table)).ToList();
        })).ToList();

        Assert.Equal(ids.Count, ids.Distinct().Count());
        Assert.DoesNotContain(0, ids);
    }

    [Fact]
    public void Server_above_255_creates_16_sessions_per_ms_without_id_overlap_after_a_restart()
    {
        var table = new SessionTable();
        var before = new SessionIdGenerator(new ServerId(1001), 1_900_000_000_000L << 16);
        var after = new SessionIdGenerator(new ServerId(1001), 1_900_000_001_000L << 16);
        var last = Enumerable.Range(0, 16_000).Select(_ => before.Next(table)).Max();
        Assert.True(last < after.Next(table));
    }

    [Fact]
    public void Generator_restarted_at_the_same_value_does_not_reuse_ids_of_active_sessions()
    {
        var table = new SessionTable();
        var before = new SessionIdGenerator(new ServerId(3), 7L << 20);
        for (var i = 0; i < 100; i++)
        {
            table.Set(before.Next(table), 4_000);
        }

        var after = new SessionIdGenerator(new ServerId(3), 7L << 20);
        for (var i = 0; i < 100; i++)
        {
            var id = after.Next(table);
            Assert.False(table.Contains(id));
            table.Set(id, 4_000);
        }

        Assert.Equal(200, table.Count);
    }

    [Theory]
    [InlineData(3)]
    [InlineData(1001)]
    public void Servers_of_a_pair_with_equal_id_and_start_generate_different_session_ids(int server)
    {
        var ended = new SessionTable();
        var (first, second) = (new SessionIdGenerator(new ServerId(server), 7L << 20), new SessionIdGenerator(new ServerId(server), 7L << 20));
        var ids = Enumerable.Range(0, 100).SelectMany(_ => new[] { first.Next(ended, isSecond: false), second.Next(ended, isSecond: true) }).ToList();

        Assert.Equal(200, ids.Distinct().Count());
    }

    [Fact]
    public void Session_id_never_equals_the_container_marker()
    {
        // 0x80 with all other bits zero marks containers; the counter wraps to zero.
        var source = new SessionIdGenerator(new ServerId(128), (1L << 56) - 10);
        for (var i = 0; i < 100; i++)
        {
            Assert.NotEqual(long.MinValue, source.Next(new SessionTable()));
        }
    }

    [Fact]
    public void Session_table_operations_are_idempotent()
    {
        var table = new SessionTable();
        table.Set(5, 100);
        table.Set(5, 100);
        table.Set(2, 200);
        Assert.True(table.Remove(2));
        Assert.False(table.Remove(2));

        Assert.Equal([new KeyValuePair<long, int>(5, 100)], table.ToSortedArray());
        Assert.True(table.TryGetTimeout(5, out var timeout));
        Assert.Equal(100, timeout);
    }
}
