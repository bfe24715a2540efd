using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using Medallion.Threading;

namespace GrainKeeper.Samples.ElectedService;

/// <summary>Reads and writes a number under a lock, so that no two orders get the same one.</summary>
internal sealed class OrderNumbers(IDistributedLockProvider locks, IGrainKeeperClient client)
{
    private const string Path = "/last-order";

    public async Task<int> NextAsync(CancellationToken stop)
    {
        await using var handle = await locks.AcquireLockAsync("order numbers", TimeSpan.FromMinutes(1), stop);
        var lost = handle.HandleLostToken;
        await client.CreateIfMissingAsync(Path, "0"u8.ToArray(), cancellationToken: lost);
        var last = await client.GetTextAsync(Path, cancellationToken: lost);
        var next = int.Parse(last, CultureInfo.InvariantCulture) + 1;

        // A suspended process may have lost the lock. Another store would compare Holding.FencingToken instead.
        var isHeld = new TreeOperation.Check(((GrainKeeperLockHandle)handle).Holding.Path, -1);
        var write = new TreeOperation.SetData(Path, Encoding.UTF8.GetBytes($"{next}"));
        var result = await client.TryMultiAsync([isHeld, write], lost);
        return result.Succeeded ? next : throw new LockLostException("the lock was lost before the order was stored");
    }
}
