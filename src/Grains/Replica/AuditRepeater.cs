using System.Threading.Channels;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Grains.Inspection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Logs repeated audit entries with the identities of their sessions. It works in the background and in portions,
/// because the identities are on disk, and the console drops what exceeds its queue. Thread-safe.
/// </summary>
internal sealed class AuditRepeater : IAsyncDisposable
{
    private const int MaxWaiting = 200_000;
    private const int Portion = 500;
    private const int LinesPerPause = 50;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(5);

    private readonly Channel<AuditEntry> _waiting = Channel.CreateBounded<AuditEntry>(MaxWaiting);
    private readonly ILogger _log;
    private readonly Task _writing;
    private volatile bool _isStopping;

    public AuditRepeater(ClientJournal journal, ILogger log)
    {
        _log = log;
        _writing = Task.Run(() => WriteAsync(journal));
    }

    /// <summary>Queues entries. Beyond the limit, they are logged at once without identities.</summary>
    public void Add(IReadOnlyList<AuditEntry> entries)
    {
        // The newest come first, because they are the most likely to be missing.
        foreach (var entry in entries.Reverse())
        {
            if (!_waiting.Writer.TryWrite(entry))
            {
                _log.LogInformation("{Entry}", entry);
            }
        }
    }

    /// <summary>Logs the queued entries, unless the disk hangs.</summary>
    public async ValueTask DisposeAsync()
    {
        _isStopping = true;
        _waiting.Writer.TryComplete();
        await Task.WhenAny(_writing, Task.Delay(StopTimeout));
    }

    private async Task WriteAsync(ClientJournal journal)
    {
        while (await _waiting.Reader.WaitToReadAsync())
        {
            var entries = new List<AuditEntry>();
            while (entries.Count < Portion && _waiting.Reader.TryRead(out var entry))
            {
                entries.Add(entry);
            }

            var clients = entries.Exists(e => e.SessionId != 0)
                ? journal.Find([.. entries.Select(e => e.SessionId)], [.. entries.Select(e => e.Zxid.Value)])
                : null;
            for (var i = 0; i < entries.Count; i++)
            {
                _log.LogInformation("{Entry}", entries[i].WithClient(clients?[i]));
                if (i % LinesPerPause == LinesPerPause - 1 && !_isStopping)
                {
                    await Task.Delay(Pause);
                }
            }
        }
    }
}
