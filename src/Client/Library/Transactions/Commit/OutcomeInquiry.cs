using System.Globalization;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Transactions;

/// <summary>Reads outcomes for the branches of an <see cref="InquiringDatabase"/>. Thread-safe.</summary>
/// <remarks>
/// A missing record proves an abort only if its id has this tree's origin, no promotion or restore has followed its
/// zxid, the history contains that zxid, and the version cannot come from a backup. Otherwise the grain creates a
/// record with the decision "unknown". Workers cannot list prepared grains, so they never finish such a record, and a
/// restored grain reports its doubt only when it is activated.
/// </remarks>
/// <param name="client">A session in the tree with the records.</param>
/// <param name="database">The name and id of the database.</param>
internal sealed class OutcomeInquiry(IGrainKeeperClient client, string database)
{
    private static readonly TimeSpan ServerWait = TimeSpan.FromMilliseconds(500);
    private readonly RecordStore _store = new(client);
    private ulong _lastOrigin;

    /// <summary>Whether a transaction began in this ensemble, tree and chroot. Usually needs no request.</summary>
    public async ValueTask<bool> CanFindAsync(RecordReference record, CancellationToken token) =>
        (Volatile.Read(ref _lastOrigin) is not 0 and var origin
            && new EnlistedTransactionIds(origin).Contains(record.Id))
        || await IsOwnAsync(record, token).OnPool();

    /// <summary>Reads an outcome. If it is in doubt, records that, so that an operator can decide it.</summary>
    /// <param name="record">The transaction.</param>
    /// <param name="mayBeRestored">See <see cref="EnlistedState.MayBeRestored"/>.</param>
    /// <param name="isPrepared">Checks that the branch is still prepared, and has not finished during the read.</param>
    /// <param name="token">Cancels the attempt.</param>
    public async Task<RecordedOutcome> AskAsync(
        RecordReference record, bool mayBeRestored, Func<Task<bool>> isPrepared, CancellationToken token)
    {
        var found = await _store.ReadAsync(record.Id, token).OnPool();
        var outcome = found is null
            ? await JudgeMissingAsync(record, mayBeRestored, token).OnPool()
            : EnlistedState.JudgeRecord(found.Record, found.State, database, mayBeRestored);
        if (outcome == RecordedOutcome.InDoubt
            && (found?.Record.Decision is null || found.Unfinished.All(d => d.Id != database))
            && await isPrepared().OnPool())
        {
            await _store.MarkInDoubtAsync(record.Id, found, new(database, database), token).OnPool();
        }

        return outcome;
    }

    /// <summary>
    /// Whether a transaction has aborted, or all other participants have applied it. Its record is deleted only then.
    /// </summary>
    public async Task<bool> HasFinishedAsync(string id, CancellationToken token) =>
        await _store.ReadAsync(id, token).OnPool() is not { State: not EnlistedTransactionState.Aborted } found
        || (!found.State.IsPending
            && found.Unfinished.All(d => d.Id == database)
            && (found.Record is not { Caller: null, Transaction: { } coordinated }
                || !TransactionId.TryParse(coordinated, out _)
                || (client.Unwrap() ?? client).Transactions is not TransactionClient servers
                || await servers.WaitUntilFinishedAsync(coordinated, ServerWait, token).OnPool()));

    /// <summary>Whether a record is an undecided branch of the transaction to which another record belongs.</summary>
    public async Task<bool> IsOpenSiblingAsync(string id, string other, CancellationToken token) =>
        await _store.ReadAsync(id, token).OnPool() is { State: EnlistedTransactionState.Open, Record.Caller: { } root }
        && id != other && (root == other || root == (await _store.ReadAsync(other, token).OnPool())?.Record.Caller);

    /// <summary>Makes the next reads of this process show all that the trees have applied.</summary>
    public void RefreshReads() => client.Unwrap()?.Session.FreshReads.MarkAll();

    private async Task<RecordedOutcome> JudgeMissingAsync(
        RecordReference record, bool mayBeRestored, CancellationToken token)
    {
        // The zxid of another tree would raise a false alarm.
        var isOwn = await IsOwnAsync(record, token).OnPool();
        var isRolledBack = isOwn && await _store.IsRolledBackAsync(record.Created, token).OnPool();
        var lineage = await _store.ReadLineageAsync(token).OnPool();
        return EnlistedState.JudgeMissingRecord(
            isOwn, lineage.MayHaveLost(record.Created.Epoch.Value), isRolledBack, mayBeRestored);
    }

    private async Task<bool> IsOwnAsync(RecordReference record, CancellationToken token)
    {
        var ids = await _store.ReadIdsAsync(token).OnPool();
        Volatile.Write(ref _lastOrigin, ids?.Origin ?? 0);
        return ids?.Contains(record.Id) == true;
    }
}

/// <summary>Names a record as <c>ID@ZXID</c>. Grains store this text, so its form must not change.</summary>
/// <param name="Id">The transaction's id.</param>
/// <param name="Created">The creation of the record.</param>
internal readonly record struct RecordReference(string Id, Zxid Created)
{
    /// <exception cref="FormatException">The text has another form.</exception>
    public static RecordReference Parse(string text) => text.Split('@') is [var id, var zxid]
        && Guid.TryParseExact(id, "D", out var guid)
        && long.TryParse(zxid, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var created)
        ? new(guid.ToString(), new Zxid(created))
        : throw new FormatException("a later version has named the transaction's record: upgrade this silo");

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Id}@{Created.Value:x}");
}

/// <summary>
/// A database whose prepared branches cannot be listed, such as the grains of an Orleans service. They ask for their
/// outcomes themselves. A worker only delivers outcomes to the branches that the record names.
/// </summary>
/// <param name="name">Its name and id.</param>
/// <param name="commit">Commits the branches of an xid, and returns the result of <see cref="VerifyAsync"/>.</param>
internal sealed class InquiringDatabase(string name, Func<string, CancellationToken, Task<string?>> commit)
    : IRecoverableDatabase
{
    public string Name => name;

    /// <summary>Aborts the branches of an xid, and throws unless all have stored that.</summary>
    public Func<string, CancellationToken, Task> Abort { get; init; } =
        (_, _) => throw new NotSupportedException($"{name} names no branches before their prepare");

    public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
        Task.FromResult(new PreparedTransactions(name, []));

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => throw NotListed(branch);

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) => throw NotListed(branch);

    public async Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
        (await Task.WhenAll(xids.Select(x => commit(x, cancellationToken))).OnPool())
        .FirstOrDefault(contradiction => contradiction is not null);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private InvalidOperationException NotListed(string branch) => new($"{name} has not listed {branch}");
}
