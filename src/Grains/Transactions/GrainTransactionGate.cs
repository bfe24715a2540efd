using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Delays new transactions over grains before a write pause, so that the running ones can end. They could not end
/// during the pause, because grains store their states with ordinary writes. Thread-safe.
/// </summary>
internal sealed class GrainTransactionGate(TransactionHosts hosts)
{
    private const int DrainTimeout = 1_000;
    private const int PollInterval = 5;
    private static readonly TimeSpan MaxDelay = TimeSpan.FromSeconds(2);

    private readonly Lock _gate = new();
    private (long Id, TaskCompletionSource Ended)? _pause;
    private volatile Task _open = Task.CompletedTask;

    /// <summary>Completes when a transaction may begin.</summary>
    public Task PassAsync(TransactionDescriptor transaction) =>
        _open.IsCompleted || HasGrains(transaction) ? _open : Task.CompletedTask;

    /// <summary>Returns a commit that a grain with this log tree fails to apply, or null. It prevents a cut.</summary>
    public async Task<string?> FindFailingAsync(string tree) => hosts.HostOf(tree) is { FailingParticipants: > 0 } host
        ? await host.InvokeAsync(() => host.Incarnation?.Roles.FirstOrDefault(
            r => r is { IsFailing: true, Key.Role.Participant.IsGrain: true, Machine.Decision: Decision.Commit })
            ?.Key.Id.ToString())
        : null;

    /// <summary>Closes the gate, and waits a limited time for the transactions that a tree coordinates.</summary>
    public async Task DrainAsync(string tree, long pause)
    {
        var until = Environment.TickCount64 + DrainTimeout;
        while (await FindFailingAsync(tree) is not null)
        {
            if (Environment.TickCount64 >= until)
            {
                return;
            }

            await Task.Delay(PollInterval);
        }

        lock (_gate)
        {
            if (_open.IsCompleted)
            {
                _pause = (pause, new(TaskCreationOptions.RunContinuationsAsynchronously));
                _open = Task.WhenAny(_pause.Value.Ended.Task, Task.Delay(MaxDelay));
            }
        }

        while (hosts.HostOf(tree) is { } host && Environment.TickCount64 < until
            && await host.InvokeAsync(() => host.Incarnation?.Roles.Any(
                r => r.Key.Role == TransactionRole.Coordinator && !r.Finished && HasGrains(r.Descriptor)) == true))
        {
            await Task.Delay(PollInterval);
        }
    }

    /// <summary>Opens the gate, if it was closed for this pause.</summary>
    public void Open(long pause)
    {
        lock (_gate)
        {
            if (_pause?.Id == pause)
            {
                _pause.Value.Ended.TrySetResult();
                _open = Task.CompletedTask;
            }
        }
    }

    private static bool HasGrains(TransactionDescriptor? transaction) =>
        transaction?.Participants.Any(p => p.IsGrain) == true;
}
