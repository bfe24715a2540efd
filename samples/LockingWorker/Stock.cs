using System.Globalization;

namespace GrainKeeper.Samples.LockingWorker;

/// <summary>
/// A file with a number. It is an example of a resource that several processes change, and that has no locking of its own. The file also stores the largest
/// fencing token so far. A smaller token is rejected, because its holder has lost the lock without noticing it.
/// </summary>
/// <param name="file">The file; created if it is missing.</param>
internal sealed class Stock(string file)
{
    /// <summary>Increments the number.</summary>
    /// <param name="token">The fencing token under which the caller holds the lock.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <returns>The new number; null if the token was rejected.</returns>
    public async Task<long?> AddAsync(long token, CancellationToken cancellationToken)
    {
        var (count, seen) = await ReadAsync(cancellationToken);
        if (token < seen)
        {
            return null;
        }

        // Replaces the file atomically: if the process fails here, the old file remains.
        var next = $"{file}.{Environment.ProcessId}";
        await File.WriteAllTextAsync(next, string.Create(CultureInfo.InvariantCulture, $"{count + 1} {token}"), cancellationToken);
        File.Move(next, file, overwrite: true);
        return count + 1;
    }

    private async Task<(long Count, long Token)> ReadAsync(CancellationToken cancellationToken)
    {
        if (!File.Exists(file))
        {
            return (0, 0);
        }

        var fields = (await File.ReadAllTextAsync(file, cancellationToken)).Split(' ');
        return (long.Parse(fields[0], CultureInfo.InvariantCulture), long.Parse(fields[1], CultureInfo.InvariantCulture));
    }
}
