using System.Globalization;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Supervision;

/// <summary>Reports the server's health to systemd, from before the server loads its data until it has stopped.</summary>
internal sealed class SystemdStatusReporter(
    SystemdNotifySocket systemd,
    HealthProbe probe,
    IHostApplicationLifetime lifetime,
    ServerConfiguration configuration,
    AddressConflict conflict) : IHostedLifecycleService, IDisposable
{
    private static readonly TimeSpan WhileStarting = TimeSpan.FromMilliseconds(500);

    private readonly TimeSpan _whileServing = SystemdNotification.IntervalOf(Environment.GetEnvironmentVariable("WATCHDOG_USEC"));
    private readonly SystemdNotification _notification = new();
    private readonly CancellationTokenSource _end = new();
    private CancellationTokenRegistration _stopping;
    private Task _reports = Task.CompletedTask;

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        _stopping = lifetime.ApplicationStopping.Register(() =>
        {
            // systemd would end a process that announces a stop, and then only restarts its host.
            if (!conflict.PublishedAddress.IsCompleted)
            {
                var limit = TimeSpan.FromMilliseconds(configuration.ShutdownTimeout) + TimeSpan.FromSeconds(10);
                systemd.Send(SystemdNotification.FormatStopping(limit));
            }
        });
        _reports = Task.Run(ReportAsync, CancellationToken.None);
        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StoppedAsync(CancellationToken cancellationToken)
    {
        await _end.CancelAsync();
        await _reports;
    }

    public void Dispose()
    {
        _stopping.Dispose();
        _end.Dispose();
        systemd.Dispose();
    }

    private async Task ReportAsync()
    {
        while (!_end.IsCancellationRequested)
        {
            await ReportOnceAsync();
            await Task.Delay(_notification.WasReady ? _whileServing : WhileStarting, _end.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task ReportOnceAsync()
    {
        try
        {
            if (await probe.CheckServerAsync() is { } report)
            {
                systemd.Send(_notification.Format(report, await probe.DetectHangAsync()));
            }
        }
        catch (Exception)
        {
            // The server does not answer, for example while its grains stop. Nothing is reported; if this continues, systemd restarts the
            // server.
        }
    }
}

/// <summary>The socket on which systemd receives the status of a service.</summary>
/// <param name="address">The value of NOTIFY_SOCKET: a path, or <c>@</c> and the name of an abstract socket.</param>
internal sealed class SystemdNotifySocket(string address) : IDisposable
{
    private readonly UnixDomainSocketEndPoint _systemd = new(address.StartsWith('@') ? string.Concat("\0", address.AsSpan(1)) : address);
    private readonly Socket _socket = new(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified) { Blocking = false };

    /// <summary>
    /// Sends <c>NAME=VALUE</c> assignments, one per line. They are dropped if systemd cannot accept them now: the next notification follows soon, and
    /// the server never waits for systemd.
    /// </summary>
    public void Send(string assignments)
    {
        try
        {
            _socket.SendTo(Encoding.UTF8.GetBytes(assignments), _systemd);
        }
        catch (SocketException)
        {
            // The socket is closed, or its queue is full.
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _socket.Dispose();
}

/// <summary>Converts the server's health to notifications for systemd.</summary>
internal sealed class SystemdNotification
{
    /// <summary>How long systemd waits for the next notification of a server that is starting.</summary>
    private static readonly TimeSpan StartExtension = TimeSpan.FromSeconds(60);

    private static readonly TimeSpan MaxInterval = TimeSpan.FromSeconds(5);

    private string? _status;

    /// <summary>Whether the server has been ready since it was started.</summary>
    public bool WasReady { get; private set; }

    /// <summary>
    /// Formats the next notification. For a server that hangs it contains no watchdog notification, so that systemd restarts it.
    /// </summary>
    /// <param name="report">The server's health.</param>
    /// <param name="hang">The reason why only a restart would help, or null.</param>
    public string Format(HealthReport report, string? hang)
    {
        var text = new StringBuilder();
        if (!WasReady && report.Health is ServerHealth.Ready or ServerHealth.Standby)
        {
            WasReady = true;
            text.Append("READY=1\n");
        }

        if (hang is null)
        {
            // Until the server is ready, each notification extends systemd's start timeout: a server may wait for a majority for hours, and load a
            // large tree for minutes.
            text.Append(WasReady ? "WATCHDOG=1\n" : Extension(StartExtension));
        }

        var status = hang is null ? $"{report.Name}: {report.Reason}" : "hangs: " + hang;
        if (status != _status)
        {
            _status = status;
            text.Append("STATUS=").Append(status.ReplaceLineEndings(" ")).Append('\n');
        }

        return text.ToString();
    }

    /// <summary>
    /// The interval at which a running server reports: every 5 s, and at least three times within the unit's <c>WatchdogSec=</c>.
    /// </summary>
    /// <param name="watchdog">The value of WATCHDOG_USEC, in microseconds; null without a watchdog.</param>
    public static TimeSpan IntervalOf(string? watchdog) =>
        long.TryParse(watchdog, NumberStyles.None, CultureInfo.InvariantCulture, out var limit) && limit > 0 && limit / 3 < MaxInterval.TotalMicroseconds
            ? TimeSpan.FromMicroseconds(Math.Max(limit / 3, 1_000))
            : MaxInterval;

    /// <summary>Formats the notification at the start of a stop.</summary>
    /// <param name="limit">The maximum duration of the stop.</param>
    public static string FormatStopping(TimeSpan limit) => "STOPPING=1\nSTATUS=stopping: transferring leadership first\n" + Extension(limit);

    private static string Extension(TimeSpan time) => string.Create(CultureInfo.InvariantCulture, $"EXTEND_TIMEOUT_USEC={time.Ticks / TimeSpan.TicksPerMicrosecond}\n");
}
