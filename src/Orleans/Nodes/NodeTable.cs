using System.Buffers.Text;
using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Orleans.Nodes;

/// <summary>
/// A table of entries with ETags, distributed over buckets so that no node has too many children. A change or deletion specifies the ETag that the caller has read. ETags never repeat, even if an entry is deleted and
/// created again: each deletion increments the version of the bucket's node, and writes check that version in the same transaction.
/// </summary>
/// <param name="nodes">The nodes of the cluster or service.</param>
/// <param name="name">The table's name.</param>
/// <param name="hasLargeEntries">Whether one answer may be too small for several entries.</param>
internal sealed class NodeTable(ProviderNamespace nodes, string name, bool hasLargeEntries = false)
{
    // The limit is reached only if other clients delete entries of the same bucket, one of 4,096, between a read and the following write, this many times in a row.
    private const int MaxAttempts = 50;

    // The index of the first operation that checks the writer's registration.
    private const int NotRegistered = 2;

    // A page does not end with its range, and a silo reads 30 short ranges of reminders. So pages begin small and grow.
    private const int FirstPageSize = 64;
    private const int MaxPageSize = 5_000;

    // The largest entries have 16 KiB, and one answer has at most 16 MiB.
    private const int ReadBatchSize = 500;

    private readonly string _path = $"{nodes.RootPath}/{name}";

    /// <summary>
    /// The last known number of deletions in each bucket. A create assumes this number, and reads the bucket only if the check of the number fails.
    /// </summary>
    private readonly int[] _deletions = new int[1 << (4 * EntryKey.BucketLetters)];

    private readonly OwnDeletions?[] _own = new OwnDeletions?[1 << (4 * EntryKey.BucketLetters)];
    private readonly DeletionQueues _queues = new(hasLargeEntries ? 1 : ReadBatchSize);

    /// <summary>The session that reads and writes the entries.</summary>
    public IGrainKeeperClient Client => nodes.Client;

    /// <summary>The servers' limit for the size of a write.</summary>
    public ServerRequestLimit ServerLimit { get; } = new(nodes);

    /// <summary>Returns the path of an entry's node.</summary>
    public string PathOf(EntryKey key) => $"{_path}/{key.Path}";

    /// <summary>Returns the path of the node of a key's bucket. The version of that node counts the deletions in the bucket.</summary>
    public string BucketOf(EntryKey key) => $"{_path}/{key.BucketPath}";

    /// <summary>Returns the last known number of deletions in a key's bucket.</summary>
    public int DeletionsOf(EntryKey key) => _deletions[key.Bucket];

    /// <inheritdoc cref="OwnDeletions.Advance"/>
    public int Advance(EntryKey key, int known) => _own[key.Bucket]?.Advance(key.Hash, known) ?? known;

    /// <summary>Reads an entry; null if it does not exist.</summary>
    public async Task<TableEntry?> ReadAsync(EntryKey key, CancellationToken cancellationToken = default)
    {
        try
        {
            var path = PathOf(key);
            return TableEntry.Decode(path, await nodes.Client.GetDataAsync(path, null, ReadConsistency.Linearizable, cancellationToken));
        }
        catch (NoNodeException)
        {
            return null;
        }
    }

    /// <summary>Creates an entry.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="data">Its data.</param>
    /// <param name="writer">The activation that creates it, if the entry may be created only while that activation is registered.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The entry; null if it exists already, or <paramref name="writer"/> is no longer registered.</returns>
    public async Task<TableEntry?> CreateAsync(EntryKey key, ReadOnlyMemory<byte>? data, GrainRegistration? writer = null, CancellationToken cancellationToken = default)
    {
        var acl = await nodes.AclAsync(cancellationToken);
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var deletions = _deletions[key.Bucket];
            var (at, error, stat) = await WriteAsync(
                [new TreeOperation.Check(BucketOf(key), deletions), new TreeOperation.Create(PathOf(key), TableEntry.Encode(deletions, data), CreateMode.Persistent, acl)], writer, key, cancellationToken);
            switch (at, error)
            {
                case (_, ErrorCode.Ok):
                    return new TableEntry(new EntryETag(deletions, 0), data, stat.Mzxid);
                case (1, ErrorCode.NodeExists) or (NotRegistered, _):
                    return null;
                case (0, ErrorCode.NoNode):
                    await nodes.EnsureAsync(BucketOf(key), cancellationToken);
                    (_deletions[key.Bucket], _own[key.Bucket]) = (0, null);
                    break;
                case (0, ErrorCode.BadVersion):
                    await PauseAsync(attempt, cancellationToken);
                    await ReadWithBucketAsync(key, cancellationToken);
                    break;
                default:
                    throw Failure(error, "create", key);
            }
        }

        throw Busy(key);
    }

    /// <summary>Replaces an entry.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="tag">Its ETag.</param>
    /// <param name="data">Its new data.</param>
    /// <param name="writer">The activation that replaces it, if the entry may be replaced only while that activation is registered.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The new entry; null if the entry has another ETag or does not exist, or <paramref name="writer"/> is no longer registered.</returns>
    public async Task<TableEntry?> ReplaceAsync(EntryKey key, EntryETag tag, ReadOnlyMemory<byte>? data, GrainRegistration? writer = null, CancellationToken cancellationToken = default) =>
        await ChangeAsync(
            key,
            tag,
            known => Overwrite(key, known, data, tag.Version),
            writer,
            cancellationToken) is var (deletions, stat)
            ? new TableEntry(new EntryETag(deletions, stat.Version), data, stat.Mzxid)
            : null;

    /// <summary>Deletes an entry.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="tag">Its ETag.</param>
    /// <param name="writer">The activation that deletes it, if the entry may be deleted only while that activation is registered.</param>
    /// <returns>Whether the entry existed with this ETag, and <paramref name="writer"/> is registered.</returns>
    public Task<bool> DeleteAsync(EntryKey key, EntryETag tag, GrainRegistration? writer = null) =>
        _queues.AddAsync(new EntryDeletion(key, entry => entry.Tag == tag, tag, writer), DeleteTogetherAsync);

    /// <summary>Deletes an entry if it exists and meets a condition, and returns whether it did.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="condition">The condition.</param>
    /// <param name="expected">A registration whose entry meets the condition, which may save the read.</param>
    public Task<bool> DeleteAsync(EntryKey key, Func<TableEntry, bool> condition, GrainRegistration? expected) =>
        _queues.AddAsync(new EntryDeletion(key, condition) { Expected = expected }, DeleteTogetherAsync);

    /// <summary>Creates or replaces an entry.</summary>
    public async Task<EntryETag> PutAsync(EntryKey key, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var (deletions, entry) = await ReadWithBucketAsync(key, cancellationToken);
            if (entry is null && await CreateAsync(key, data, null, cancellationToken) is { } created)
            {
                return created.Tag;
            }

            // Any version will do, so concurrent calls do not conflict.
            var (_, error, stat) = await WriteAsync(Overwrite(key, deletions, data, -1), null, key, cancellationToken);
            if (error is not (ErrorCode.BadVersion or ErrorCode.NoNode))
            {
                return error == ErrorCode.Ok ? new(deletions, stat.Version) : throw Failure(error, "change", key);
            }

            await PauseAsync(attempt, cancellationToken);
        }

        throw Busy(key);
    }

    /// <summary>Reads the nodes of all entries in a range of hashes, in order. The result may include nodes that this library did not write.</summary>
    /// <param name="above">The exclusive lower bound; null to start with the first entry.</param>
    /// <param name="upTo">The inclusive upper bound.</param>
    /// <param name="cancellationToken">Cancels the read.</param>
    public async Task<List<(string Path, NodeData Node)>> ReadRangeAsync(uint? above, uint upTo, CancellationToken cancellationToken = default)
    {
        var found = new List<(string, NodeData)>();
        await foreach (var paths in PathsAsync(above, upTo, cancellationToken))
        {
            var results = await nodes.Client.ReadManyAsync([.. paths.Select(p => new TreeRead.Data(p))], ReadConsistency.Sequential, cancellationToken);
            found.AddRange(paths.Zip(results).Where(r => r.Second.Node is not null).Select(r => (r.First, r.Second.Node!)));
        }

        return found;
    }

    /// <summary>Deletes all entries that meet a condition.</summary>
    /// <param name="condition">
    /// Receives the path and the content of an entry, and is called again if the entry changes concurrently. It may
    /// receive nodes that this library did not write.
    /// </param>
    /// <param name="refused">Receives the reason why a node cannot be changed, for example a missing permission. The other entries are still deleted.</param>
    /// <param name="cancellationToken">
    /// Cancels the deletion. A result of <paramref name="condition"/> that is obtained after the cancellation never leads to a deletion.
    /// </param>
    public async Task DeleteAsync(Func<string, NodeData, ValueTask<bool>> condition, Action<GrainKeeperException> refused, CancellationToken cancellationToken = default)
    {
        await foreach (var paths in PathsAsync(null, uint.MaxValue, cancellationToken))
        {
            var (left, attempts) = (paths, 0);
            while (left.Length > 0)
            {
                if (attempts == MaxAttempts)
                {
                    throw new GrainKeeperException(ErrorCode.Throttled, $"entries of {_path} could not be deleted in {MaxAttempts} attempts: other clients change them too often; try again later", _path);
                }

                var next = await TryDeleteAsync(left, condition, refused, cancellationToken);
                attempts = next.Length < left.Length ? 0 : attempts + 1;
                left = next;
            }
        }
    }

    /// <returns>The paths of the entries that must be tried again, because they or their buckets changed concurrently, or a node of the same transaction cannot be changed.</returns>
    private async Task<string[]> TryDeleteAsync(string[] paths, Func<string, NodeData, ValueTask<bool>> condition, Action<GrainKeeperException> refused, CancellationToken cancellationToken)
    {
        // A bucket's version changes only when one of its entries is deleted. While it is unchanged, an entry with the same version is therefore the one that was read, and not a later one of the same name.
        string[] buckets = [.. paths.Select(BucketOf).Distinct()];
        var read = await nodes.Client.ReadManyAsync([.. buckets.Concat(paths).Select(p => new TreeRead.Data(p))], ReadConsistency.Linearizable, cancellationToken);
        var versions = buckets.Zip(read).Where(b => b.Second.Node is not null).ToDictionary(b => b.First, b => b.Second.Node!.Stat.Version);
        var deletions = new List<TreeOperation.Delete>();
        foreach (var (path, result) in paths.Zip(read.Skip(buckets.Length)))
        {
            if (result.Node is { } node && await condition(path, node))
            {
                deletions.Add(new TreeOperation.Delete(path, node.Stat.Version));
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
        return [.. (await Task.WhenAll(deletions.GroupBy(d => BucketOf(d.Path)).Select(DeleteAsync))).SelectMany(left => left)];

        string BucketOf(string path) => path[..(_path.Length + 1 + EntryKey.BucketLetters)];

        async Task<IEnumerable<string>> DeleteAsync(IGrouping<string, TreeOperation.Delete> entries)
        {
            string[] changed = [entries.Key, .. entries.Select(e => e.Path)];
            var result = await nodes.Client.TryMultiAsync(
                [new TreeOperation.SetData(entries.Key, default, versions[entries.Key]), .. entries],
                cancellationToken);
            if (result.Succeeded)
            {
                return [];
            }

            var (at, error) = (result.FailedAt, result.Results[result.FailedAt].Error);
            if (error is ErrorCode.BadVersion or ErrorCode.NoNode)
            {
                return changed[1..];
            }

            refused(new GrainKeeperException(error, $"delete {changed[at]}: {error}", changed[at]));
            return at == 0 ? [] : changed[1..].Where(p => p != changed[at]);
        }
    }

    /// <summary>Returns the paths of entries, in chunks that one request can read.</summary>
    private async IAsyncEnumerable<string[]> PathsAsync(uint? above, uint upTo, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        // A silo that takes over a range must see what others have written into it, and this server may lag behind.
        await nodes.Client.SyncAsync("/", cancellationToken);

        // Entry names have a hyphen after the hash. A period sorts directly after a hyphen, so this path sorts after all entries with that hash.
        var after = above is { } hash ? $"{_path}/{EntryKey.PathPrefix(hash)}." : null;
        string? prefix = null;
        if ((above + 1L ?? 0) == upTo)
        {
            // Without a prefix, the entries of other grains would fill the page.
            (after, prefix) = (null, EntryKey.PathPrefix(upTo));
        }

        for (var size = FirstPageSize; ; size = Math.Min(2 * size, MaxPageSize))
        {
            SubtreePage page;
            try
            {
                page = await nodes.Client.GetSubtreePageAsync(_path, after, size, prefix, cancellationToken);
            }
            catch (NoNodeException)
            {
                yield break;
            }

            var paths = page.Paths.Select(p => (Path: p, Hash: EntryKey.HashOf(p.AsSpan(_path.Length + 1)))).Where(p => p.Hash <= upTo).Select(p => p.Path);
            foreach (var some in paths.Chunk(ReadBatchSize))
            {
                yield return some;
            }

            if (!page.HasMore || EntryKey.HashOf(page.Paths[^1].AsSpan(_path.Length + 1)) > upTo)
            {
                yield break;
            }

            after = page.Paths[^1];
        }
    }

    /// <summary>
    /// Waits for a random time after every second conflict. Clients that repeat the same steps at once could otherwise
    /// lose each time.
    /// </summary>
    private static Task PauseAsync(int attempt, CancellationToken token) =>
        attempt % 2 == 0 ? Task.CompletedTask : Task.Delay(Random.Shared.Next(attempt + 1), token);

    private TreeOperation[] Overwrite(EntryKey key, int deletions, ReadOnlyMemory<byte>? data, int version) =>
    [
        new TreeOperation.Check(BucketOf(key), deletions),
        new TreeOperation.SetData(PathOf(key), TableEntry.Encode(deletions, data), version),
    ];

    /// <summary>Deletes entries of one bucket, and completes their requests.</summary>
    private async Task DeleteTogetherAsync(List<EntryDeletion> requests)
    {
        var key = requests[0].Key;
        if (requests is [{ Tag: { } tag } only])
        {
            // The ETag usually saves the read.
            var deletion = new TreeOperation.Delete(PathOf(key), tag.Version);
            var change = await ChangeAsync(key, tag, known => [Count(known), deletion], only.Writer, default);
            _deletions[key.Bucket] = change?.Stat.Version ?? _deletions[key.Bucket];
            only.Result.SetResult(change is not null);
            return;
        }

        if (requests is [var single] && single.Expected?.FindVersions(this) is var (deletions, version)
            && (await SendAsync(deletions, [(single, version)])).Succeeded)
        {
            return;
        }

        // A changed entry fails its condition in the next round, so each entry may cost one more attempt.
        var limit = MaxAttempts + requests.Count;
        for (var conflicts = 0; requests.Count > 0; requests.RemoveAll(r => r.Result.Task.IsCompleted))
        {
            var read = await nodes.Client.ReadManyAsync(
                [new TreeRead.Data(BucketOf(key)), .. requests.Select(r => new TreeRead.Data(PathOf(r.Key)))],
                ReadConsistency.Linearizable);
            var due = requests.Zip(read.Skip(1)).Where(r => IsDue(r.First, r.Second))
                .DistinctBy(r => r.First.Key).Select(r => (Request: r.First, r.Second.Node!.Stat.Version)).ToList();
            if (due.Count == 0)
            {
                return;
            }

            var result = await SendAsync(read[0].Node?.Stat.Version ?? throw Failure(read[0].Error, "read", key), due);
            if (result.Succeeded)
            {
                continue;
            }

            if (result.Results[result.FailedAt].Error is not (ErrorCode.BadVersion or ErrorCode.NoNode) and var e)
            {
                var refused = result.FailedAt > 0 ? due[result.FailedAt - 1].Request : throw Failure(e, "change", key);
                refused.Result.SetException(Failure(e, "change", refused.Key));
            }
            else
            {
                await (conflicts < limit ? PauseAsync(conflicts++ % MaxAttempts, default) : throw Busy(key));
            }
        }

        async Task<MultiResult> SendAsync(int known, List<(EntryDeletion Request, int Version)> entries)
        {
            var result = await nodes.Client.TryMultiAsync(
                [Count(known), .. entries.Select(e => new TreeOperation.Delete(PathOf(e.Request.Key), e.Version))]);
            if (result.Succeeded)
            {
                var after = result.Results[0].Stat!.Value.Version;
                uint[] hashes = [.. entries.Select(e => e.Request.Key.Hash)];
                _own[key.Bucket] = OwnDeletions.Add(_own[key.Bucket], known, after, hashes);
                _deletions[key.Bucket] = after;
                entries.ForEach(e => e.Request.Result.SetResult(true));
            }

            return result;
        }

        TreeOperation Count(int known) => new TreeOperation.SetData(BucketOf(key), default, known);
    }

    /// <summary>Returns whether an entry must be deleted. Otherwise completes the request.</summary>
    private bool IsDue(EntryDeletion request, TreeReadResult read)
    {
        try
        {
            if (read.Node is { } node && request.Condition(TableEntry.Decode(PathOf(request.Key), node)))
            {
                return true;
            }

            if (read.Error is not (ErrorCode.Ok or ErrorCode.NoNode))
            {
                throw Failure(read.Error, "read", request.Key);
            }

            request.Result.SetResult(false);
        }
        catch (Exception e) when (e is FormatException or GrainKeeperException)
        {
            request.Result.SetException(e);
        }

        return false;
    }

    /// <returns>
    /// The bucket's number of deletions before the change, and the stat of the written node; null if the entry has
    /// another ETag, or the writer is no longer registered.
    /// </returns>
    private async Task<(int Deletions, Stat Stat)?> ChangeAsync(
        EntryKey key,
        EntryETag tag,
        Func<int, TreeOperation[]> change,
        GrainRegistration? writer,
        CancellationToken cancellationToken)
    {
        var deletions = tag.Deletions;
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            // Versions wrap around and skip -1, which matches any version. Only an imported node can have it.
            if (attempt > 0 || deletions != _deletions[key.Bucket] || tag.Version == -1)
            {
                // Some entry of the bucket has been deleted since this entry was written. Read this entry again, because it may be the deleted one.
                (deletions, var entry) = await ReadWithBucketAsync(key, cancellationToken);
                if (entry?.Tag != tag)
                {
                    return null;
                }
            }

            var (at, error, stat) = await WriteAsync(change(deletions), writer, key, cancellationToken);
            switch (at, error)
            {
                case (_, ErrorCode.Ok):
                    return (deletions, stat);
                case (0, ErrorCode.BadVersion):
                    await PauseAsync(attempt, cancellationToken);
                    break;
                case (_, ErrorCode.BadVersion or ErrorCode.NoNode):
                    return null;
                default:
                    throw Failure(error, "change", key);
            }
        }

        throw Busy(key);
    }

    /// <summary>Writes an entry with one multi, which also checks the writer's registration.</summary>
    /// <param name="operations">The operations: one on the bucket and one on the entry.</param>
    /// <param name="writer">The activation that writes; null if any client may.</param>
    /// <param name="key">The entry's key.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// The index of the failed operation, or <see cref="NotRegistered"/>; its error, or Ok; the stat of the entry, or
    /// after a deletion that of the bucket.
    /// </returns>
    private async Task<(int At, ErrorCode Error, Stat Stat)> WriteAsync(
        TreeOperation[] operations, GrainRegistration? writer, EntryKey key, CancellationToken cancellationToken)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            TreeOperation[] checks = [];
            if (writer is not null)
            {
                if (await writer.ChecksAsync(isOutdated: attempt > 0, cancellationToken) is not { } current)
                {
                    return (NotRegistered, ErrorCode.BadVersion, default);
                }

                checks = current;
            }

            TreeOperation[] request = [.. operations, .. checks];
            await ServerLimit.CheckAsync(request, key, cancellationToken);
            var result = await nodes.Client.TryMultiAsync(request, cancellationToken);
            var at = result.FailedAt;
            if (at < 0)
            {
                return (at, ErrorCode.Ok, result.Results[1].Stat ?? result.Results[0].Stat ?? default);
            }

            var error = result.Results[at].Error;
            if (at < operations.Length || error is not (ErrorCode.BadVersion or ErrorCode.NoNode))
            {
                return (at, error, default);
            }
        }

        throw Busy(key);
    }

    /// <summary>Reads an entry and its bucket's number of deletions at the same moment.</summary>
    public async Task<(int Deletions, TableEntry? Entry)> ReadWithBucketAsync(EntryKey key, CancellationToken cancellationToken)
    {
        var path = PathOf(key);
        var results = await nodes.Client.ReadManyAsync([new TreeRead.Data(BucketOf(key)), new TreeRead.Data(path)], ReadConsistency.Linearizable, cancellationToken);
        var deletions = _deletions[key.Bucket] = results[0].Node?.Stat.Version ?? 0;
        return results[1] switch
        {
            { Node: { } node } => (deletions, TableEntry.Decode(path, node)),
            { Error: ErrorCode.NoNode } => (deletions, null),
            { Error: var error } => throw Failure(error, "read", key),
        };
    }

    private GrainKeeperException Failure(ErrorCode error, string operation, EntryKey key) =>
        new(error, GrainKeeperException.WithAclRemedy($"{operation} {PathOf(key)}: {error}"), PathOf(key));

    private GrainKeeperException Busy(EntryKey key) =>
        new(ErrorCode.Throttled, $"{PathOf(key)} could not be written in {MaxAttempts} attempts: other clients change the same entries too often; try again later", PathOf(key));
}

/// <summary>The key of an entry of a <see cref="NodeTable"/>. Paths are ordered by hash.</summary>
/// <param name="Hash">Determines the bucket and the order.</param>
/// <param name="Name">The entry's name, unique in the table.</param>
internal readonly record struct EntryKey(uint Hash, string Name)
{
    /// <summary>The number of hexadecimal digits of the hash that name the bucket.</summary>
    public const int BucketLetters = 3;

    /// <summary>The bucket's number.</summary>
    public int Bucket => (int)(Hash >> (32 - (4 * BucketLetters)));

    /// <summary>Returns the key of an object that belongs to a grain.</summary>
    public static EntryKey Of(GrainId grain, string? what = null) => new(grain.GetUniformHashCode(), NodeNameEncoder.Of(grain, what));

    /// <summary>The bucket's path, relative to the table.</summary>
    public string BucketPath => Hash.ToString("x8", CultureInfo.InvariantCulture)[..BucketLetters];

    /// <summary>The entry's path, relative to the table.</summary>
    public string Path => $"{PathPrefix(Hash)}-{Name}";

    /// <summary>Returns the common prefix of the paths of all entries with a hash; a hyphen follows it.</summary>
    public static string PathPrefix(uint hash) => hash.ToString("x8", CultureInfo.InvariantCulture).Insert(BucketLetters, "/");

    /// <summary>Returns the hash of the entry at a path relative to the table; null for a bucket.</summary>
    public static uint? HashOf(ReadOnlySpan<char> path) =>
        path.Length > 9 && path[9] == '-' && uint.TryParse(string.Concat(path[..BucketLetters], path[(BucketLetters + 1)..9]), NumberStyles.HexNumber, CultureInfo.InvariantCulture, out var hash)
            ? hash
            : null;
}

/// <summary>
/// Identifies one write of an entry. A version alone is not sufficient, because it restarts when a node is deleted and created again; the number of deletions in its bucket never does.
/// </summary>
/// <param name="Deletions">The bucket's number of deletions at the time of the write.</param>
/// <param name="Version">The node's version. Both numbers become negative after 2³¹ changes.</param>
internal readonly record struct EntryETag(int Deletions, int Version)
{
    /// <summary>Parses the result of <see cref="ToString"/>.</summary>
    public static EntryETag? Parse(string? text)
    {
        var dot = text?.IndexOf('.', StringComparison.Ordinal) ?? -1;
        const NumberStyles Signed = NumberStyles.AllowLeadingSign;
        return dot > 0
            && int.TryParse(text.AsSpan(0, dot), Signed, CultureInfo.InvariantCulture, out var deletions)
            && int.TryParse(text.AsSpan(dot + 1), Signed, CultureInfo.InvariantCulture, out var version)
            ? new EntryETag(deletions, version)
            : null;
    }

    /// <summary>Returns the text form.</summary>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Deletions}.{Version}");
}

/// <summary>An entry. Its node contains a line with the first part of the ETag, followed by the data.</summary>
/// <param name="Tag">The entry's ETag.</param>
/// <param name="Data">The data; null if it was cleared.</param>
/// <param name="Zxid">The transaction that wrote it.</param>
internal sealed record TableEntry(EntryETag Tag, ReadOnlyMemory<byte>? Data, long Zxid)
{
    /// <summary>Returns the data of a node.</summary>
    public static byte[] Encode(int deletions, ReadOnlyMemory<byte>? data)
    {
        var head = deletions.ToString(CultureInfo.InvariantCulture);
        return data is { } bytes ? [.. Encoding.ASCII.GetBytes(head + "\n"), .. bytes.Span] : Encoding.ASCII.GetBytes(head);
    }

    /// <summary>Decodes a node.</summary>
    /// <exception cref="FormatException">The node contains other data.</exception>
    public static TableEntry Decode(string path, NodeData node)
    {
        var bytes = node.Data;
        var head = bytes.Span.IndexOf((byte)'\n');
        return Utf8Parser.TryParse(bytes.Span, out int deletions, out var read) && read == (head < 0 ? bytes.Length : head)
            ? new TableEntry(new EntryETag(deletions, node.Stat.Version), head < 0 ? default(ReadOnlyMemory<byte>?) : bytes[(head + 1)..], node.Stat.Mzxid)
            : throw Foreign(path);
    }

    /// <summary>Returns the error for a node with other data.</summary>
    public static FormatException Foreign(string path, Exception? reason = null) => new($"node {path} was not written by this library: delete it, or choose another Root", reason);
}
