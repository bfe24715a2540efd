using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Tests.Sessions;

/// <summary>A session must not end while its client may hold a lease, and must not return after its end.</summary>
public sealed class SessionLifetimeTests
{
    private static readonly ServerId One = new(1);
    private static readonly ServerId Two = new(2);
    private readonly SessionTracker _tracker;
    private long? _earliest;

    public SessionLifetimeTests() => _tracker = new(tick: 100) { FindEarliestExpiry = (_, _, _) => _earliest };

    [Theory]
    [InlineData(true, SessionValidity.Valid)]
    [InlineData(false, SessionValidity.Moved)]
    internal void Repeated_creation_restarts_the_timeout_and_keeps_the_last_write(bool moves, SessionValidity atTwo)
    {
        _tracker.Track(7, 1_000, One, 0, lastWrite: 0);
        _tracker.NoteWrite(7, 3);

        _tracker.Track(7, 200, moves ? Two : null, 500, lastWrite: 0);

        Assert.Equal((atTwo, 3, 1_600L), (_tracker.Check(7, Two, out var last), last ?? 0, ExpiryTime()));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Late_messages_do_not_revive_an_ended_session(bool isRemoved)
    {
        _tracker.Track(7, 1_000, One, 0);
        _tracker.Remove(isRemoved ? 7 : 8);
        Assert.Equal(!isRemoved, _tracker.SetClosing(7));

        _tracker.Touch(7, 10);
        _tracker.Renew(7, 200, 10);
        Assert.False(_tracker.TryAttach(7, Two, 10, out _));
        _tracker.Revoked[7] = 0;
        _tracker.HastenRevoked(7, 10);
        _tracker.NoteWrite(7, 1);

        Assert.Equal((1_100, isRemoved ? 0 : 1), (_tracker.NextDeadline, _tracker.Count));
        Assert.Equal(long.MaxValue, ExpiryTime());
    }

    [Fact]
    public void Attachment_restarts_the_timeout_and_an_older_touch_does_not_shorten_it()
    {
        _tracker.Track(7, 1_000, One, 0);

        _tracker.TryAttach(7, Two, 900, out _);
        _tracker.Touch(7, 100);

        Assert.Equal(2_000, ExpiryTime());
    }

    [Fact]
    public void Renewed_timeout_applies_to_later_touches()
    {
        _tracker.Track(7, 1_000, One, 0);

        _tracker.Renew(7, 5_000, 100);
        _tracker.Touch(7, 900);

        Assert.Equal(6_000, ExpiryTime());
    }

    [Fact]
    public void Server_owns_sessions_until_its_last_one_has_moved_or_ended()
    {
        _tracker.Track(7, 1_000, One, 0);
        _tracker.Track(8, 1_000, null, 0);
        _tracker.TryAttach(8, One, 0, out _);
        _tracker.TryAttach(7, Two, 0, out _);
        Assert.Equal((true, true, 1), (_tracker.IsAnyAt(One), _tracker.IsAnyAt(Two), _tracker.ReattachedCount));

        _tracker.Remove(8);

        Assert.Equal((false, true), (_tracker.IsAnyAt(One), _tracker.IsAnyAt(Two)));
    }

    [Fact]
    public void Revoked_session_is_refused_but_its_pings_still_extend_it()
    {
        _tracker.Track(7, 1_000, One, 0);
        _tracker.Track(8, 9_000, One, 0);
        _tracker.Revoked[7] = 0;

        _tracker.Touch(7, 500);

        Assert.Equal(SessionValidity.Expired, _tracker.Check(7, One));
        Assert.Equal(SessionValidity.Valid, _tracker.Check(8, One));
        Assert.Equal((false, 1_600L), (_tracker.TryAttach(7, Two, 900, out _), ExpiryTime()));
    }

    [Theory]
    [InlineData(1_000L, null, 1_000, null, 1_750)]
    [InlineData(900L, null, 1_000, null, 1_700)]
    [InlineData(1_000L, 1_200L, 1_200, null, 1_900)]
    [InlineData(1_000L, null, 1_600, null, 1_850)]
    [InlineData(1_000L, null, 2_000, null, 2_100)]
    [InlineData(1_000L, null, 1_000, 0, 2_100)]
    [InlineData(null, null, 1_000, null, 2_100)]
    public void Revoked_session_ends_early_only_after_each_possible_lease(
        long? revoked, long? touched, long returns, int? lastWrite, long end)
    {
        _tracker.Track(7, 1_000, One, 1_000, lastWrite);
        _tracker.Revoked[revoked is null ? 8 : 7] = revoked ?? 0;
        _tracker.Touch(touched is null ? 8 : 7, touched ?? 0);

        _tracker.HastenRevoked(7, returns);

        Assert.Equal(end, ExpiryTime());
    }

    [Fact]
    public void Postponed_expiry_is_not_hastened()
    {
        _earliest = 5_000;
        _tracker.Track(7, 1_000, One, 0);
        _tracker.CollectExpired(1_100, []);
        _tracker.Revoked[7] = 0;

        _tracker.HastenRevoked(7, 1_100);

        _earliest = null;
        Assert.Equal(5_100, ExpiryTime());
    }

    [Theory]
    [InlineData(1_200, 2_000)]
    [InlineData(2_000, 2_000)]
    [InlineData(2_001, 2_100)]
    public void Earliest_expiry_only_delays_the_end(long earliest, long end)
    {
        _earliest = earliest;
        _tracker.Track(7, 1_000, One, 0);
        _tracker.Touch(7, 900);

        Assert.Equal(end, ExpiryTime());
    }

    [Fact]
    public void Marks_of_a_session_end_with_it()
    {
        var table = new SessionTable();
        table.Set(7, 1_000);
        table.MarkImported(7);
        Assert.False(table.IsEnding(7));
        table.Set(7, SessionTable.EndingTimeout);
        Assert.Equal((true, true, 2), (table.IsEnding(7), table.IsImported(7), table.ToCopy().Length));

        table.Remove(7);

        Assert.Equal((false, false, 0), (table.IsEnding(7), table.IsImported(7), table.ToCopy().Length));
    }

    [Theory]
    [InlineData(3, 0x03ab_cdef_0123_4001)]
    [InlineData(256, 0x0001_00bc_def0_1235)]
    public void Id_keeps_the_bits_of_the_start_that_prevent_its_reuse(int server, long id) =>
        Assert.Equal(id, new SessionIdGenerator(new ServerId(server), 0xab_cdef_0123_4000).Next(new SessionTable()));

    [Fact]
    public void Sessions_are_listed_in_the_same_order_on_all_servers()
    {
        var table = new SessionTable();
        table.Set(8, 1_000);
        table.Set(7, 1_000);

        Assert.Equal([7L, 8L], table.ToSortedArray().Select(session => session.Key));
    }

    private long ExpiryTime()
    {
        var expired = new List<long>();
        while (_tracker.NextDeadline is { } now)
        {
            _tracker.CollectExpired(now, expired);
            Assert.NotEqual(now, _tracker.NextDeadline);
            if (expired.Count > 0)
            {
                Assert.Equal([7], expired);
                return now;
            }
        }

        return long.MaxValue;
    }
}
