using System.Runtime.CompilerServices;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <content>Operations on many nodes: paged listings and bulk load.</content>
public sealed partial class GrainKeeperClient
{
    /// <inheritdoc/>
    public Task<ChildrenPage> GetChildrenPageAsync(string path, string? after = null, int limit = 1_000, string? prefix = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit, 1);
        return ReadAsync(OpCode.GetChildrenPage, RequestBodies.Page(_session.Chroot.ToServer(path), prefix, after, limit), path, ReplyBodies.ChildrenPage, cancellationToken);
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<string> GetChildNamesAsync(
        string path, string? prefix = null, int pageSize = 1_000, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        var page = await GetChildrenPageAsync(path, null, pageSize, prefix, cancellationToken).ConfigureAwait(false);
        while (true)
        {
            foreach (var name in page.Names)
            {
                yield return name;
            }

            if (!page.HasMore)
            {
                yield break;
            }

            page = await GetChildrenPageAsync(path, page.Names[^1], pageSize, prefix, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public Task<SubtreePage> GetSubtreePageAsync(string path, string? after = null, int limit = 1_000, string? prefix = null, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit, 1);
        var chroot = _session.Chroot;
        var body = RequestBodies.Page(chroot.ToServer(path), prefix, after is null ? [] : chroot.ToServer(after), limit);
        return ReadAsync(OpCode.GetSubtreePage, body, path, (ref JuteReader r) => ReplyBodies.SubtreePage(ref r, chroot), cancellationToken);
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<string> GetSubtreeAsync(
        string path, string? prefix = null, int pageSize = 1_000, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        var page = await GetSubtreePageAsync(path, null, pageSize, prefix, cancellationToken).ConfigureAwait(false);
        while (true)
        {
            foreach (var found in page.Paths)
            {
                yield return found;
            }

            if (!page.HasMore)
            {
                yield break;
            }

            page = await GetSubtreePageAsync(path, page.Paths[^1], pageSize, prefix, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public Task<IReadOnlyList<TreeReadResult>> ReadManyAsync(IReadOnlyList<TreeRead> reads, ReadConsistency? consistency = null, CancellationToken cancellationToken = default) =>
        _session.SendAsync(
            new PendingRequest<IReadOnlyList<TreeReadResult>>(OpCode.MultiRead, RequestBodies.Reads(reads, _session.Chroot), null, ReplyBodies.Reads)
            {
                Paths = [.. reads.Select(r => r is TreeRead.Data data ? data.Path : ((TreeRead.Children)r).Path)],
                Consistency = consistency ?? _options.ReadConsistency,
            },
            cancellationToken);

    /// <inheritdoc/>
    public Task<ChildNodes> GetChildNodesAsync(
        string path, bool withData = true, Action<WatchEvent>? watch = null, ReadConsistency? consistency = null, CancellationToken cancellationToken = default) =>
        _session.SendAsync(
            new PendingRequest<ChildNodes>(OpCode.FilteredListWithStatsAndData, RequestBodies.DetailedList(_session.Chroot.ToServer(path), watch is not null, withData), path, ReplyBodies.ChildNodes)
            {
                Consistency = consistency ?? _options.ReadConsistency,
                Sourced = static (node, source) => node with { Source = source },
                Answered = Registration(ClientWatchKind.Child, path, watch),
            },
            cancellationToken);

    /// <inheritdoc/>
    public async Task DeleteSubtreeAsync(string path, int limit = IGrainKeeperClient.MaxDeletedNodes, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(limit, IGrainKeeperClient.MaxDeletedNodes);
        var request = new PendingRequest<ErrorCode>(OpCode.Multi, RequestBodies.RemoveRecursive(_session.Chroot.ToServer(path), limit), path, ReplyBodies.Removed)
        {
            RemovedNodes = limit,
            Accepted = ErrorCode.MarshallingError,
            Otherwise = ErrorCode.Unimplemented,
        };
        var error = await _session.SendAsync(request, cancellationToken).ConfigureAwait(false);
        if (error != ErrorCode.Ok)
        {
            throw error switch
            {
                ErrorCode.NotEmpty => new NotEmptyException($"deleteSubtree {path}: it has more than {limit} nodes, or more than fit into one transaction; delete parts of it first", path),
                ErrorCode.Unimplemented => new UnimplementedException($"deleteSubtree {path}: a server runs an earlier version; upgrade all servers, or delete the nodes one by one", path),
                _ => GrainKeeperException.Of(error, "deleteSubtree", path),
            };
        }
    }

    /// <inheritdoc/>
    public Task<BulkLoadProgress> BulkLoadAsync(
        IAsyncEnumerable<BulkNode> nodes, BulkLoadOptions? options = null, IProgress<BulkLoadProgress>? progress = null, CancellationToken cancellationToken = default)
    {
        options ??= new BulkLoadOptions();
        options.Validate();
        return new BulkLoader(this, options, progress).LoadAsync(nodes, cancellationToken);
    }
}
