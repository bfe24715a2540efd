using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Stores the records of a host's transaction roles. Every call names the incarnation of the host, and the log refuses calls of
/// an incarnation that has ended. The host receives the complete content of the log when an incarnation starts
/// (<see cref="TransactionHost.Lead"/>), so no record of an earlier incarnation can appear later. Calls are carried out in order.
/// </summary>
internal interface ITransactionRecordLog
{
    /// <summary>Writes a record, and makes it and all earlier records durable.</summary>
    /// <returns>False when it was not written, or when that is unknown: the log must be read again before anything is concluded.</returns>
    Task<bool> WriteAsync(long incarnation, KeyedTransactionRecord entry);

    /// <summary>Writes a record later. A crash may lose it.</summary>
    void Append(long incarnation, KeyedTransactionRecord entry);

    /// <summary>
    /// Reads a role's records after a barrier: the read follows all earlier writes of this host, and succeeds only
    /// while the incarnation lasts. So a record that is missing from the result was not written, and never will be.
    /// </summary>
    /// <returns>The records; null if they cannot be determined, for example because the incarnation may have ended.</returns>
    Task<IReadOnlyList<TransactionRecord>?> ReadAsync(long incarnation, TransactionRoleKey key);

    /// <summary>Removes a role's records later.</summary>
    void Forget(long incarnation, TransactionRoleKey key);

    /// <summary>Removes a role's records, and completes when the log can take further requests.</summary>
    /// <returns>False if the records may still exist.</returns>
    Task<bool> ForgetAsync(long incarnation, TransactionRoleKey key)
    {
        Forget(incarnation, key);
        return Task.FromResult(true);
    }

    /// <summary>Lets a tree delete the commit barriers of a transaction that has finished.</summary>
    void ReleaseBarriers(long incarnation, TransactionId id)
    {
    }

    /// <summary>The memory of the records; 0 if their tree counts it. Thread-safe.</summary>
    long Bytes => 0;
}

/// <summary>Notifies a host when this server starts or ceases to lead the tree that keeps the records of its roles.</summary>
/// <param name="host">The host.</param>
/// <param name="created">The tree's identity.</param>
/// <param name="log">The tree's records.</param>
/// <param name="leaderAvailable">Called when the tree has a leader, on whichever server.</param>
/// <param name="logger">For records that cannot be read.</param>
/// <param name="trees">All trees of this server.</param>
internal sealed class TransactionHostLeadershipListener(
    TransactionHost host,
    Zxid created,
    TransactionLogClient log,
    Action leaderAvailable,
    ILogger logger,
    TreeHosts trees) : ILeadershipListener
{
    private DeletedHomeCheck? _deletedHomes;

    // Derives the first sequence number of ids from the tree's identity. The epochs restart when a tree is deleted and created again, while
    // participants elsewhere may still be in doubt about transactions of the old tree. The ids of those transactions must not be allocated again.
    internal static long FirstIdOf(Zxid created) =>
        created == Zxid.Zero ? 0 : (long)(unchecked((ulong)created.Value * 0x9E3779B97F4A7C15) >> 25) << 24;

    /// <inheritdoc/>
    public void OnLeadershipStarted(Epoch epoch, TransactionRecordTable roles)
    {
        _deletedHomes = new DeletedHomeCheck(trees, id => log.ReleaseBarriers(epoch.Value, id));
        try
        {
            var stored = StoredTransactionRole.TakeUnsettled(roles);
            host.Lead(log, epoch.Value, stored, FirstIdOf(created), log.ClockBefore, log.Lineage, log.Pair, roles);
        }
        catch (FormatException e)
        {
            logger.LogError("This server does not take part in transactions of the tree in epoch {Epoch}, because it cannot read their records: {Problem}. Run the newest version on every server", epoch, e.Message);
        }
    }

    /// <inheritdoc/>
    public void OnLeadershipEnded(Epoch epoch) => host.Resign(epoch.Value, "this server no longer leads the tree");

    /// <inheritdoc/>
    public void OnLeaderAvailable() => leaderAvailable();

    /// <inheritdoc/>
    public void OnCoordinatorAwaited(TransactionRoleKey tree)
    {
        host.AskWhetherFinished(tree);
        _deletedHomes?.OnAwaited(tree.Id);
    }
}
