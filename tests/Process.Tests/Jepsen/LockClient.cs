using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Process.Tests.Jepsen;

/// <summary>A client that repeatedly acquires a lock, and uses the resource while it believes that it holds the lock. Some uses are delayed, as by a slow network.</summary>
internal sealed class LockClient(GrainKeeperClient client, int number, Random random, string path, LockMonitor book) : IAsyncDisposable
{
    private readonly DistributedLock _lock = new(client, path);
    private Holding? _late;

    /// <summary>The current operation, to diagnose failures.</summary>
    public string Doing { get; private set; } = "nothing yet";

    public override string ToString() => $"client {number} on {path}, session 0x{client.SessionId:x} {client.State} at server {client.Server}: {Doing}";

    public async Task RunAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                Doing = "acquires";
                await using var held = await _lock.AcquireAsync(Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture)), stop);
                Doing = $"holds {held.Path}";
                await HoldAsync(held);
                Doing = $"deletes {held.Path} to release the lock";
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (e is GrainKeeperException or LockLostException)
            {
                Doing = e.Message;

                // No server was available, or the client lost its queue entry together with its session. The client queues again.
                await Task.Delay(50, CancellationToken.None);
            }
        }
    }

    public ValueTask DisposeAsync() => client.DisposeAsync();

    private async Task HoldAsync(Holding held)
    {
        book.Begin(number, held);
        if (_late is { } late)
        {
            book.Use(number, late);
            _late = null;
        }

        // Some holds are long enough that the client loses the lock if its server fails.
        for (var uses = random.Next(8) == 0 ? random.Next(100, 250) : random.Next(1, 6); uses > 0 && !held.Lost.IsCancellationRequested; uses--)
        {
            book.Use(number, held);
            await Task.Delay(random.Next(5, 40), CancellationToken.None);
        }

        // Uses the same token once more after the next holder has acquired the lock.
        _late = random.Next(4) == 0 ? held : null;
        book.End(number, held);
    }
}
