using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>
/// Answers other servers' requests for data that only this server has, such as its clients, load and elections. Also
/// receives their capacity reports, migration records and requests to transfer a leadership.
/// </summary>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class ServerMonitorGrain(
    LocalServer local, DelegatedCredentialsSigner signer, TreeHosts trees, TransactionQueries transactions, TreeLeadershipTransfer moves, RebalanceCooldown rest, MigrationManager migrations,
    ILoadHistory? load = null, IMachineMonitor? machine = null) : Grain, IServerMonitorGrain
{
    private const int MaxSessions = 1_000;
    private const int MaxPaths = 20;

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        var key = local.ParseLocalKey(this.GetPrimaryKeyString());
        return key.Tree == TreeName.Root
            ? Task.CompletedTask
            : throw new ServerUnavailableException($"monitor '{key}': a server has one, '{ServerGrainKey.Format(TreeName.Root, key.Server)}'");
    }

    /// <inheritdoc/>
    public async Task<ConnectedSession[]> FindSessions(DelegatedCredentials call, string tree, long[] sessions) =>
        signer.Verify(call) is { } caller && sessions is not null && trees.Find(tree ?? string.Empty)?.Replica is { } replica
            && await replica.InspectAsync(core => core.Queries.ListClients(caller, sessions.Take(MaxSessions).ToArray(), MaxPaths)) is { } clients
            ? [.. clients.Select(c => new ConnectedSession(c.Session, local.Id.Value, c.Address, c.Waiting, c.Watches, [.. c.Paths]))]
            : [];

    /// <inheritdoc/>
    public async Task<ServerTransactions?> ListTransactions(DelegatedCredentials call, int limit) =>
        signer.Verify(call) is { } caller ? new ServerTransactions(await transactions.ListAsync(limit), await transactions.ListLoggedAsync(limit, caller.IsSuper)) : null;

    /// <inheritdoc/>
    public Task<TransactionLine[]> ShowTransaction(DelegatedCredentials call, string transaction) =>
        signer.Verify(call) is { } caller ? transactions.ShowAsync(transaction, caller.IsSuper) : Task.FromResult<TransactionLine[]>([]);

    /// <inheritdoc/>
    public Task<ProtocolEvent[]> GetElections(DelegatedCredentials call, string tree) =>
        Task.FromResult(signer.Verify(call) is not null ? trees.Find(tree ?? string.Empty)?.Election?.History.Events ?? [] : []);

    /// <inheritdoc/>
    public Task<TracedMessages> TraceMessages(DelegatedCredentials call, long after) => Task.FromResult(signer.Verify(call) is not null ? trees.Trace.Read(after) : new TracedMessages([], after, 0));

    /// <inheritdoc/>
    public Task<ServerLoad?> GetLoad(DelegatedCredentials call, int most) => Task.FromResult(signer.Verify(call) is not null ? load?.Read(most) : null);

    /// <inheritdoc/>
    public Task<ServerTrees?> GetTrees(DelegatedCredentials call) => Task.FromResult(
        signer.Verify(call) is null ? null : new ServerTrees([.. trees.All.Select(t => ServerStatusBuilder.Of(t.Context.Tree, local.Id, t.Replica, t.Replica?.Latest?.Status, t.Election))], machine?.Problem));

    /// <inheritdoc/>
    public async Task<string?> HandOver(DelegatedCredentials call, string tree, int successor) =>
        signer.Verify(call) is not { IsSuper: true } ? "only the administrator may do this"
        : await moves.TransferAsync(tree ?? string.Empty, new ServerId(successor)) is { Successor: null } answer ? answer.Reason
        : null;

    /// <inheritdoc/>
    public Task KeepLeaders(DelegatedCredentials call)
    {
        if (signer.Verify(call) is { IsSuper: true })
        {
            rest.Start();
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task HearRoom(DelegatedCredentials call, int server, long lasting, long passing, long log)
    {
        if (signer.Verify(call) is { IsSuper: true } && new ServerId(server) is { IsServer: true } other)
        {
            trees.Capacity.SetPeerCapacity(other, new AvailableCapacity(lasting, passing, log), Environment.TickCount64);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public async Task<byte[]?> ExchangeMigration(DelegatedCredentials call, byte[]? record) => signer.Verify(call) is { IsSuper: true } ? await migrations.ExchangeAsync(record) : null;
}
