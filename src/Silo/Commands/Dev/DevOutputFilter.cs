namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>
/// Omits the servers' warnings about each other while all start or stop together. If the start takes
/// long or fails, they may be the reason, and are printed after all. Thread-safe.
/// </summary>
internal sealed class DevOutputFilter(TextWriter output, bool isEnabled)
{
    private static readonly string[] Expected =
        [" WRN HelloListener: ", " WRN PeerDialer: ", " WRN PeerTracker: ", " not reported its data yet"];
    private readonly Lock _lock = new();
    private List<string>? _withheld = [];
    private bool _isStopping;

    public void WriteLine(string line)
    {
        lock (_lock)
        {
            if (isEnabled && (_isStopping || _withheld is not null) && Array.Exists(Expected, line.Contains))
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
