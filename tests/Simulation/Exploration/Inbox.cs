namespace GrainKeeper.Simulation.Exploration;

/// <summary>Carries messages to one process in a millisecond, unless the schedule deviates at their arrival.</summary>
/// <param name="owner">The process.</param>
/// <param name="nextTimer">Returns the virtual time of its next deadline, or null.</param>
/// <param name="schedule">The deviations.</param>
/// <param name="loop">Virtual time.</param>
/// <param name="trace">The trace.</param>
internal sealed class Inbox(
    INetworkEndpoint owner, Func<long?> nextTimer, Schedule schedule, EventLoop loop, Trace trace)
{
    /// <summary>Longer than a round trip, so that the consequences of later messages also come first.</summary>
    private const long ShortTime = 3 * EventLoop.Millisecond;

    private List<Action>? _held;

    /// <summary>The deviation because of which messages wait, or none.</summary>
    public Deviations Blockage { get; private set; }

    /// <summary>Sends a message. One without a description offers no deviation, but waits with the others.</summary>
    public void Send(Action deliver, Func<string>? describe) =>
        loop.After(EventLoop.Millisecond, () => Arrive(deliver, describe));

    /// <summary>Delivers the waiting messages.</summary>
    public void Release()
    {
        var held = _held;
        (_held, Blockage) = (null, Deviations.None);
        held?.ForEach(deliver => deliver());
    }

    private void Arrive(Action deliver, Func<string>? describe)
    {
        if (!owner.Running)
        {
            return;
        }

        if (_held is not null)
        {
            _held.Add(deliver);
            return;
        }

        var timeout = describe is null ? null : nextTimer() - loop.Now;
        var offered = Deviations.Loss | Deviations.Repetition | Deviations.Delay | Deviations.Stall
            | (timeout < Schedule.LongTime ? Deviations.Timeout : Deviations.None);
        var deviation = describe is null ? Deviations.None : schedule.Choose(offered);
        if (deviation != Deviations.None)
        {
            trace.Write(owner.Name, $"DEVIATION {deviation} at {describe!()}");
        }

        if (deviation is Deviations.None or Deviations.Repetition)
        {
            deliver();
        }

        if (deviation is Deviations.Delay or Deviations.Repetition)
        {
            loop.After(ShortTime, () => Arrive(deliver, describe));
        }
        else if (deviation is Deviations.Timeout or Deviations.Stall)
        {
            Blockage = deviation;
            Hold(deliver, deviation == Deviations.Stall ? Schedule.LongTime : timeout!.Value + EventLoop.Millisecond);
        }
    }

    private void Hold(Action first, long time)
    {
        trace.Write(owner.Name, $"receives nothing for up to {time / EventLoop.Millisecond} ms");
        var held = _held = [first];
        loop.After(time, () =>
        {
            if (held == _held)
            {
                Release();
            }
        });
    }
}
