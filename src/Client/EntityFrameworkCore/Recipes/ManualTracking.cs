using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;

namespace GrainKeeper.Client.Recipes;

/// <summary>Suspends what a change tracker does by itself: detection, lazy loading and cascades.</summary>
internal sealed class ManualTracking : IDisposable
{
    private readonly ChangeTracker _tracker;
    private readonly (bool, bool, CascadeTiming, CascadeTiming) _before;

    internal ManualTracking(DbContext context)
    {
        _tracker = context.ChangeTracker;
        (_before, Settings) = (Settings, (false, false, CascadeTiming.Never, CascadeTiming.Never));
    }

    private (bool, bool, CascadeTiming, CascadeTiming) Settings
    {
        get => (_tracker.AutoDetectChangesEnabled, _tracker.LazyLoadingEnabled, _tracker.CascadeDeleteTiming,
            _tracker.DeleteOrphansTiming);
        set => (_tracker.AutoDetectChangesEnabled, _tracker.LazyLoadingEnabled, _tracker.CascadeDeleteTiming,
            _tracker.DeleteOrphansTiming) = value;
    }

    public void Dispose() => Settings = _before;
}
