namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>
/// Omits the warnings that a peer is slow while all servers start, and that it is down while all stop. If the start
/// takes long or fails, they may be the reason, and are printed after all. Thread-safe.
/// </summary>
internal sealed class DevOutputFilter(TextWriter output, bool isEnabled)
{
    private const string DownPeer = ") is down: ";
    private static readonly string[] SlowPeer =
    [
        "refused: the connection ended ", "refused: the handshake took longer ", "the ensemble's secret in time",
        "no answer that lists its silo as active ", "has not reported its data yet", "has answered no grain call ",
    ];

    private readonly Lock _lock = new();
    private List<string>? _withheld = [];
    private bool _isStopping;

    public void WriteLine(string line)
    {
        lock (_lock)
        {
            var isExpected = Array.Exists(SlowPeer, line.Contains)
                ? _isStopping || _withheld is not null
                : _isStopping && line.Contains(DownPeer, StringComparison.Ordinal);
            if (isEnabled && isExpected)
            {
                _withheld?.Add(line);
            }
            else
            {
                output.WriteLine(line);
            }
        }
    }

    public void EndStart(bool isHealthy)
    {
        lock (_lock)
        {
            if (!isHealthy)
            {
                _withheld?.ForEach(output.WriteLine);
            }

            _withheld = null;
        }
    }

    public void BeginStop()
    {
        lock (_lock)
        {
            EndStart(isHealthy: false);
            _isStopping = true;
        }
    }
}
