using System.Collections;
using System.Reflection;
using Microsoft.Extensions.Logging;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Lets a reader of a state commit while other readers are still running. Orleans makes it wait for them, only to keep
/// its commit queue sorted by timestamps. But they may wait for this commit at another state, which would be a
/// deadlock. This class raises their provisional timestamps; they keep their lock. It runs on the grain's scheduler.
/// </summary>
internal sealed class SharedLock(IGrainContext grain, string name, SiloEnlistment silo)
{
    private const BindingFlags Any = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic;
    private const string Timestamp = "Timestamp";

    // Among Orleans' own transactions, the other readers usually commit within this time.
    private static readonly TimeSpan PlainWait = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(2);
    private static int _hasWarned;

    // The readers whose timestamps are final. A call filter may still delay their commits, so none overtakes them.
    private readonly HashSet<Guid> _admitted = [];

    // The highest timestamp that has overtaken other readers, and how many of these wait for the commit queue.
    private DateTime _passed;
    private int _late;

    private object Queue => field ??=
        Get(Call(grain.GetGrainExtension<ITransactionalResourceExtension>(), "GetResource", name)!, "queue")!;

    private object Lock => field ??= Get(Queue, "RWLock")!;

    private IDictionary Holders => Get(Lock, "currentGroup") as IDictionary ?? new Hashtable();

    /// <summary>Must complete before Orleans receives the commit of a reader, with this timestamp.</summary>
    public Task AdmitAsync(Guid id, DateTime time, bool isEnlisted) => TryAsync(async () =>
    {
        // Orleans would abort a reader that arrives behind a later one. The queue needs no running transaction to end.
        var until = Environment.TickCount64 + silo.Options.Value.PrepareTimeout.TotalMilliseconds;
        while (time <= _passed && IsBehindLaterCommit(time) && Environment.TickCount64 < until)
        {
            _late++;
            await Task.Delay(Pause);
            _late--;
        }

        var holders = Holders;
        _admitted.RemoveWhere(reader => !holders.Contains(reader));
        if (holders[id] is { } own && _admitted.Add(id))
        {
            // Orleans caches the lowest timestamp, and does not expect a lower one.
            FieldOf(Lock, "cachedMin").SetValue(Lock, DateTime.MaxValue);
            FieldOf(own, Timestamp).SetValue(own, time);
        }

        if (holders.Count > 1)
        {
            _ = TryAsync(() => OvertakeAsync(time, isEnlisted ? TimeSpan.Zero : PlainWait));
        }
    });

    private static object? Get(object owner, string member) => owner.GetType().GetProperty(member, Any) is { } property
        ? property.GetValue(owner)
        : FieldOf(owner, member).GetValue(owner);

    private static FieldInfo FieldOf(object owner, string member) =>
        owner.GetType().GetField(member, Any) ?? throw new MissingFieldException(owner.GetType().Name, member);

    private static object? Call(object owner, string method, params object[] arguments) =>
        (owner.GetType().GetMethod(method, Any, Type.GetTypeArray(arguments))
            ?? throw new MissingMethodException(owner.GetType().Name, method)).Invoke(owner, arguments);

    private bool IsBehindLaterCommit(DateTime time) => Get(Queue, "commitQueue") is { } commits
        && Get(commits, "Count") is > 0 && (DateTime)Get(Get(commits, "Last")!, Timestamp)! > time;

    private async Task OvertakeAsync(DateTime time, TimeSpan delay)
    {
        await Task.Delay(delay);
        while (_late > 0 && time > _passed)
        {
            await Task.Delay(Pause);
        }

        foreach (var holder in Holders.Values)
        {
            if ($"{Get(holder, "Role")}" == "NotYetDetermined" && (DateTime)Get(holder, Timestamp)! <= time
                && !_admitted.Contains((Guid)Get(holder, "TransactionId")!))
            {
                FieldOf(holder, Timestamp).SetValue(holder, time.AddTicks(1));
                _passed = time > _passed ? time : _passed;
            }
        }

        Call(Lock, "Notify");
    }

    private async Task TryAsync(Func<Task> step)
    {
        try
        {
            await step();
        }
        catch (Exception e) when (e is MissingMemberException or InvalidCastException)
        {
            if (Interlocked.Exchange(ref _hasWarned, 1) == 0)
            {
                silo.Logger.LogWarning(
                    "With this version of Orleans, transactions that read one state and update another can wait for "
                        + "each other until LockTimeout: use [UseExclusiveLock], or upgrade GrainKeeper. {Reason}",
                    e.Message);
            }
        }
    }
}
