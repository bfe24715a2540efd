using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Stores the records of transactions over programs' own database connections. Each transaction has a persistent node <c>ID</c> with its databases and its decision,
/// and an ephemeral child <c>owner</c> that belongs to the program's session. A single multi commits the transaction: it deletes <c>owner</c> and writes the decision
/// to <c>ID</c>. So if <c>owner</c> is missing and the record has no decision, the transaction can never commit, and is aborted.
/// </summary>
/// <param name="client">The session.</param>
/// <param name="cleaner">Removes records whose create request got no reply; null if this store creates no records.</param>
internal sealed class RecordStore(IGrainKeeperClient client, EnlistedTransactionCleaner? cleaner = null)
{
    /// <summary>The parent of all records, below the client's chroot.</summary>
    public const string Root = EnlistedTransactionRecord.Parent;

    /// <summary>The maximum number of databases and connections of a transaction.</summary>
    public const int MaxDatabases = EnlistedTransactionRecord.MaxDatabases;

    private const string Owner = EnlistedTransactionRecord.Owner;
    private const int MaxAttempts = 10;

    // A record has at most 32 KiB, and one answer 16 MiB.
    private const int ReadBatchSize = 500;

    private RecordRoot? _root;

    /// <summary>Fills a buffer with the random bytes of ids.</summary>
    private Action<Span<byte>> FillRandom { get; } =
        ProgramContext.Active is { } context ? context.Numbers.NextBytes : RandomNumberGenerator.Fill;

    /// <summary>Returns the path of a record.</summary>
    public static string PathOf(string id) => $"{Root}/{id}";

    /// <summary>Returns the path of a record's owner node.</summary>
    public static string OwnerOf(string id) => $"{PathOf(id)}/{Owner}";

    /// <summary>Creates the record and the owner node of a new transaction.</summary>
    /// <param name="record">The content.</param>
    /// <param name="sent">Receives the id of each attempt when its request is queued.</param>
    /// <param name="withZxid">See <see cref="GrainKeeperClientOptions.DetectRollbacks"/>.</param>
    /// <param name="stored">Receives the zxid of the creation.</param>
    /// <param name="others">The operations of an <see cref="Amend"/> for the same write. They are applied once.</param>
    /// <returns>The transaction's id.</returns>
    /// <exception cref="GrainKeeperException">The record cannot be created.</exception>
    /// <remarks>It cannot be cancelled, because the caller has to remove the record.</remarks>
    public async Task<string> CreateAsync(
        EnlistedTransactionRecord record,
        Action<string>? sent = null,
        bool withZxid = false,
        Action<Zxid>? stored = null,
        IReadOnlyList<TreeOperation>? others = null)
    {
        if (cleaner?.IsFull == true)
        {
            throw new GrainKeeperException(ErrorCode.Throttled, $"{EnlistedTransactionCleaner.MaxPending} earlier transactions of this session have not ended in {Root} yet: check that the tree has a leader", Root);
        }

        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var root = _root ??= await RecordRoot.ReadAsync(client, NextRandom).OnPool();
            var earliest = new Zxid(client.LastZxid + 1);
            var id = withZxid
                ? root.Ids.Create(earliest, unchecked((uint)NextRandom()))
                : root.Ids.Create(NextRandom());
            var owner = record.Caller is null ? CommitReport.Accepted : default;
            var creating = client.TryMultiAsync(
            [
                new TreeOperation.Create(PathOf(id), record.Encode(), CreateMode.Persistent, root.Acl),
                new TreeOperation.Create(OwnerOf(id), owner, CreateMode.Ephemeral, root.Acl),
                .. others ?? [],
            ]);

            // This request runs after the multi. Its reply shows whether the parent still has the ACL and the prefix that the multi used.
            var checking = client is GrainKeeperClient own
                ? own.StatWithoutBlockingAsync(Root)
                : client.ExistsAsync(Root, null, ReadConsistency.Sequential);
            sent?.Invoke(id);
            MultiResult created;
            try
            {
                (created, var stat) = (await creating.OnPool(), await checking.OnPool());
                if (created.Succeeded && root.IsOf(stat)
                    && (!withZxid || new Zxid(client.LastZxid).Epoch == earliest.Epoch))
                {
                    stored?.Invoke(created.Results[0].Stat is { } node ? new Zxid(node.Czxid) : earliest);
                    return id;
                }

                _root = null;
                if (created.Succeeded)
                {
                    others = null;
                    await RemoveAsync(id).OnPool();
                    continue;
                }
            }
            catch (GrainKeeperException)
            {
                // The creation may still be applied. The session's requests are executed in order, so the removal follows it.
                cleaner?.Add(id, (_, failed, token) => RemoveAsync(failed, token));
                throw;
            }

            var error = created.Results[created.FailedAt].Error;
            if (created.FailedAt > 1 || error is not (ErrorCode.NoNode or ErrorCode.NodeExists))
            {
                throw created.FailedAt > 1 ? NotWritten(created) : Failure(error, "create a record in");
            }
        }

        throw new GrainKeeperException(ErrorCode.NoNode, $"no record could be created in {Root} in {MaxAttempts} attempts: another program deletes or changes this node repeatedly", Root);
    }

    /// <summary>Replaces the content of a record.</summary>
    public Task WriteAsync(string id, EnlistedTransactionRecord record, int version = -1, CancellationToken cancellationToken = default) =>
        client.SetDataAsync(PathOf(id), record.Encode(), version, cancellationToken);

    /// <summary>Replaces the content of a record, if it exists.</summary>
    public async Task ReplaceAsync(string id, EnlistedTransactionRecord record, CancellationToken cancellationToken)
    {
        try
        {
            await WriteAsync(id, record, -1, cancellationToken).OnPool();
        }
        catch (NoNodeException)
        {
            return;
        }
    }

    /// <summary>Records that databases have committed. Throws if another program changes the record first.</summary>
    public async Task MarkFinishedAsync(string id, string[] databases, CancellationToken token)
    {
        if (await ReadAsync(id, token).OnPool() is { State: EnlistedTransactionState.Committed } found)
        {
            await WriteAsync(id, found.Record.WithFinished(databases), found.Version, token).OnPool();
        }
    }

    /// <summary>Returns the operations that replace the content of a record while the transaction is open.</summary>
    public static IReadOnlyList<TreeOperation> Amend(string id, EnlistedTransactionRecord record) =>
        [new TreeOperation.Check($"{PathOf(id)}/{Owner}", -1), new TreeOperation.SetData(PathOf(id), record.Encode())];

    /// <summary>Returns the operations that commit the transaction, if they succeed together with the transaction's other operations.</summary>
    public static IReadOnlyList<TreeOperation> Commit(string id, EnlistedTransactionRecord record) =>
        CommitEncoded(id, EncodeCommitted(record));

    /// <summary>Returns the operations that commit a record, whose content is already encoded.</summary>
    public static IReadOnlyList<TreeOperation> CommitEncoded(string id, byte[] committed, int version = -1) =>
        [new TreeOperation.Delete(OwnerOf(id)), new TreeOperation.SetData(PathOf(id), committed, version)];

    /// <summary>Returns the content of a record after its commit.</summary>
    public static byte[] EncodeCommitted(EnlistedTransactionRecord record) =>
        (record with { Decision = EnlistedTransactionRecord.Commit }).Encode();

    /// <summary>Aborts a transaction unless it is committed. Afterwards the outcome is final, even if a commit request is still in flight.</summary>
    /// <returns>The outcome: committed or aborted. Null if the record does not exist: the transaction was aborted, or all databases have committed it some time ago.</returns>
    public async Task<EnlistedTransactionState?> EndAsync(string id, CancellationToken cancellationToken) =>
        await DeleteOwnerAsync(id, cancellationToken).OnPool()
            ? EnlistedTransactionState.Aborted
            : (await ReadAsync(id, cancellationToken).OnPool())?.State;

    /// <summary>Deletes the owner of a record. Returns false if it had none.</summary>
    public async Task<bool> DeleteOwnerAsync(string id, CancellationToken cancellationToken)
    {
        try
        {
            await client.DeleteAsync(OwnerOf(id), -1, cancellationToken).OnPool();
            return true;
        }
        catch (NoNodeException)
        {
            return false;
        }
    }

    /// <summary>Deletes the record of a transaction that has finished in all databases.</summary>
    public async Task RemoveAsync(string id, CancellationToken cancellationToken = default)
    {
        var result = await client.TryMultiAsync(
            [new TreeOperation.Delete($"{PathOf(id)}/{Owner}"), new TreeOperation.Delete(PathOf(id))],
            cancellationToken).OnPool();
        switch (result.Succeeded ? ErrorCode.Ok : result.Results[result.FailedAt].Error)
        {
            case ErrorCode.Ok:
                return;
            case ErrorCode.NoNode:
                await DeleteAsync(id, -1, cancellationToken).OnPool();
                return;
            case ErrorCode.NotEmpty:
                // Another program has created a child. Without an owner a worker can finish the transaction.
                await EndAsync(id, cancellationToken).OnPool();
                return;
            case var error:
                throw Failure(error, "delete a record in");
        }
    }

    /// <summary>Deletes the record of a transaction without an owner, unless it was changed or deleted.</summary>
    public Task DeleteAsync(string id, int version, CancellationToken cancellationToken) =>
        DeleteNodeAsync(PathOf(id), version, cancellationToken);

    /// <summary>Deletes a record or a <see cref="CommitBarrier"/>, unless it was changed or deleted.</summary>
    public async Task DeleteNodeAsync(string path, int version, CancellationToken cancellationToken)
    {
        try
        {
            await client.DeleteAsync(path, version, cancellationToken).OnPool();
        }
        catch (Exception e) when (e is NoNodeException or BadVersionException or NotEmptyException)
        {
            return;
        }
    }

    /// <summary>Reads the latest state of a transaction; null if it has no record.</summary>
    public async Task<EnlistedTransaction?> ReadAsync(string id, CancellationToken cancellationToken) =>
        (await ReadAsync([id], ReadConsistency.Linearizable, cancellationToken).OnPool()).GetValueOrDefault(id);

    /// <summary>Reads the states of transactions. The result omits transactions without a record. If this session may not read a record, its state is <see cref="EnlistedTransactionState.Unknown"/>.</summary>
    /// <param name="ids">Their ids.</param>
    /// <param name="consistency">Linearizable if the caller bases a decision on the result. With a weaker consistency the states may be out of date.</param>
    /// <param name="cancellationToken">Cancels the read.</param>
    public async Task<Dictionary<string, EnlistedTransaction>> ReadAsync(IEnumerable<string> ids, ReadConsistency consistency, CancellationToken cancellationToken)
    {
        var found = new Dictionary<string, EnlistedTransaction>(StringComparer.Ordinal);
        foreach (var some in ids.Chunk(ReadBatchSize))
        {
            var nodes = some.SelectMany(id => new TreeRead.Data[] { new(PathOf(id)), new($"{PathOf(id)}/{Owner}") });
            var read = await client.ReadManyAsync([.. nodes], consistency, cancellationToken).OnPool();
            for (var i = 0; i < some.Length; i++)
            {
                ErrorCode[] errors = [read[2 * i].Error, read[(2 * i) + 1].Error];
                if (Array.Find(errors, e => e is not (ErrorCode.Ok or ErrorCode.NoNode or ErrorCode.NoAuth)) is not ErrorCode.Ok and var error)
                {
                    throw Failure(error, "read the records in");
                }

                if (errors.Contains(ErrorCode.NoAuth))
                {
                    // Report an unreadable record as Unknown. It must not look like a missing record, because that means that the transaction was aborted.
                    var stat = await client.ExistsAsync(PathOf(some[i]), null, consistency, cancellationToken).OnPool();
                    found[some[i]] = new EnlistedTransaction(
                        some[i],
                        EnlistedTransactionState.Unknown,
                        new EnlistedTransactionRecord(),
                        stat is { } known
                            ? DateTimeOffset.FromUnixTimeMilliseconds(known.Ctime)
                            : ProgramContext.Time.GetUtcNow(),
                        stat?.Version ?? 0);
                }
                else if (read[2 * i].Node is { } node)
                {
                    found[some[i]] = Read(some[i], node, hasOwner: read[(2 * i) + 1].Node is not null);
                }
            }
        }

        if (found.Values.Where(t => t is { State: EnlistedTransactionState.Aborted, Record.Decision: null }).ToList()
            is { Count: > 0 } undecided)
        {
            var lineage = await ReadLineageAsync(cancellationToken).OnPool();
            foreach (var t in undecided)
            {
                var state = EnlistedTransactionRecord.StateOf(t.Record, hasOwner: false, lineage.MayHaveLost(t.Epoch));
                found[t.Id] = t with { State = state };
            }
        }

        return found;
    }

    /// <summary>Reads the lineage. It is at least as new as everything that this session has read.</summary>
    public async Task<Lineage> ReadLineageAsync(CancellationToken cancellationToken)
    {
        var read = await client
            .ReadManyAsync([new TreeRead.Data(Lineage.Path)], ReadConsistency.Sequential, cancellationToken).OnPool();
        return read[0].Node is { } node ? Lineage.Decode(node.Data.Span) ?? default
            : read[0].Error == ErrorCode.NoNode ? default
            : throw Failure(read[0].Error, $"read {Lineage.Path} for");
    }

    /// <summary>Records that a transaction whose decision may be lost holds locks in a database.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="found">Its record; null if it has none.</param>
    /// <param name="database">The database.</param>
    /// <param name="token">Cancels the change.</param>
    /// <returns>Whether the record was changed.</returns>
    public async Task<bool> MarkInDoubtAsync(
        string id, EnlistedTransaction? found, EnlistedDatabase database, CancellationToken token)
    {
        if ((found?.Record ?? new EnlistedTransactionRecord()).WithDoubtIn(database)?.Encode() is not { } data)
        {
            return false;
        }

        var root = await RecordRoot.ReadAsync(client, NextRandom).OnPool();
        TreeOperation change = found is null
            ? new TreeOperation.Create(PathOf(id), data, CreateMode.Persistent, root.Acl)
            : new TreeOperation.SetData(PathOf(id), data, found.Version);

        // After a conflict with another worker, the next round repeats the change.
        var result = await client.TryMultiAsync([change], token).OnPool();
        var error = result.Results[0].Error;
        return error is ErrorCode.Ok or ErrorCode.NodeExists or ErrorCode.NoNode or ErrorCode.BadVersion
            ? result.Succeeded
            : throw Failure(error, "write a record in");
    }

    /// <summary>Lists all transactions that have a record, by id. Those that begin or end during the listing may be missing.</summary>
    /// <param name="consistency">The consistency of each record.</param>
    /// <param name="findKnown">Returns a transaction whose record need not be read again; otherwise null.</param>
    /// <param name="cancellationToken">Ends the listing.</param>
    public IAsyncEnumerable<EnlistedTransaction> ListAsync(
        ReadConsistency consistency = ReadConsistency.Sequential,
        Func<string, EnlistedTransaction?>? findKnown = null,
        CancellationToken cancellationToken = default) =>
        ListWithUnusedAsync(consistency, findKnown, cancellationToken).Where(t => !t.Record.IsUnused);

    /// <summary>Like <see cref="ListAsync"/>, with the <see cref="RecordsAhead"/>.</summary>
    public async IAsyncEnumerable<EnlistedTransaction> ListWithUnusedAsync(
        ReadConsistency consistency = ReadConsistency.Sequential, Func<string, EnlistedTransaction?>? findKnown = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        string? after = null;
        while (true)
        {
            ChildrenPage page;
            try
            {
                page = await client.GetChildrenPageAsync(Root, after, ReadBatchSize, null, cancellationToken).OnPool();
            }
            catch (NoNodeException)
            {
                yield break;
            }

            var ids = page.Names.Where(n => Guid.TryParseExact(n, "D", out _)).ToList();
            var known = ids.Select(id => findKnown?.Invoke(id)).OfType<EnlistedTransaction>().ToDictionary(t => t.Id, StringComparer.Ordinal);
            var read = await ReadAsync(ids.Where(id => !known.ContainsKey(id)), consistency, cancellationToken)
                .OnPool();
            foreach (var transaction in known.Values.Concat(read.Values).OrderBy(t => t.Id, StringComparer.Ordinal))
            {
                yield return transaction;
            }

            if (!page.HasMore)
            {
                yield break;
            }

            after = page.Names[^1];
        }
    }

    /// <summary>Whether the tree has lost the record of a transaction, although it has recorded no loss.</summary>
    /// <param name="earliest">The zxid in the id of a transaction that is prepared, and has no record.</param>
    /// <param name="token">Cancels the read.</param>
    public async Task<bool> IsRolledBackAsync(Zxid earliest, CancellationToken token)
    {
        // The first node is virtual. The deletion of a record would have changed the parent.
        TreeRead[] nodes = [new TreeRead.Data($"/zookeeper/lost-{earliest.Value:x}"), new TreeRead.Data(Root)];
        var read = await client.ReadManyAsync(nodes, ReadConsistency.Linearizable, token).OnPool();
        return read[0].Node is not null || read[1].Node?.Stat.Pzxid < earliest.Value;
    }

    /// <summary>Returns the ids below <see cref="Root"/>; null if no transaction has begun there yet.</summary>
    public async Task<EnlistedTransactionIds?> ReadIdsAsync(CancellationToken cancellationToken)
    {
        try
        {
            var node = await client.GetDataAsync(Root, null, ReadConsistency.Linearizable, cancellationToken).OnPool();
            return node.Data.IsEmpty
                ? null
                : await RecordRoot.IdsOfAsync(client, node.Data, cancellationToken).OnPool();
        }
        catch (NoNodeException)
        {
            return null;
        }
    }

    /// <summary>Whether a transaction began in this ensemble, tree and chroot.</summary>
    public async Task<bool> IsOwnAsync(string id, CancellationToken token) =>
        (await ReadIdsAsync(token).OnPool())?.Contains(id) == true;

    private static EnlistedTransaction Read(string id, NodeData node, bool hasOwner)
    {
        var record = EnlistedTransactionRecord.Decode(node.Data.Span);

        // Few records depend on the lineage, so the caller reads it later.
        var state = EnlistedTransactionRecord.StateOf(record, hasOwner, mayLackDecision: false);
        return new EnlistedTransaction(id, state, record ?? new EnlistedTransactionRecord(), DateTimeOffset.FromUnixTimeMilliseconds(node.Stat.Ctime), node.Stat.Version)
        {
            Changed = DateTimeOffset.FromUnixTimeMilliseconds(node.Stat.Mtime),
            ChangedIn = new Zxid(node.Stat.Mzxid).Epoch.Value,
            Epoch = new Zxid(node.Stat.Czxid).Epoch.Value,
            EndedIn = new Zxid(node.Stat.Pzxid).Epoch.Value,
        };
    }

    /// <summary>Explains a failed <see cref="Amend"/>.</summary>
    internal static GrainKeeperException NotWritten(MultiResult result) =>
        result.Results[result.FailedAt].Error is var error && error != ErrorCode.NoNode
            ? Failure(error, "write a record in")
            : new OperationTimeoutException("the session has ended since the transaction began: begin another", null)
            {
                IsNotApplied = true,
            };

    internal static GrainKeeperException Failure(ErrorCode error, string operation) => GrainKeeperException.WithMessage(
        error,
        error == ErrorCode.NoAuth
            ? $"this session's identities may not {operation} {Root}: grant them all permissions on this node (gk setAcl)"
            : GrainKeeperException.WithAclRemedy($"the client cannot {operation} {Root}: {error}"),
        Root);

    private ulong NextRandom()
    {
        Span<byte> random = stackalloc byte[sizeof(ulong)];
        FillRandom(random);
        return BinaryPrimitives.ReadUInt64BigEndian(random);
    }
}
