using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Migration;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Client.Administration;

/// <summary>Administrative operations on an ensemble's trees. They require the permission to change the server list, and use the identities that the session has authenticated.</summary>
public sealed class EnsembleAdministration
{
    private const int MaxMoves = 5;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan TransferLimit = TimeSpan.FromSeconds(30);
    private readonly GrainKeeperClientOptions _options;
    private readonly IRpcClientPool _servers;
    private readonly Func<TransactionProof[]> _proofs;

    internal EnsembleAdministration(GrainKeeperClientOptions options, IRpcClientPool servers, Func<TransactionProof[]> proofs) => (_options, _servers, _proofs) = (options, servers, proofs);

    /// <summary>Transfers a tree's leadership to another server. The leader commits all pending writes first. Clients wait about as long as for an election.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="successor">The server that is to lead; null for the server that leads the fewest trees.</param>
    /// <param name="cancellationToken">Cancels the wait; the leadership may still be transferred.</param>
    /// <returns>
    /// The server that leads, or becomes the leader a moment later. The call waits up to 30 s for a named successor,
    /// and repeats the transfer if another server is elected. It returns that server if it gives up, and the named one
    /// if no leader is known by then.
    /// </returns>
    /// <exception cref="GrainKeeperException">The leadership was not transferred; the message states the reason.</exception>
    /// <exception cref="ConnectionLossException">No server answers.</exception>
    public Task<int> HandOverAsync(string tree, int? successor = null, CancellationToken cancellationToken = default) =>
        HandOverAsync(tree, successor, TransferLimit, cancellationToken);

    /// <summary>The same with another limit of the wait for a named successor.</summary>
    internal async Task<int> HandOverAsync(
        string tree, int? successor, TimeSpan limit, CancellationToken cancellationToken)
    {
        TreeName.Require(tree);
        var access = await ServerSearch.FindAsync(_servers, _options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
        await using var accessEnd = access.ConfigureAwait(false);
        var server = access.Info.Server;
        for (var moves = 0; ; moves++)
        {
            var answer = await AskAsync(access, server, tree, a => a.TransferLeadership(successor, _proofs()), cancellationToken).ConfigureAwait(false);
            if (answer.Successor is { } next)
            {
                return successor is { } named
                    ? await CompleteAsync(tree, server, named, limit, cancellationToken).ConfigureAwait(false) ?? named
                    : next;
            }

            if (answer.Leader is not { } leader || leader == server || moves == MaxMoves)
            {
                throw GrainKeeperException.OfAdministration(
                    $"the leadership of tree '{tree}' was not transferred: {answer.Reason}");
            }

            server = leader;
        }
    }

    /// <summary>Finds a consistent cut of several trees: a moment at which no transaction over them is partly applied. This works while clients write; it delays their writes by some milliseconds.</summary>
    /// <param name="trees">The trees.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The zxid of the last transaction of each tree at that moment, in the order of <paramref name="trees"/>.</returns>
    /// <exception cref="GrainKeeperException">No such moment was found; the message states the reason.</exception>
    /// <exception cref="ConnectionLossException">No server answers.</exception>
    public async Task<IReadOnlyList<long>> FindMomentAsync(IReadOnlyList<string> trees, CancellationToken cancellationToken = default)
    {
        var access = await ServerSearch.FindAsync(_servers, _options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
        await using var accessEnd = access.ConfigureAwait(false);
        var answer = await AskAsync(access, access.Info.Server, TreeName.Root, a => a.FindConsistentCut([.. trees], _proofs()), cancellationToken).ConfigureAwait(false);
        return answer.Reason.Length == 0 && answer.Zxids.Length == trees.Count
            ? answer.Zxids
            : throw GrainKeeperException.OfAdministration(answer.Reason);
    }

    private Task<int?> CompleteAsync(string tree, int asked, int successor, TimeSpan limit, CancellationToken token)
    {
        return RepeatedTransfer.CompleteAsync(asked, successor, Read, Repeat, limit, token);

        Task<ServerStatus?> Read(int server) => TryAsync(a => a.GetStatusAsync(server, tree, StatusTimeout, token));

        async Task<bool> Repeat(int leader) =>
            await TryAsync(a => AskAsync(a, leader, tree, t => t.TransferLeadership(successor, _proofs()), token))
                .ConfigureAwait(false) is { Successor: not null };

        async Task<T?> TryAsync<T>(Func<IRpcClientLease, Task<T>> call)
            where T : class
        {
            try
            {
                var access = await ServerSearch.FindAsync(_servers, StatusTimeout, token).ConfigureAwait(false);
                await using var accessEnd = access.ConfigureAwait(false);
                return await call(access).ConfigureAwait(false);
            }
            catch (Exception e) when (e is GrainKeeperException or ServerConnectionException or TimeoutException)
            {
                return null;
            }
        }
    }

    private static async Task<T> AskAsync<T>(IRpcClientLease access, int server, string tree, Func<ITreeAdministration, Task<T>> call, CancellationToken cancellationToken)
    {
        try
        {
            return await access.CallAdministrationAsync(server, tree, call, Timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            throw new OperationTimeoutException($"server {server} did not answer within {Timeout.TotalSeconds:0} s: the operation may or may not have been carried out");
        }
        catch (ServerConnectionException e)
        {
            throw GrainKeeperException.OfAdministration(
                $"server {server}: {e.Message}. Servers of earlier versions cannot do this", e);
        }
    }
}

/// <summary>The answer to a request to transfer a tree's leadership.</summary>
/// <param name="Successor">The server that is to lead; null when the leader does not change.</param>
/// <param name="Leader">When the server that was asked does not lead the tree: the leader, as far as it knows.</param>
/// <param name="Reason">Why the leader does not change.</param>
internal sealed record LeadershipTransferResult(int? Successor, int? Leader, string Reason);

/// <summary>A consistent cut of several trees.</summary>
/// <param name="Zxids">The last transaction of each tree; empty when no cut was found.</param>
/// <param name="Reason">Why no cut was found; otherwise empty.</param>
internal sealed record ConsistentCutResult(long[] Zxids, string Reason);

/// <summary>A server's administrative operations, over any transport.</summary>
internal interface ITreeAdministration
{
    Task<LeadershipTransferResult> TransferLeadership(int? successor, TransactionProof[] transactionProof);

    Task<ConsistentCutResult> FindConsistentCut(string[] trees, TransactionProof[] transactionProof);

    Task<MigrationStatus> Migrate(MigrationRequest request);

    Task<byte[]> ManageStandby(byte[] request);

    Task<byte[]> Recover(byte[] order, byte[] signature, TransactionProof[] proofs);
}
