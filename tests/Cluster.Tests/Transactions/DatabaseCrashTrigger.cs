using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Observes the steps of one transaction on all servers: each effect of each party, and each command that is about to be sent to a database. Before a chosen step it kills the databases. The parties then continue
/// immediately without them, except that a party that is about to send a command to a database waits until the databases are restarted.
/// </summary>
/// <param name="id">The transaction.</param>
/// <param name="fatal">The step before which the databases are killed; null to only observe.</param>
/// <param name="kill">Kills the databases.</param>
internal sealed class DatabaseCrashTrigger(TransactionId id, TransactionStep? fatal, Action kill)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(8);
    private readonly TaskCompletionSource _dead = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _back = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _voted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<TransactionStep> _seen = [];
    private readonly Lock _gate = new();
    private bool _over;

    /// <summary>Completes when the databases have been killed.</summary>
    public Task Dead => _dead.Task;

    /// <summary>
    /// Orders the votes: delays the request to the resource of participant <c>Last</c> until participant <c>First</c> has voted, but only for a limited time.
    /// </summary>
    public (string Last, string First)? Order { get; init; }

    /// <summary>The steps observed so far.</summary>
    public IReadOnlyList<TransactionStep> Seen
    {
        get
        {
            lock (_gate)
            {
                return [.. _seen];
            }
        }
    }

    /// <summary>Observes all running servers, and replaces any earlier observer.</summary>
    public void Attach(TreeBankCluster bank, IEnumerable<ParticipantId> databases)
    {
        foreach (var servers in bank.Cluster.Running.Select(s => s.Services.GetRequiredService<TransactionHosts>()))
        {
            servers.StopsRoleBefore = (machine, effect) =>
            {
                Observe(machine.Id, machine.Self.ToString(), effect.GetType().Name);
                return false;
            };
            foreach (var database in databases)
            {
                ((PostgresParticipant)servers.ParticipantRegistry.Databases.Find(database)!).BeforeStep = async (step, transaction) =>
                {
                    if (Observe(transaction, $"{database} to its database", step.ToString()))
                    {
                        await _back.Task;
                    }
                };
            }
        }
    }

    /// <summary>Disables the trigger.</summary>
    /// <returns>Whether the databases have been killed.</returns>
    public bool End()
    {
        lock (_gate)
        {
            _over = true;
            return _dead.Task.IsCompleted;
        }
    }

    /// <summary>Signals that the databases are running again.</summary>
    public void Resume() => _back.TrySetResult();

    /// <returns>Whether the databases were killed at this step.</returns>
    private bool Observe(TransactionId transaction, string role, string what)
    {
        if (transaction != id)
        {
            return false;
        }

        var dies = false;
        lock (_gate)
        {
            var step = new TransactionStep(role, what, 1 + _seen.Count(s => s.Party == role && s.What == what));
            _seen.Add(step);
            if (!_over && step == fatal)
            {
                dies = true;
                kill();
                _dead.SetResult();
            }
        }

        if (dies || (role == Order?.First && what == nameof(TransactionEffect.Send)))
        {
            _voted.TrySetResult();
        }

        if (role == Order?.Last && what == nameof(TransactionEffect.Prepare))
        {
            _voted.Task.Wait(Timeout);
        }

        return dies;
    }
}
