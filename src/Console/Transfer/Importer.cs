using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Restore;
using GrainKeeper.Console.Administration;
using GrainKeeper.Core.Tree;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Console.Transfer;

/// <summary>Creates the nodes of an export by a bulk load. Existing nodes do not stop it, so an interrupted import continues when it is run again.</summary>
internal sealed class Importer(GrainKeeperClient client, ExportReader reader, string to, ExistingNodes existing, bool persistent) : IProgress<BulkLoadProgress>
{
    /// <summary>Larger numbers at the end of a name are usually times.</summary>
    private const int MaxOfLeadingZero = 1_000_000_000;

    private readonly SequenceNumbers _sequences = new();
    private readonly List<BulkNode> _quotaLimits = [];
    private readonly List<BulkNode> _parentsOfRecords = [];
    private readonly ConcurrentDictionary<string, bool> _different = new(StringComparer.Ordinal);
    private BulkLoadProgress _done = new(0, 0, null);
    private BulkLoadProgress _earlier = new(0, 0, null);
    private Action? _reported;

    /// <summary>The ACL of nodes that have none in the file; null for the open one that a restore needs.</summary>
    internal AclList? DefaultAcl { get; set; }

    /// <summary>Restores the versions of a backup; null for an import, which does not keep them.</summary>
    internal NodeVersions? Versions { get; init; }

    /// <summary>What differs from the file after the import.</summary>
    internal List<string> Warnings { get; } = [];

    /// <summary>The number of created nodes.</summary>
    internal long Created => _done.Created;

    /// <summary>The number of existing nodes that are equal to those in the file.</summary>
    internal long Same => existing == ExistingNodes.Keep ? 0 : _done.Skipped;

    /// <summary>The number of existing nodes that were left unchanged.</summary>
    internal long Kept => existing == ExistingNodes.Keep ? _done.Skipped : 0;

    /// <summary>The number of existing nodes that got new data or a new ACL.</summary>
    internal long Replaced => _done.Replaced;

    /// <summary>Returns the node to load for a line of an export.</summary>
    internal static BulkNode CopyOf(ExportReader reader, ExportNode node, string path, bool persistent) =>
        node.ToNode(path, persistent) with { DataIsNull = reader.IsExact ? node.DataIsNull : null, IsCopy = true };

    /// <summary>Whether a line has only the ACL of the parent of transaction records.</summary>
    internal static bool IsParentOfRecords(ExportNode node, string path) =>
        node is { Path: not "/", Data: null, Acl: not null } && EnlistedTransactionRecord.IsParent(path);

    /// <summary>Imports all nodes of the export.</summary>
    /// <param name="reported">Called after each transaction.</param>
    /// <param name="token">Cancels the import.</param>
    /// <exception cref="FormatException">The file is not valid. The nodes before the invalid line have been created.</exception>
    /// <exception cref="GrainKeeperException">A node could not be created; the message names it.</exception>
    internal async Task RunAsync(Action reported, CancellationToken token)
    {
        _reported = reported;
        await new RestorePipeline
        {
            WriteNodes = async () =>
            {
                await LoadAsync(NodesAsync(token), existing, token);
                foreach (var parent in _parentsOfRecords)
                {
                    await ProtectAsync(parent, token);
                }
            },
            RaiseSequences = async () =>
                Warnings.AddRange(await _sequences.RaiseAsync(client, token) is { } warning ? [warning] : []),
            WriteQuotas = () => LoadAsync(_quotaLimits.ToAsyncEnumerable(), existing, token),
            RaiseVersions = Versions is not { } versions ? null : async () =>
                Warnings.AddRange(await versions.RaiseAsync(client, token) is { } warning ? [warning] : []),
        }.RunAsync();
        var limits = _quotaLimits.Select(node => QuotaLimits.Parse(node.Data.Span));
        Warnings.AddRange(await HardQuotaCheck.FindWarningsAsync(client, limits, token));
        if (!_different.IsEmpty)
        {
            var first = _different.Keys.Min(StringComparer.Ordinal);
            Warnings.Add($"{_different.Count} existing nodes, for example {first}, "
                + "keep another ACL, kind or time to live than in the file: delete them, and repeat the command");
        }
    }

    /// <summary>An existing parent keeps its data: the prefix of transactions that may be prepared.</summary>
    private async Task ProtectAsync(BulkNode parent, CancellationToken token)
    {
        try
        {
            var before = Created;
            await LoadAsync(new[] { parent }.ToAsyncEnumerable(), ExistingNodes.Keep, token);
            if (Created == before && existing == ExistingNodes.Replace)
            {
                await client.SetAclAsync(parent.Path, parent.Acl!, cancellationToken: token);
            }
            else if (Created == before && existing != ExistingNodes.Keep
                && !(await client.GetNodeAsync(parent.Path, cancellationToken: token)).Acl.Equals(parent.Acl))
            {
                Warnings.Add($"{parent.Path} keeps another ACL than in the file: check it with 'gk getAcl'");
            }
        }
        catch (GrainKeeperException e) when (e.Code is ErrorCode.NoAuth or ErrorCode.InvalidAcl)
        {
            Warnings.Add($"the ACL of {parent.Path} is not restored ({e.Code}): let the administrator set it");
        }
    }

    private async Task LoadAsync(IAsyncEnumerable<BulkNode> nodes, ExistingNodes ifExists, CancellationToken token)
    {
        _earlier = _done;
        try
        {
            var options = new BulkLoadOptions { Existing = ifExists, Differs = path => _different[path] = true };
            await client.BulkLoadAsync(nodes, options, this, token);
        }
        catch (BulkLoadException e) when (e.InnerException is GrainKeeperException reason)
        {
            if (Explain(reason, e.Node) is { } message)
            {
                throw new GrainKeeperException(reason.Code, message, reason.Path, e);
            }

            ExceptionDispatchInfo.Throw(reason);
        }
    }

    void IProgress<BulkLoadProgress>.Report(BulkLoadProgress value)
    {
        _done = new BulkLoadProgress(_earlier.Created + value.Created, _earlier.Skipped + value.Skipped, value.LastPath)
        {
            Replaced = _earlier.Replaced + value.Replaced,
        };
        _reported?.Invoke();
    }

    private async IAsyncEnumerable<BulkNode> NodesAsync([EnumeratorCancellation] CancellationToken token)
    {
        while (await reader.NextAsync(token) is { } node)
        {
            var path = node.Path == "/" ? to : to == "/" ? node.Path : to + node.Path;
            var copy = CopyOf(reader, node, path, persistent);
            if (copy.Acl is null)
            {
                copy = copy with { Acl = DefaultAcl ?? AclList.Open, IsCopy = DefaultAcl is null };
            }

            Versions?.Require(path, node);
            if (RestoreRequests.IsQuotaLimit(path))
            {
                _quotaLimits.Add(copy);
                continue;
            }

            if (IsParentOfRecords(node, path))
            {
                _sequences.CountCreate(path);
                _parentsOfRecords.Add(copy);
                continue;
            }

            // Only the name shows the number of a parent that is not in the file, or of any parent in an old file.
            var next = SequenceNumbers.After(path);
            if (node.Path == "/" ? next <= MaxOfLeadingZero : !reader.IsExact)
            {
                _sequences.Require(SequenceNumbers.ParentOf(path), next);
            }

            _sequences.Require(path, RestoreRequests.IsQuota(path) ? 0 : node.Sequence);
            _sequences.CountCreate(path);
            yield return copy;
        }
    }

    /// <returns>The explanation; null when the original message is sufficient.</returns>
    private string? Explain(GrainKeeperException reason, BulkNode? node) => (reason.Code, node) switch
    {
        (ErrorCode.NodeExists, null) => $"import: {reason.Message}; --existing keep leaves such nodes unchanged, --existing replace overwrites them",
        (_, null) => null,
        (ErrorCode.InvalidAcl, { } failed) when AclList.Derived.Equals(failed.Acl) =>
            $"import: the leader is too old for the default ACL of node {PathInFile(failed.Path)}: upgrade the "
            + "servers, or set --default-acl",
        (var code, { } failed) => $"import: node {PathInFile(failed.Path)} of the file could not be created: {Explain(code, failed.Kind)}",
    };

    private static string Explain(ErrorCode error, NodeKind kind) => error switch
    {
        ErrorCode.NoNode => "its parent does not exist",
        ErrorCode.NodeExists => "another client creates and deletes it at the same time",
        ErrorCode.NoAuth => "the session's identities do not have permission",
        ErrorCode.InvalidAcl => "its ACL is not valid here; only the administrator may restore an unknown scheme",
        ErrorCode.NoChildrenForEphemerals => "its parent is ephemeral",
        ErrorCode.QuotaExceeded => "a hard quota would be exceeded: raise it with 'gk setquota', and repeat this",
        ErrorCode.SystemError => "the servers have no memory for more data",
        ErrorCode.Unimplemented when kind == NodeKind.Ttl => "it has a time to live, which these servers do not allow: set extendedTypesEnabled=true on all of them, or import with --persistent",
        _ => $"error {(int)error} ({error})",
    };

    private string PathInFile(string path) => to == "/" ? path : path.Length == to.Length ? "/" : path[to.Length..];
}
