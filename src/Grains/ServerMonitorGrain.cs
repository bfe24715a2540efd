using GrainKeeper.Common.Inspection;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Inspection;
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
    ServerInspector inspector,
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
        Verify(call) is var caller && sessions is not null
            && trees.Find(tree ?? string.Empty)?.Replica is { } replica
            && await replica.InspectAsync(core => core.Queries.ListClients(caller, sessions.Take(MaxSessions).ToArray(), MaxPaths)) is { } clients
            ? [.. clients.Select(c => new ConnectedSession(c.Session, local.Id.Value, c.Address, c.Waiting, c.Watches, [.. c.Paths]))]
            : [];

    /// <inheritdoc/>
    public async Task<ServerTransactions?> ListTransactions(DelegatedCredentials call, int limit)
    {
        var withPaths = Verify(call).IsSuper;
        return new(await transactions.ListAsync(limit), await transactions.ListLoggedAsync(limit, withPaths));
    }

    /// <inheritdoc/>
    public Task<TransactionLine[]> ShowTransaction(DelegatedCredentials call, string transaction) =>
        transactions.ShowAsync(transaction, Verify(call).IsSuper);

    /// <inheritdoc/>
    public Task<ProtocolEvent[]> GetElections(DelegatedCredentials call, string tree)
    {
        Verify(call);
        return Task.FromResult(trees.Find(tree ?? string.Empty)?.Election?.History.Events ?? []);
    }

    /// <inheritdoc/>
    public Task<TracedMessages> TraceMessages(DelegatedCredentials call, long after)
    {
        Verify(call);
        return Task.FromResult(trees.Trace.Read(after));
    }

    /// <inheritdoc/>
    public Task<ServerLoad?> GetLoad(DelegatedCredentials call, int most)
    {
        Verify(call);
        return Task.FromResult(load?.Read(most));
    }

    /// <inheritdoc/>
    public Task<ServerTrees?> GetTrees(DelegatedCredentials call)
    {
        Verify(call);
        var statuses = trees.All.Select(
            t => ServerStatusBuilder.Of(t.Context.Tree, local.Id, t.Replica, t.Replica?.Latest?.Status, t.Election));
        return Task.FromResult<ServerTrees?>(new([.. statuses], machine?.Problem));
    }

    /// <inheritdoc/>
    public async Task<string?> HandOver(DelegatedCredentials call, string tree, int successor) =>
        !Verify(call).IsSuper ? "only the administrator may do this"
        : await moves.TransferAsync(tree ?? string.Empty, new ServerId(successor)) is { Successor: null } answer ? answer.Reason
        : null;

    /// <inheritdoc/>
    public Task KeepLeaders(DelegatedCredentials call)
    {
        if (Verify(call).IsSuper)
        {
            rest.Start();
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task HearRoom(DelegatedCredentials call, int server, long lasting, long passing, long log)
    {
        if (Verify(call).IsSuper && new ServerId(server) is { IsServer: true } other)
        {
            trees.Capacity.SetPeerCapacity(other, new AvailableCapacity(lasting, passing, log), Environment.TickCount64);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public async Task<byte[]?> ExchangeMigration(DelegatedCredentials call, byte[]? record) =>
        Verify(call).IsSuper ? await migrations.ExchangeAsync(record) : null;

    /// <inheritdoc/>
    public Task<byte[]?> Inspect(DelegatedCredentials call, string tree, byte[] query) =>
        BackgroundScheduler.Reports.RunAsync(async () =>
            (await inspector.AnswerAsync(tree, Verify(call), InspectionQuery.Decode(query)))?.Encode());

    /// <inheritdoc/>
    public Task AddClients(DelegatedCredentials call, string tree, byte[] records)
    {
        if (Verify(call).IsSuper && trees.Find(tree)?.Replica is { Storage: not null, Damage: null } replica)
        {
            replica.Journal.AddCopies(records);
        }

        return Task.CompletedTask;
    }

    /// <summary>Returns the user for which another server calls.</summary>
    /// <exception cref="UnauthorizedAccessException">The call does not come from a server.</exception>
    private Credentials Verify(DelegatedCredentials call) => signer.Verify(call)
        ?? throw new UnauthorizedAccessException("only servers that know the ensemble's secret may call this");
}
