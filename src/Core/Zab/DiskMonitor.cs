using GrainKeeper.Common;

namespace GrainKeeper.Core.Zab;

/// <summary>Detects that this server's disk hangs: it has confirmed no pending write for a long time.</summary>
internal sealed class DiskMonitor(ZabHistory history, ZabOptions options)
{
    /// <summary>The time in ms after which a write counts as hanging.</summary>
    public const int Timeout = 2_000;

    /// <summary>The time in ms for which a disk counts as slow after a write that took half of the timeout.</summary>
    private const int SlowTime = 30_000;

    private long _confirmed;
    private long _slowUntil = long.MinValue;
    private long? _waitsSince;

    /// <summary>The monotonic time in ms since which the disk hangs, or null.</summary>
    public long? HangsSince { get; private set; }

    /// <summary>Whether the disk hangs although it was fast before. A slow disk will probably finish.</summary>
    public bool HasStopped => HangsSince > _slowUntil;

    /// <summary>The monotonic time in ms at which the pending write counts as hanging, or null.</summary>
    public long? Due => HangsSince is null
        ? _waitsSince + (history.IsInstalling ? Math.Max(options.InitTimeout, Timeout) : Timeout)
        : null;

    /// <summary>Call it after disk effects were issued or confirmed, and when it is due.</summary>
    public void Observe(Now now)
    {
        if (history.ConfirmedToken != _confirmed)
        {
            _slowUntil = now.Monotonic - _waitsSince >= Timeout / 2 ? now.Monotonic + SlowTime : _slowUntil;
            (_confirmed, _waitsSince, HangsSince) = (history.ConfirmedToken, null, null);
        }

        if (!history.IsDiskIdle)
        {
            _waitsSince ??= now.Monotonic;
            HangsSince = now.Monotonic >= Due ? _waitsSince : HangsSince;
        }
    }
}
