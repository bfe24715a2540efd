using System.Collections.Concurrent;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Stops parties of chosen transactions before chosen effects, as if their server had crashed there, while other transactions continue. When all of them have stopped, the servers are killed. A single crash
/// therefore covers a different step of each transaction.
/// </summary>
internal sealed class SimulatedRoleCrashes
{
    private readonly ConcurrentDictionary<(TransactionId Id, TransactionRole Party), int> _plan = new();
    private readonly ConcurrentDictionary<(TransactionId Id, TransactionRole Party), int> _steps = new();
    private readonly ConcurrentDictionary<(TransactionId Id, TransactionRole Party), string> _fallen = new();
    private readonly Lock _gate = new();
    private bool _over;

    public string Describe() => string.Join('\n', _fallen.OrderBy(f => f.Key.Id).Select(f => $"{f.Key.Id} {f.Key.Party} stopped before {f.Value}"));

    /// <summary>Observes all parties on all running servers.</summary>
    public void Attach(TreeBankCluster bank)
    {
        foreach (var server in bank.Cluster.Running)
        {
            server.Services.GetRequiredService<TransactionHosts>().StopsRoleBefore = Falls;
        }
    }

    /// <summary>Stops a party before its n-th effect; 0 does not stop it.</summary>
    public void Plan(TransactionId id, TransactionRole transactionRole, int step)
    {
        if (step > 0)
        {
            _plan[(id, transactionRole)] = step;
        }
    }

    /// <summary>Waits until all planned parties have stopped, or until at least a given number has stopped and no further one stops for a while.</summary>
    /// <returns>False when fewer parties have stopped.</returns>
    public async Task<bool> CalmAsync(int min, int calm, int timeout)
    {
        var (seen, since) = (-1, 0L);
        var until = Environment.TickCount64 + timeout;
        while (seen != _plan.Count && Environment.TickCount64 < until && (seen < min || Environment.TickCount64 - since < calm))
        {
            if (_fallen.Count != seen)
            {
                (seen, since) = (_fallen.Count, Environment.TickCount64);
            }

            await Task.Delay(10);
        }

        return seen >= min;
    }

    /// <summary>Disables further stops.</summary>
    public void End()
    {
        lock (_gate)
        {
            _over = true;
        }
    }

    private bool Falls(TransactionStateMachine machine, TransactionEffect effect)
    {
        lock (_gate)
        {
            var key = (machine.Id, machine.Self);
            var step = _steps.AddOrUpdate(key, 1, (_, n) => n + 1);
            if (_over || !_plan.TryGetValue(key, out var last) || step < last)
            {
                return false;
            }

            _fallen[key] = effect.GetType().Name;
            return true;
        }
    }
}
