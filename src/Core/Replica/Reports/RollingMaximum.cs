namespace GrainKeeper.Core.Replica.Reports;

/// <summary>
/// Finds the maximum of a value over items whose number clients choose. Each step measures the next few, so that
/// requests wait only briefly. A higher value shows at once, and a lower one when a round is complete.
/// </summary>
internal sealed class RollingMaximum<T>(int costOfStep)
{
    private T[] _items = [];
    private int _next;
    private double? _ofRound;
    private double? _ofLastRound;

    /// <param name="list">Lists the items for a new round. They may disappear before they are measured.</param>
    /// <param name="measure">Returns an item's value or null, and the work that this has taken.</param>
    /// <returns>The maximum; null if no item has a value.</returns>
    public double? Step(Func<T[]> list, Func<T, (double? Value, int Cost)> measure)
    {
        if (_next == _items.Length)
        {
            (_items, _next, _ofLastRound, _ofRound) = (list(), 0, _ofRound, null);
        }

        for (var spent = 0; spent < costOfStep && _next < _items.Length;)
        {
            var (value, cost) = measure(_items[_next++]);
            (_ofRound, spent) = (Max(_ofRound, value), spent + cost);
        }

        return _next == _items.Length ? _ofRound : Max(_ofRound, _ofLastRound);
    }

    private static double? Max(double? a, double? b) => a is null || b > a ? b : a;
}
