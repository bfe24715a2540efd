namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>
/// Kills servers of both ensembles at random moments, one at a time in each ensemble. This class restarts ZooKeeper's
/// servers, and <c>dev</c> restarts GrainKeeper's.
/// </summary>
internal sealed class MoveFaults : IDisposable
{
    /// <summary>The time in ms that a killed server has to return to its ensemble.</summary>
    private const int Recovery = 15_000;

    private readonly CancellationTokenSource _end = new();
    private readonly Move _move;
    private readonly Task[] _work;

    public MoveFaults(Move move, int seed)
    {
        _move = move;
        move.IsDisturbed = true;
        _work = [KillOursAsync(move, new Random(seed)), KillZooKeeperAsync(move, new Random(~seed))];
    }

    public void Dispose()
    {
        _end.Cancel();
        Task.WaitAll(_work);
        _end.Dispose();
        _move.IsDisturbed = false;
    }

    private async Task KillOursAsync(Move move, Random random)
    {
        for (var wait = 0; await IsDueAsync(random, wait); wait = Recovery)
        {
            var server = random.Next(move.Ours.Servers) + 1;
            try
            {
                move.Ours.KillServer(server);
            }
            catch (InvalidOperationException)
            {
                // The server has no process, because it is being restarted.
            }
        }
    }

    private async Task KillZooKeeperAsync(Move move, Random random)
    {
        for (var wait = 0; await IsDueAsync(random, wait); wait = Recovery)
        {
            var server = random.Next(move.ZooKeeper.Count) + 1;
            move.ZooKeeper.Kill(server);
            try
            {
                await move.ZooKeeper.StartAsync(server, _end.Token);
            }
            catch (Exception e) when (e is TimeoutException or OperationCanceledException)
            {
                // The ZooKeeper server does not serve again, because the new servers have replaced its ensemble.
                return;
            }
        }
    }

    /// <summary>Waits until another server may be killed: two at once would stop an ensemble of three.</summary>
    private async Task<bool> IsDueAsync(Random random, int first)
    {
        await Task.Delay(first + random.Next(5_000), _end.Token).ContinueWith(static _ => { }, TaskScheduler.Default);
        return !_end.IsCancellationRequested;
    }
}
