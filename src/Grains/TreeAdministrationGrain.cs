using System.Text;
using GrainKeeper.Common.Migration;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>Receives administrators' calls for this server's replica of a tree.</summary>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class TreeAdministrationGrain(
    RecoveryService recovery,
    LocalServer local, EnsembleAuthorization rights, WritePauser pauses, ConsistentCutFinder moments, TreeLeadershipTransfer moves, EnsembleDirectory ensemble, RebalanceCooldown rest, MigrationManager migrations, StandbyService standby)
    : Grain, ITreeAdministrationGrain
{
    private const int MaxTrees = 10_000;

    private ServerGrainKey _key;

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _key = local.ParseLocalKey(this.GetPrimaryKeyString());
        this.DeactivateWithoutTree(_key.Tree);
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public async Task<LeadershipTransferResponse> HandOver(LeadershipTransferRequest request)
    {
        if (!await rights.IsAuthorizedAsync(request?.Proofs))
        {
            return new LeadershipTransferResponse(null, null, EnsembleAuthorization.AccessDeniedMessage);
        }

        // Suspend balancing before the transfer. Otherwise other servers would transfer the tree again to balance the leaders.
        KeepLeadersEverywhereAsync(request!.Proofs).Ignore();
        return await moves.TransferAsync(_key.Tree, request.Successor is { } number ? new ServerId(number) : null);
    }

    /// <inheritdoc/>
    public async Task KeepLeaders(TransactionProof[] transactionProof)
    {
        if (!await rights.IsAuthorizedAsync(transactionProof))
        {
            throw new UnauthorizedAccessException(EnsembleAuthorization.AccessDeniedMessage);
        }

        rest.Start();
    }

    /// <inheritdoc/>
    public async Task<ConsistentCutResponse> FindMoment(string[] trees, TransactionProof[] transactionProof) =>
        trees is null || trees.Length > MaxTrees || !Array.TrueForAll(trees, TreeName.IsValid) ? new ConsistentCutResponse([], $"name at most {MaxTrees} trees")
        : await rights.IsAuthorizedAsync(transactionProof) ? await FindCutAsync(trees, transactionProof)
        : new ConsistentCutResponse([], EnsembleAuthorization.AccessDeniedMessage);

    /// <inheritdoc/>
    public async Task<WritePauseResponse> PauseWrites(WritePauseRequest request) =>
        await rights.IsAuthorizedAsync(request?.Proofs) ? await pauses.BeginAsync(_key.Tree, request!) : WritePauser.NotPaused(EnsembleAuthorization.AccessDeniedMessage);

    /// <inheritdoc/>
    public Task<bool> ResumeWrites(long pause) => pauses.EndAsync(_key.Tree, pause);

    /// <inheritdoc/>
    public async Task<MigrationStatus> Migrate(MigrationRequest request)
    {
        return await rights.IsAuthorizedAsync(request?.Proofs) ? await migrations.HandleAsync(request!) : new MigrationStatus { Server = local.Id.Value, Refusal = EnsembleAuthorization.AccessDeniedMessage };
    }

    /// <inheritdoc/>
    public Task<byte[]> ManageStandby(byte[] request) => standby.ManageAsync(_key.Tree, request);

    /// <inheritdoc/>
    public Task<byte[]> AskStandby(byte[] question) => standby.AnswerAsync(_key.Tree, question);

    /// <inheritdoc/>
    public async Task<byte[]> Recover(byte[] order, byte[] signature, TransactionProof[] proofs) =>
        Encoding.UTF8.GetBytes(await recovery.HandleAsync(_key.Tree, order, signature, proofs));

    private async Task<ConsistentCutResponse> FindCutAsync(string[] trees, TransactionProof[] transactionProof)
    {
        rights.ForwardCaller();
        return await moments.FindAsync(trees, transactionProof);
    }

    /// <summary>Suspends balancing on all servers, because each decides for itself which trees to transfer. Servers that are down or have an earlier version are skipped.</summary>
    private async Task KeepLeadersEverywhereAsync(TransactionProof[] transactionProof)
    {
        rights.ForwardCaller();
        await Task.WhenAll(ensemble.Quorum.Members.Select(member => GrainFactory
            .GetGrain<ITreeAdministrationGrain>(ServerGrainKey.Format(_key.Tree, member.Id))
            .KeepLeaders(transactionProof)));
    }
}
