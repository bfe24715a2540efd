using GrainKeeper.Client.Errors;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Transactions over trees, users' grains and databases, which are committed at all participants or at none. They need no session. Every method tries one server after another, follows the leader, and ends by its timeout
/// or its token. Cancelling ends the wait, not the transaction.
/// </summary>
/// <example>
/// <code>
/// var transaction = await client.Transactions.BeginAsync();
/// transaction.Tree("root", new TreeOperation.SetData("/a", "1"u8.ToArray())).Tree("orders", new TreeOperation.Check("/open", 4));
/// await transaction.CommitOrThrowAsync();
/// </code>
/// </example>
public interface ITransactions
{
    /// <summary>Begins a transaction by allocating its id. The transaction runs at most once under this id, however often it is submitted.</summary>
    /// <param name="settings">The settings; null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="ArgumentException">A setting is out of range.</exception>
    /// <exception cref="ConnectionLossException">The leader of the coordinator tree could not be reached in time.</exception>
    Task<TransactionBuilder> BeginAsync(TransactionSettings? settings = null, CancellationToken cancellationToken = default);

    /// <summary>Continues a transaction that was begun earlier, possibly by another process. Add the same participants and commit it again: it runs at most once in all, and the caller learns its outcome.</summary>
    /// <param name="ticket">Its ticket (<see cref="TransactionBuilder.Ticket"/>).</param>
    /// <param name="settings">The settings with which it was begun.</param>
    /// <exception cref="ArgumentException">A setting is out of range.</exception>
    TransactionBuilder Continue(TransactionTicket ticket, TransactionSettings? settings = null);

    /// <summary>
    /// Returns the outcome of a transaction. Returns null if the leader of its coordinator tree
    /// (<see cref="TransactionSettings.Home"/>) does not know the transaction. In that case the transaction was never
    /// submitted, or it has finished and was removed, or its outcome can be found only by submitting it again.
    /// </summary>
    /// <param name="id">Its id or its ticket. A caller that has only the id and is not the administrator does not learn why participants voted No.</param>
    /// <param name="timeout">How long to wait for an outcome; after that the outcome is in doubt. Null for 10 s.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="FormatException">The text is not an id.</exception>
    /// <exception cref="ConnectionLossException">The leader of the transaction's coordinator tree could not be reached in time.</exception>
    Task<TransactionOutcome?> GetAsync(string id, TimeSpan? timeout = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the transactions that the servers know: those in progress and those that they remember.</summary>
    /// <param name="limit">The maximum number of <see cref="TransactionInfo.Parties"/> that each server lists, unfinished ones first; 1 to 10,000.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="ConnectionLossException">No server answers.</exception>
    Task<TransactionList> ListAsync(int limit = 1_000, CancellationToken cancellationToken = default);

    /// <summary>Collects the events of a transaction from all servers.</summary>
    /// <param name="id">Its id or its ticket, as with <see cref="GetAsync"/>.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="FormatException">The text is not an id.</exception>
    /// <exception cref="ConnectionLossException">No server answers.</exception>
    Task<TransactionTimeline> ShowAsync(string id, CancellationToken cancellationToken = default);

    /// <summary>Lists the databases that take part in transactions: whether each is available, and which transactions have been prepared in it for how long.</summary>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="ConnectionLossException">No server answers.</exception>
    Task<DatabaseList> ListDatabasesAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Decides manually for a participant in doubt after its coordinator has failed permanently (a heuristic decision; see docs/use/transactions-in-doubt.md). If the protocol later decides otherwise, the participants disagree
    /// permanently, which is logged as an error and counted. Requires administrator permissions.
    /// </summary>
    /// <param name="party">The participant, as returned by <see cref="ListAsync"/>.</param>
    /// <param name="decision">The decision.</param>
    /// <param name="cancellationToken">Cancels the wait; the decision may still be made.</param>
    /// <returns>The participant's decision; in doubt while it is being written.</returns>
    /// <exception cref="TransactionRefusedException">The caller is not the administrator, or the participant is not in doubt.</exception>
    /// <exception cref="ConnectionLossException">The participant's server could not be reached, or did not answer.</exception>
    Task<TransactionOutcome> ResolveAsync(TransactionSummary party, Decision decision, CancellationToken cancellationToken = default);
}
