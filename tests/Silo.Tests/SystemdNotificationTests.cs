using System.Net.Sockets;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Supervision;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the notifications that a server sends to systemd.</summary>
public sealed class SystemdNotificationTests
{
    private const string StartGoesOn = "EXTEND_TIMEOUT_USEC=60000000\n";

    private static readonly HealthReport Alone = new(ServerHealth.WithoutQuorum, "start more servers: 2, 3 of 1, 2, 3 cannot be reached");
    private static readonly HealthReport Follows = new(ServerHealth.Ready, "follows server 2 in tree root", ReplicaRole.Following);

    [Fact]
    public void Systemd_start_timeout_is_extended_until_server_is_ready()
    {
        var notice = new SystemdNotification();
        Assert.Equal(StartGoesOn + "STATUS=without a quorum: start more servers: 2, 3 of 1, 2, 3 cannot be reached\n", notice.Format(Alone, null));
        Assert.Equal(StartGoesOn, notice.Format(Alone, null));
        Assert.Equal("READY=1\nWATCHDOG=1\nSTATUS=ready: follows server 2 in tree root\n", notice.Format(Follows, null));
        Assert.Equal("WATCHDOG=1\n", notice.Format(Follows, null));

        // The server continues to run without the others, and must not send a second READY.
        Assert.Equal("WATCHDOG=1\nSTATUS=without a quorum: start more servers: 2, 3 of 1, 2, 3 cannot be reached\n", notice.Format(Alone, null));
        Assert.Equal("WATCHDOG=1\nSTATUS=ready: follows server 2 in tree root\n", notice.Format(Follows, null));
    }

    [Fact]
    public void Server_of_a_standby_ensemble_is_ready() =>
        Assert.Equal("READY=1\nWATCHDOG=1\nSTATUS=standby: follows eu\n", new SystemdNotification().Format(new HealthReport(ServerHealth.Standby, "follows eu"), null));

    [Fact]
    public void Hanging_server_sends_no_watchdog_or_ready_notification()
    {
        var notice = new SystemdNotification();
        Assert.Equal("STATUS=hangs: the replica has not responded for 31 s\n", notice.Format(Alone, "the replica has not responded for 31 s"));
        notice.Format(Follows, null);
        Assert.Equal("STATUS=hangs: the replica has not responded for 31 s\n", notice.Format(Follows, "the replica has not responded for 31 s"));
        Assert.Empty(notice.Format(Follows, "the replica has not responded for 31 s"));
    }

    [Fact]
    public void Stop_notification_extends_timeout_to_configured_duration() =>
        Assert.Equal("STOPPING=1\nSTATUS=stopping: transferring leadership first\nEXTEND_TIMEOUT_USEC=130000000\n", SystemdNotification.FormatStopping(TimeSpan.FromSeconds(130)));

    [Theory]
    [InlineData(null, 5_000)]
    [InlineData("", 5_000)]
    [InlineData("0", 5_000)]
    [InlineData("60000000", 5_000)]
    [InlineData("6000000", 2_000)]
    [InlineData("300000", 100)]
    [InlineData("1", 1)]
    [InlineData("99999999999999999999", 5_000)]
    public void Watchdog_is_notified_three_times_within_its_limit(string? microseconds, int expected) =>
        Assert.Equal(expected, SystemdNotification.IntervalOf(microseconds).TotalMilliseconds);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Notifications_reach_systemd_socket_and_missing_socket_is_ignored(bool isAbstract)
    {
        using var folder = new TemporaryDirectory();
        var path = Path.Combine(folder.Path, "notify");
        using var receiver = new Socket(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        receiver.Bind(new UnixDomainSocketEndPoint(isAbstract ? "\0" + path : path));
        using var systemd = new SystemdNotifySocket(isAbstract ? "@" + path : path);
        systemd.Send("READY=1\nSTATUS=größer\n");
        var buffer = new byte[100];
        Assert.Equal("READY=1\nSTATUS=größer\n", Encoding.UTF8.GetString(buffer, 0, receiver.Receive(buffer)));
        receiver.Dispose();
        systemd.Send("WATCHDOG=1\n");
    }
}
