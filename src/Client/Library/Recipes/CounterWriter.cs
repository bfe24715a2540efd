using System.Globalization;
using System.Text;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Combines a client's concurrent additions to one counter into one write. If they competed, n additions would take
/// n²/2 writes. Runs on the session's scheduler.
/// </summary>
internal sealed class CounterWriter(GrainKeeperClient client, string path)
{
    private const int MaxDoublings = 10;

    private readonly LinkedList<Addition> _waiting = [];

    /// <summary>Adds an amount, and returns the new number.</summary>
    internal static async Task<long> AddAsync(RecipeCall call, string path, long amount)
    {
        var counters = call.Client.Recipes.Counters;
        var isIdle = !counters.ContainsKey(path);
        var writer = isIdle ? counters[path] = new CounterWriter(call.Client, path) : counters[path];
        var addition = writer._waiting.AddLast(new Addition(amount));
        if (isIdle)
        {
            _ = writer.RunAsync();
        }

        try
        {
            await call.WaitAsync(addition.Value.Task);
        }
        catch (Exception) when (addition.Value.Task.IsCompleted || call.Session.EndedBy is not null)
        {
            // The outcome of the write takes precedence over the end of the call.
            return await addition.Value.Task;
        }
        finally
        {
            addition.List?.Remove(addition);
        }

        return await addition.Value.Task;
    }

    internal static long Parse(string path, NodeData node) =>
        long.TryParse(node.Data.Span, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var number)
            ? number
            : throw new InvalidOperationException(
                $"{path} does not contain a number: choose another node for the counter, or write one into it");

    private async Task RunAsync()
    {
        for (var conflicts = 0; _waiting.Count > 0;)
        {
            using var call = new RecipeCall(client);
            var batch = Waiting();
            try
            {
                var node = await call.GetOrInitializeAsync(path, "0"u8.ToArray());
                if (await TryWriteAsync(call, node, batch = Waiting()))
                {
                    conflicts = 0;
                }
                else
                {
                    // Random pauses of growing length thin out the clients that compete.
                    var range = 1 << Math.Min(++conflicts, MaxDoublings);
                    var pause = (uint)call.Session.Scheduler.NewId().GetHashCode() % range;
                    await call.PauseAsync(TimeSpan.FromMilliseconds(pause));
                }
            }
            catch (Exception e)
            {
                batch.ForEach(addition => Finish(addition).TrySetException(e));
            }
        }

        client.Recipes.Counters.Remove(path);
    }

    private async Task<bool> TryWriteAsync(RecipeCall call, NodeData node, List<LinkedListNode<Addition>> batch)
    {
        var number = Parse(path, node);
        var sums = new List<long?>(batch.Count);
        foreach (var addition in batch)
        {
            var sum = (Int128)number + addition.Value.Amount;
            sums.Add(sum < long.MinValue || sum > long.MaxValue ? null : number = (long)sum);
        }

        var text = Encoding.UTF8.GetBytes(number.ToString(CultureInfo.InvariantCulture));
        if (sums.Exists(sum => sum.HasValue)
            && !await call.RetryAsync(() => call.Replace(path, text, node.Stat), isRepeatable: false))
        {
            return false;
        }

        foreach (var (addition, sum) in batch.Zip(sums))
        {
            _ = sum.HasValue
                ? Finish(addition).TrySetResult(sum.Value)
                : Finish(addition).TrySetException(new OverflowException($"the counter {path} would exceed 64 bits"));
        }

        return true;
    }

    private List<LinkedListNode<Addition>> Waiting()
    {
        var all = new List<LinkedListNode<Addition>>(_waiting.Count);
        for (var next = _waiting.First; next is not null; next = next.Next)
        {
            all.Add(next);
        }

        return all;
    }

    private static Addition Finish(LinkedListNode<Addition> addition)
    {
        addition.List?.Remove(addition);
        return addition.Value;
    }

    private sealed class Addition(long amount)
        : TaskCompletionSource<long>(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public long Amount => amount;
    }
}
