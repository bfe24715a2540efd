using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>Receives queries about all transactions of this server.</summary>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class TransactionMonitorGrain(
    LocalServer local,
    TransactionHosts servers,
    TransactionQueries transactionQueries,
    TreeHosts trees,
    CallerAuthenticator callers,
    TransactionTicketSigner tickets)
    : Grain, ITransactionMonitorGrain
{
    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        var key = local.ParseLocalKey(this.GetPrimaryKeyString());
        return key.Tree == TreeName.Root
            ? Task.CompletedTask
            : throw new ServerUnavailableException($"monitor '{key}': a server has one, '{ServerGrainKey.Format(TreeName.Root, key.Server)}'");
    }

    /// <inheritdoc/>
    public Task<TransactionSummary[]> ListTransactions(int limit)
    {
        callers.Admit([]);
        return transactionQueries.ListAsync(limit);
    }

    /// <inheritdoc/>
    public Task<TransactionLine[]> ShowTransaction(TransactionQuery query)
    {
        var caller = callers.Admit(query?.Proofs);
        var isOwner = query is not null && tickets.IsSealed(query.Transaction, query.Until, query.Seal);
        return transactionQueries.ShowAsync(query?.Transaction, withReasons: isOwner || caller.IsSuper);
    }

    /// <inheritdoc/>
    public Task<LoggedTransactions> ListLogged(int limit, TransactionProof[] transactionProof) =>
        transactionQueries.ListLoggedAsync(limit, withPaths: callers.Admit(transactionProof).IsSuper);

    /// <inheritdoc/>
    public Task<DatabaseSummary[]> ListDatabases()
    {
        callers.Admit([]);
        return Task.FromResult(servers.ParticipantRegistry.Databases.Describe(local.Id.Value));
    }

    /// <inheritdoc/>
    public Task<string[]?> ListTrees() => servers.Existence.ListAsync();

    /// <inheritdoc/>
    public async Task<InDoubtSummary[]> ListInDoubt(int limit, TransactionProof[] transactionProof)
    {
        var withPaths = callers.Admit(transactionProof).IsSuper;
        var all = new List<InDoubtSummary>();
        foreach (var tree in trees.Names)
        {
            var view = await trees.InspectAsync(tree, ReplicaReportParts.InDoubt, Math.Clamp(limit, 1, 10_000), CancellationToken.None);
            all.AddRange((view?.Report.InDoubt ?? []).Select(t => new InDoubtSummary(
                t.Id.ToString(),
                tree,
                local.Id.Value,
                (int)t.Terms.Protocol,
                t.Decision?.ToString() ?? string.Empty,
                [.. t.Terms.Participants.Select(p => p.Name)],
                withPaths ? [.. t.Paths] : [])));
        }

        return [.. all];
    }
}
