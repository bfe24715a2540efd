using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;

namespace GrainKeeper.Core.Watches;

/// <summary>
/// Numbers the events of each transaction. It must be called for every event, whether live or read from the log, and
/// even if the event is not watched.
/// </summary>
internal struct WatchEventSequencer
{
    private WatchEventPosition _last;

    /// <summary>The position of a transaction's next event.</summary>
    public WatchEventPosition Next(Zxid zxid) => Skip(zxid, 1);

    /// <summary>
    /// Advances the numbering by several events of a transaction, and returns the position of the last of them.
    /// </summary>
    public WatchEventPosition Skip(Zxid zxid, int events) =>
        _last = new WatchEventPosition(zxid, _last.Zxid == zxid ? _last.Ordinal + events : events);
}
