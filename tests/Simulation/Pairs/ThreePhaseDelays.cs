using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Watches the assumption of 3PC: roles may crash, but a role that lives gets its messages and the answers of its log
/// in time. The agreement of a transaction is checked for the whole run, unless a fault violates this assumption.
/// </summary>
/// <param name="world">The simulation.</param>
internal sealed class ThreePhaseDelays(PairSimulation world)
{
    private static readonly long _roundTrip = PairTransfers.Options.Commit.RoundTrip * EventLoop.Millisecond;

    /// <summary>A round trip has up to four steps: message, read, write and answer. Clocks may be fast.</summary>
    private static readonly long _maxDelay = _roundTrip / 5;

    private readonly HashSet<TransactionId> _watched = [];

    /// <summary>The number of transactions by 3PC that are still checked.</summary>
    public int Checked => _watched.Count(id => world.Transfers.Find(id).CheckedUntil == long.MaxValue);

    /// <summary>Watches a message.</summary>
    /// <param name="delivery">The message.</param>
    /// <param name="receivers">The incarnations that host its receiver now. Some may have been replaced.</param>
    /// <returns>The action to call with the incarnation that receives it; null if its delay does not matter.</returns>
    public Action<HostIncarnation?>? Watch(TransactionDelivery delivery, IEnumerable<HostIncarnation> receivers)
    {
        // No role decides by a timeout while it waits for these messages.
        if (delivery.Protocol != CommitProtocol.ThreePhase
            || delivery.Envelope.Message is TransactionMessage.Ack or TransactionMessage.Done)
        {
            return null;
        }

        List<HostIncarnation> waiting = [.. receivers];
        _watched.Add(delivery.Envelope.Id);
        Expect(delivery.Envelope.Id, () => waiting.TrueForAll(receiver => receiver.HasEnded));
        return receiver => waiting.Remove(receiver!);
    }

    /// <summary>Watches a call to the log.</summary>
    /// <returns>The callback that the log must call instead.</returns>
    public Action<T> Watch<T>(TransactionId id, HostIncarnation caller, Action<T> done)
    {
        if (!_watched.Contains(id))
        {
            return done;
        }

        var isDone = false;
        Expect(id, () => isDone || caller.HasEnded);
        return result =>
        {
            isDone = result is not (null or false);
            done(result);
        };
    }

    private void Expect(TransactionId id, Func<bool> isInTime) => world.Loop.After(_maxDelay, () =>
    {
        if (!isInTime())
        {
            // Until the first timeout can have passed, the roles agree regardless of delays.
            var transaction = world.Transfers.Find(id);
            var until = Math.Max(world.Loop.Now, transaction.BeganAt + _roundTrip);
            transaction.CheckedUntil = Math.Min(transaction.CheckedUntil, until);
            world.Trace.Write("tx", $"{id} violates the assumption of 3PC");
        }
    });
}
