using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Warns in the log, the health report and the metrics before certificates and revocation lists expire. Existing
/// connections outlive them, so nothing else would show the expiry until a server or client must connect again.
/// It also reports the parts of a trust store that are unusable or lost.
/// </summary>
internal sealed partial class CertificateMonitor(
    ServerConfiguration configuration, ServerCertificates certificates, ILogger<CertificateMonitor> logger)
    : IHostedService, IDisposable
{
    private const int Interval = 10_000;
    private static readonly TimeSpan LogInterval = TimeSpan.FromHours(6);

    private readonly TlsFiles[] _files = [.. CertificateExpiry.FilesOf(configuration)];
    private Dictionary<Problem, DateTime> _loggedAt = [];
    private ITimer? _timer;
    private volatile CertificateExpiry[] _expiries = [];
    private volatile Problem[] _problems = [];

    /// <summary>The problems at the last check.</summary>
    public IReadOnlyList<Problem> Problems => _problems;

    /// <summary>The certificates and lists at the last check.</summary>
    public IReadOnlyList<CertificateExpiry> Expiries => _expiries;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        if (_files.Length > 0)
        {
            _timer = new SideTask("The check of the certificates", logger)
                .Repeat(() => Check(DateTime.UtcNow), Interval, startsNow: true);
        }

        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Checks the files and the downloaded lists. Not thread-safe.</summary>
    /// <param name="now">The time in UTC.</param>
    internal void Check(DateTime now)
    {
        List<Problem> problems = [];
        var overdue = _files.Any(f => f.Restrictions.ChecksRevocation)
            ? RevocationListCache.Shared.FindOverdue()
            : [];
        _expiries =
        [
            .. _files.SelectMany(files => Read(files, problems)),
            .. overdue.Select(d => CertificateExpiry.OfList(d.Address, d.Issuer, d.Until, TimeSpan.MaxValue)),
        ];
        problems.AddRange(CertificateExpiry.FindProblems(_expiries, now));
        _problems = [.. problems.Distinct()];
        _loggedAt = problems.Distinct().ToDictionary(problem => problem, problem => LogIfDue(problem, now));
    }

    private List<CertificateExpiry> Read(TlsFiles files, List<Problem> problems)
    {
        List<CertificateExpiry> expiries = [];
        string? failure;
        try
        {
            var loaded = certificates.Open(files);
            var used = loaded.Current;
            used.Trust.ReviewOutages();
            var report = CertificateExpiry.Examine(files, used);
            (expiries, failure) = (report.Expiries, loaded.Problem);
            problems.AddRange(report.Problems);
        }
        catch (Exception e)
        {
            failure = e.Message;
        }

        if (failure is not null)
        {
            problems.Add(new Problem(
                ProblemKind.Certificate,
                $"a certificate file cannot be loaded: {failure.TrimEnd('.')}",
                "Repair it before the next start"));
        }

        return expiries;
    }

    /// <returns>The time at which the problem was last logged.</returns>
    private DateTime LogIfDue(Problem problem, DateTime now)
    {
        if (_loggedAt.TryGetValue(problem, out var last) && (now - last).Duration() < LogInterval)
        {
            return last;
        }

        LogProblem(problem);
        return now;
    }

    [LoggerMessage(LogLevel.Warning, "Certificates: {Problem}.")]
    private partial void LogProblem(Problem problem);
}
