using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A persistent node in the queue of a lock, with the kind and the sequence number of the holder's node. It is created
/// before the program prepares its connections, or else by the decision, and is deleted when all participants have
/// finished. So later contenders wait for them even if the holder's session ends, and that end waits for no database.
/// </summary>
/// <remarks>
/// A prepared barrier conflicts with the deletion of the queue, but not with the nodes of new contenders. In a
/// semaphore it takes one more permit. Backups and exports omit barriers.
/// </remarks>
/// <param name="Path">Its path below the chroot of the program.</param>
/// <param name="Record">The record of the program's own connections; null without any.</param>
/// <param name="Transaction">The transaction that the servers coordinate; null without one.</param>
internal sealed record CommitBarrier(string Path, string? Record, string? Transaction)
{
    // The length of "_c_" and a UUID, which precede the kind in the name of a holder's node.
    private const int HolderIdLength = 39;
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(500);
    private const int RoundsBeforeWarning = 10;

    /// <summary>Returns the barrier of a transaction beside a holder's node.</summary>
    public static CommitBarrier Beside(string holder, string? record, string? transaction)
    {
        var name = holder.LastIndexOf('/') + 1;
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes($"{holder} {record} {transaction}"));
        var id = EnlistedTransactionRecord.BarrierPrefix + Convert.ToHexStringLower(hash, 0, 16);
        return new CommitBarrier(holder[..name] + id + holder[(name + HolderIdLength)..], record, transaction);
    }

    /// <summary>Deletes the barriers in a queue when their transactions have finished. Never throws.</summary>
    /// <param name="client">The session of a contender.</param>
    /// <param name="parent">The queue.</param>
    /// <param name="names">The entries for which the contender waits.</param>
    /// <param name="token">Cancelled when it no longer waits for them.</param>
    public static async Task ClearWhenFinishedAsync(
        GrainKeeperClient client, string parent, IEnumerable<string> names, CancellationToken token)
    {
        var left = names.Where(n => EnlistedTransactionRecord.IsBarrier(n)).Select(n => $"{parent}/{n}").ToList();
        for (var round = 1; left.Count > 0; round++)
        {
            // A running program deletes its barrier within milliseconds.
            await Task.Delay(Interval, ProgramContext.Time, token).EndedOnPool();
            if (token.IsCancellationRequested || client.IsSessionEnded)
            {
                return;
            }

            var cleared = await Task.WhenAll(left.Select(p => TryClearAsync(client, p, token))).OnPool();
            left = [.. left.Where((_, i) => !cleared[i])];
            if (round == RoundsBeforeWarning && left.Count > 0)
            {
                client.Logger?.LogWarning(
                    "{Lock} waits for a transaction of an earlier holder, which {Barrier} names: check with "
                        + "'gk tx list' that its databases run, and that a worker recovers them "
                        + "(AddGrainKeeperTransactions)",
                    parent,
                    left[0]);
            }
        }
    }

    /// <summary>Deletes a barrier if its transaction has finished.</summary>
    /// <returns>False if it may still exist.</returns>
    public static async Task<bool> TryClearAsync(IGrainKeeperClient client, string path, CancellationToken token)
    {
        try
        {
            var node = await client.GetDataAsync(path, null, ReadConsistency.Linearizable, token).OnPool();
            if (JsonSerializer.Deserialize(node.Data.Span, CommitBarrierJson.Default.CommitBarrier) is not { } barrier
                || !EnlistedTransactionRecord.IsBarrier(path)
                || !await barrier.IsFinishedAsync(client, path, token).OnPool())
            {
                return false;
            }

            await client.DeleteAsync(path, -1, token).OnPool();
            return true;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e is NoNodeException;
        }
    }

    /// <summary>Returns the operation that creates it.</summary>
    public TreeOperation Create() => new TreeOperation.Create(Path, Encode());

    /// <summary>Returns the operation that replaces its data.</summary>
    public TreeOperation Update() => new TreeOperation.SetData(Path, Encode());

    private byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, CommitBarrierJson.Default.CommitBarrier);

    private async Task<bool> IsFinishedAsync(IGrainKeeperClient client, string path, CancellationToken token)
    {
        // A client with another chroot would not find the record, although it exists.
        if (Record is not null && (path != Path
            || await new RecordStore(client).ReadAsync(Record, token).OnPool()
                is { IsFinished: false }))
        {
            return false;
        }

        return Transaction is null || (client.Transactions is TransactionClient servers
            && await servers.WaitUntilFinishedAsync(Transaction, Interval, token).OnPool());
    }
}

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(CommitBarrier))]
internal sealed partial class CommitBarrierJson : JsonSerializerContext;
