using System.Net;
using System.Text.RegularExpressions;
using GrainKeeper.Core.Replica;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// Logs why a server closes connections of clients, which often see no reason themselves. Within a minute no line is
/// repeated, and the number of lines for each cause is limited, so that a frequent cause hides no other. Thread-safe.
/// </summary>
internal sealed partial class RefusalLog(ILogger logger, TimeProvider? time = null)
{
    /// <summary>The most lines in a minute with reasons that differ only in numbers and quoted names.</summary>
    public const int MaxLinesOfCause = 5;

    private const int MaxCauses = 100;
    private const int MaxLength = 400;
    private static readonly TimeSpan Interval = TimeSpan.FromMinutes(1);

    private readonly TimeProvider _time = time ?? TimeProvider.System;
    private readonly Lock _gate = new();
    private readonly Dictionary<string, HashSet<(IPAddress, string)>> _logged = [];
    private long _since;

    public void Add(IPAddress client, string reason, CloseCause cause)
    {
        var level = cause == CloseCause.Refused ? LogLevel.Warning : LogLevel.Information;
        if (cause == CloseCause.Routine || !logger.IsEnabled(level))
        {
            return;
        }

        // A reason may contain text that the client has chosen.
        reason = ControlCharacter().Replace(reason[..Math.Min(reason.Length, MaxLength)], " ");
        if (IsNew(client, reason))
        {
            Log(level, client, reason);
        }
    }

    [GeneratedRegex(@"\p{Cc}")]
    private static partial Regex ControlCharacter();

    [GeneratedRegex(@" '.*|-?\d[\dxa-f]*")]
    private static partial Regex VariablePart();

    private bool IsNew(IPAddress client, string reason)
    {
        var cause = VariablePart().Replace(reason, string.Empty);
        lock (_gate)
        {
            if (_logged.Count == 0 || _time.GetElapsedTime(_since) >= Interval)
            {
                _since = _time.GetTimestamp();
                _logged.Clear();
            }

            if (!_logged.TryGetValue(cause, out var lines) && _logged.Count < MaxCauses)
            {
                _logged.Add(cause, lines = []);
            }

            return lines is { Count: < MaxLinesOfCause } && lines.Add((client, reason));
        }
    }

    [LoggerMessage(Message = "client {Address} refused: {Reason}")]
    private partial void Log(LogLevel level, IPAddress address, string reason);
}
