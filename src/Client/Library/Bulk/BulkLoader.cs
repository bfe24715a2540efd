using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Client.Bulk;

/// <summary>
/// Creates many nodes in batches. Each batch is one transaction, and several are in flight at a time. The session applies
/// them in order, so parents are created first. If a transaction fails because some nodes already exist, the loader
/// repeats it without those nodes, and then repeats the later transactions that failed because they depended on it.
/// </summary>
internal sealed class BulkLoader(GrainKeeperClient client, BulkLoadOptions options, IProgress<BulkLoadProgress>? progress)
{
    private const int MaxRepairs = 5;
    private readonly Queue<(List<BulkNode> Nodes, Task<MultiResult> Done)> _inFlight = new();
    private readonly ExistingNodeResolver _existing = new(client, options.Existing, options.Differs);
    private readonly CallerScheduler _caller = CallerScheduler.Capture();
    private BulkLoadProgress _progress = new(0, 0, null);
    private ExceptionDispatchInfo? _endOfSource;

    internal async Task<BulkLoadProgress> LoadAsync(IAsyncEnumerable<BulkNode> nodes, CancellationToken token)
    {
        try
        {
            await foreach (var batch in BatchesAsync(nodes, token).ConfigureAwait(false))
            {
                if (_inFlight.Count == options.MaxInFlight)
                {
                    await CompleteOldestAsync(token).ConfigureAwait(false);
                }

                _inFlight.Enqueue((batch, CreateAsync(batch, token)));
            }

            while (_inFlight.Count > 0)
            {
                await CompleteOldestAsync(token).ConfigureAwait(false);
            }
        }
        catch (GrainKeeperException e)
        {
            await CountCompletedAsync().ConfigureAwait(false);
            throw Failure(e, null);
        }
        finally
        {
            await CountCompletedAsync().ConfigureAwait(false);
        }

        _endOfSource?.Throw();
        return _progress;
    }

    private async IAsyncEnumerable<List<BulkNode>> BatchesAsync(IAsyncEnumerable<BulkNode> nodes, [EnumeratorCancellation] CancellationToken token)
    {
        var maxBytes = Math.Min(options.MaxBytesPerBatch, client.MaxMultiBytes);
        var batches = new RestoreBatches<BulkNode>(options.MaxNodesPerBatch, maxBytes);
        var source = nodes.GetAsyncEnumerator(token);
        await using var sourceEnd = source.ConfigureAwait(false);
        while (await NextAsync(source).ConfigureAwait(false))
        {
            var node = source.Current;
            var size = client.SizeOf(new TreeOperation.Create(node.Path, node.Data, Acl: node.Acl));
            if (batches.Add(node, size) is { } full)
            {
                yield return full;
            }
        }

        if (batches.Take() is { } last)
        {
            yield return last;
        }
    }

    private async Task<bool> NextAsync(IAsyncEnumerator<BulkNode> source)
    {
        try
        {
            return _caller.IsDefault ? await source.MoveNextAsync().ConfigureAwait(false) : await _caller.RunAsync(() => source.MoveNextAsync().AsTask()).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            // The nodes before the error are still loaded, so that the progress includes them.
            _endOfSource = ExceptionDispatchInfo.Capture(e);
            return false;
        }
    }

    private Task<MultiResult> CreateAsync(List<BulkNode> nodes, CancellationToken token) =>
        client.ApplyAsync(nodes.ConvertAll(OperationOf), token);

    private static TreeOperation OperationOf(BulkNode node) =>
        new TreeOperation.Create(node.Path, node.Data, ModeOf(node), node.Acl, node.TimeToLive)
        {
            DataIsNull = node.DataIsNull == true,
            IsCopy = node.IsCopy,
        };

    private static CreateMode ModeOf(BulkNode node) => node.Kind switch
    {
        NodeKind.Persistent => CreateMode.Persistent,
        NodeKind.Container => CreateMode.Container,
        NodeKind.Ttl => CreateMode.PersistentTtl,
        _ => throw new ArgumentException($"{node.Path} is of kind {node.Kind}: a bulk load creates persistent nodes, containers and TTL nodes"),
    };

    /// <summary>Waits for the oldest transaction. If it has failed, waits for all others and repeats the failed ones in order.</summary>
    private async Task CompleteOldestAsync(CancellationToken token)
    {
        if (await AwaitOldestAsync().ConfigureAwait(false) is not { } failed)
        {
            return;
        }

        var again = new List<(List<BulkNode> Nodes, MultiResult Result)> { failed };
        while (_inFlight.Count > 0)
        {
            if (await AwaitOldestAsync().ConfigureAwait(false) is { } other)
            {
                again.Add(other);
            }
        }

        foreach (var (nodes, result) in again)
        {
            await RepairAsync(nodes, result, token).ConfigureAwait(false);
        }
    }

    /// <summary>Waits for the oldest transaction.</summary>
    /// <returns>The transaction if it has failed; otherwise null.</returns>
    private async Task<(List<BulkNode> Nodes, MultiResult Result)?> AwaitOldestAsync()
    {
        var (nodes, done) = _inFlight.Dequeue();
        var result = await done.ConfigureAwait(false);
        if (!result.Succeeded)
        {
            return (nodes, result);
        }

        await ReportAsync(nodes.Count, 0, 0, nodes[^1].Path).ConfigureAwait(false);
        return null;
    }

    /// <summary>Waits for the transactions in flight when the load ends early, so that the progress includes them.</summary>
    private async Task CountCompletedAsync()
    {
        while (_inFlight.TryDequeue(out var batch))
        {
            await ((Task)batch.Done).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (batch.Done.IsCompletedSuccessfully && (await batch.Done.ConfigureAwait(false)).Succeeded)
            {
                await ReportAsync(batch.Nodes.Count, 0, 0, batch.Nodes[^1].Path).ConfigureAwait(false);
            }
        }
    }

    private async Task RepairAsync(List<BulkNode> nodes, MultiResult result, CancellationToken token)
    {
        var (left, replaced) = (nodes, 0);
        for (var repairs = 0; ; repairs++)
        {
            var error = result.Results[result.FailedAt].Error;
            var node = left[result.FailedAt];
            var mayPass = error == ErrorCode.NodeExists ? options.Existing != ExistingNodes.Fail : error == ErrorCode.NoNode && repairs == 0;

            // The servers check the permission first, which a node that exists does not need.
            mayPass |= error == ErrorCode.NoAuth && node.IsCopy && options.Existing == ExistingNodes.Replace
                && repairs == 0;
            if (!mayPass || repairs == MaxRepairs)
            {
                throw Failure(
                    error == ErrorCode.NoNode
                        ? GrainKeeperException.WithMessage(error, $"the parent of {node.Path} is missing: load parents before their children", node.Path)
                        : GrainKeeperException.Of(error, "bulk load: create", node.Path),
                    node);
            }

            if (options.Existing != ExistingNodes.Fail)
            {
                (left, var changed) = await _existing.ResolveAsync(nodes, token).ConfigureAwait(false);
                replaced += changed;
            }

            if (left.Count == 0 || (result = await CreateAsync(left, token).ConfigureAwait(false)).Succeeded)
            {
                await ReportAsync(left.Count, nodes.Count - left.Count - replaced, replaced, nodes[^1].Path).ConfigureAwait(false);
                return;
            }
        }
    }

    private BulkLoadException Failure(GrainKeeperException reason, BulkNode? node)
    {
        var there = _progress.Skipped + _progress.Replaced;
        var last = _progress.LastPath is { } path ? $", the last of them {path}" : string.Empty;
        return new BulkLoadException($"the bulk load failed after {_progress.Created} nodes were created and {there} existed already{last}: {reason.Message}", _progress, reason, node);
    }

    private Task ReportAsync(int created, int skipped, int replaced, string last)
    {
        _progress = new BulkLoadProgress(_progress.Created + created, _progress.Skipped + skipped, last) { Replaced = _progress.Replaced + replaced };
        return progress is null ? Task.CompletedTask : _caller.RunAsync(() =>
        {
            progress.Report(_progress);
            return Task.CompletedTask;
        });
    }
}

/// <summary>Finds the nodes of a bulk load that exist already, and applies the chosen <see cref="ExistingNodes"/> option to them.</summary>
internal sealed class ExistingNodeResolver(GrainKeeperClient client, ExistingNodes existing, Action<string>? differs)
{
    private enum ExistingNodeOutcome
    {
        Missing,
        Kept,
        Replaced,
    }

    /// <summary>Processes all nodes, concurrently.</summary>
    /// <returns>The nodes that do not exist, and how many nodes were replaced.</returns>
    /// <exception cref="NodeExistsException">A node exists with other data, and the option does not allow this.</exception>
    internal async Task<(List<BulkNode> Missing, int Replaced)> ResolveAsync(List<BulkNode> nodes, CancellationToken token)
    {
        var met = await Task.WhenAll(nodes.Select(n => ResolveAsync(n, token))).ConfigureAwait(false);
        await Task.WhenAll(nodes
            .Where((n, i) => met[i] == ExistingNodeOutcome.Kept && n is { Kind: NodeKind.Persistent, Data.Length: 0 })
            .Select(n => RecipeCall.WriteAsync(client, null, n.Path, call => KeepAsync(call, n), token)))
            .ConfigureAwait(false);
        return ([.. nodes.Where((_, i) => met[i] == ExistingNodeOutcome.Missing)], met.Count(m => m == ExistingNodeOutcome.Replaced));
    }

    /// <summary>Makes a <see cref="Placeholder"/> stay. For any other node, this create is not even logged.</summary>
    private async Task KeepAsync(RecipeCall call, BulkNode node)
    {
        try
        {
            await call.RetryAsync(() => client.CreateRequest(node.Path, default, CreateMode.Persistent, node.Acl)
                .Unless(int.MaxValue, string.Empty)).ConfigureAwait(true);
        }
        catch (GrainKeeperException e) when (e is NoAuthException or InvalidAclException or BadArgumentsException)
        {
            // A load may skip a node that it could not create.
        }
    }

    private async Task<ExistingNodeOutcome> ResolveAsync(BulkNode node, CancellationToken token)
    {
        try
        {
            return existing switch
            {
                ExistingNodes.Keep => await client.ExistsAsync(node.Path, cancellationToken: token).ConfigureAwait(false) is null ? ExistingNodeOutcome.Missing : ExistingNodeOutcome.Kept,
                ExistingNodes.Replace => await ReplaceAsync(node, token).ConfigureAwait(false),
                _ => await CompareAsync(node, token).ConfigureAwait(false),
            };
        }
        catch (NoNodeException)
        {
            return ExistingNodeOutcome.Missing;
        }
    }

    private async Task<ExistingNodeOutcome> CompareAsync(BulkNode node, CancellationToken token)
    {
        var there = await client.GetNodeAsync(node.Path, cancellationToken: token).ConfigureAwait(false);
        if (there is { Data.IsEmpty: true, Stat.Version: 0 }
            && client.SizeOf(new TreeOperation.Create(node.Path, node.Data, Acl: node.Acl)) > client.MaxMultiBytes)
        {
            // A node of this size is created in steps, and an earlier load may have ended between them.
            return await ReplaceAsync(node, token).ConfigureAwait(false);
        }

        node = WithoutAclChange(node, there);
        var isAclKnown = there.IsAclStored || there.Acl.All(e => e.Scheme != "digest");
        var difference = NodeDifference.Of(node.Content with { DataIsNull = null }, there.Content);
        if (difference.Kind || (isAclKnown && difference.Acl))
        {
            differs?.Invoke(node.Path);
        }

        return !difference.Data
            ? ExistingNodeOutcome.Kept
            : throw GrainKeeperException.WithMessage(
                ErrorCode.NodeExists, $"{node.Path} exists with other data ({there.Data.Length} bytes, version {there.Stat.Version}, not {node.Data.Length} bytes as given)", node.Path);
    }

    /// <summary>A default or inherited ACL is only for new nodes. An existing node must not become open.</summary>
    private BulkNode WithoutAclChange(BulkNode node, NodeDetails there) =>
        (node.Acl is { } acl ? acl is [{ Scheme: "inherit" }] : !client.DefaultAcl.Equals(AclList.Open))
            ? node with { Acl = there.Acl }
            : node;

    private async Task<ExistingNodeOutcome> ReplaceAsync(BulkNode node, CancellationToken token)
    {
        var there = await client.GetNodeAsync(node.Path, cancellationToken: token).ConfigureAwait(false);
        node = WithoutAclChange(node, there);
        var acl = node.Acl ?? AclList.Open;
        var difference = NodeDifference.Of(node.Content, there.Content);
        if (difference.Kind)
        {
            differs?.Invoke(node.Path);
        }

        if (difference.Data)
        {
            var change = new TreeOperation.SetData(node.Path, node.Data, there.Stat.Version)
            {
                DataIsNull = node.DataIsNull == true,
            };
            if (await client.ApplyAsync([change], token).ConfigureAwait(false) is { Succeeded: false } failed)
            {
                throw GrainKeeperException.Of(failed.Results[0].Error, "setData", node.Path);
            }
        }

        if (difference.Acl)
        {
            await client.SetAclAsync(node.Path, acl, cancellationToken: token).ConfigureAwait(false);
        }

        return difference.Data || difference.Acl ? ExistingNodeOutcome.Replaced : ExistingNodeOutcome.Kept;
    }
}
