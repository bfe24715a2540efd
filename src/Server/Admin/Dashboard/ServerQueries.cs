using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Queries servers by grain calls.</summary>
internal sealed class ServerQueries(IGrainFactory grains, DelegatedCredentialsSigner signer) : IServerQueries
{
    public Task<ServerStatus> StatusAsync(ServerId server, string tree) => grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(tree, server)).GetStatus();

    public Task<ConnectedSession[]> FindSessionsAsync(ServerId server, Credentials caller, string tree, long[] sessions) => Monitor(server).FindSessions(signer.Create(server, caller), tree, sessions);

    public Task<ServerTransactions?> ListTransactionsAsync(ServerId server, Credentials caller, int limit) => Monitor(server).ListTransactions(signer.Create(server, caller), limit);

    public Task<TransactionLine[]> ShowTransactionAsync(ServerId server, Credentials caller, string transaction) => Monitor(server).ShowTransaction(signer.Create(server, caller), transaction);

    public Task<ProtocolEvent[]> ElectionsAsync(ServerId server, Credentials caller, string tree) => Monitor(server).GetElections(signer.Create(server, caller), tree);

    public Task<TracedMessages> TraceAsync(ServerId server, Credentials caller, long after) => Monitor(server).TraceMessages(signer.Create(server, caller), after);

    public Task<ServerLoad?> LoadAsync(ServerId server, Credentials caller, int max) => Monitor(server).GetLoad(signer.Create(server, caller), max);

    public Task<ServerTrees?> TreesAsync(ServerId server, Credentials caller) => Monitor(server).GetTrees(signer.Create(server, caller));

    public Task<string?> TransferLeadershipAsync(ServerId server, Credentials caller, string tree, int successor) => Monitor(server).HandOver(signer.Create(server, caller), tree, successor);

    public Task PauseRebalancingAsync(ServerId server, Credentials caller) => Monitor(server).KeepLeaders(signer.Create(server, caller));

    private IServerMonitorGrain Monitor(ServerId server) => grains.GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, server));
}

/// <summary>Queries other servers for the dashboard.</summary>
internal interface IServerQueries
{
    /// <summary>Returns the status of a server's replica of a tree.</summary>
    Task<ServerStatus> StatusAsync(ServerId server, string tree);

    /// <summary>Returns those of the given sessions that are connected to a server, with the details that the caller may see.</summary>
    Task<ConnectedSession[]> FindSessionsAsync(ServerId server, Credentials caller, string tree, long[] sessions);

    /// <summary>Returns the transactions that a server knows.</summary>
    Task<ServerTransactions?> ListTransactionsAsync(ServerId server, Credentials caller, int limit);

    /// <summary>Returns the events of a transaction that a server has recorded.</summary>
    Task<TransactionLine[]> ShowTransactionAsync(ServerId server, Credentials caller, string transaction);

    /// <summary>Returns the messages of the last elections that a server has recorded.</summary>
    Task<ProtocolEvent[]> ElectionsAsync(ServerId server, Credentials caller, string tree);

    /// <summary>Returns the messages that a server has received after a given one.</summary>
    Task<TracedMessages> TraceAsync(ServerId server, Credentials caller, long after);

    /// <summary>Returns the recent client load of a server.</summary>
    Task<ServerLoad?> LoadAsync(ServerId server, Credentials caller, int max);

    /// <summary>Returns the status of all trees of a server.</summary>
    Task<ServerTrees?> TreesAsync(ServerId server, Credentials caller);

    /// <summary>Makes a leader transfer the leadership of a tree to another server.</summary>
    /// <returns>The reason of a refusal; null when the transfer has started.</returns>
    Task<string?> TransferLeadershipAsync(ServerId server, Credentials caller, string tree, int successor);

    /// <summary>Pauses the rebalancing of leaders on a server for a while.</summary>
    Task PauseRebalancingAsync(ServerId server, Credentials caller);
}

/// <summary>Sends a query to all servers in parallel, and omits those that do not respond.</summary>
internal sealed class ServerFanOut(EnsembleDirectory ensemble, IServiceProvider services)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMilliseconds(1_500);

    /// <summary>Runs the query on all servers.</summary>
    /// <returns>The responses, in the order of the servers, and the servers that did not respond.</returns>
    public async Task<(IReadOnlyList<T> Answers, IReadOnlyList<int> Silent)> QueryAllAsync<T>(Func<ServerId, Task<T>> ask)
        where T : class?
    {
        var liveness = services.GetRequiredService<IPeerLiveness>();
        var servers = ensemble.List.Servers;
        var answers = await Task.WhenAll(servers.Select(async s =>
        {
            try
            {
                return liveness.IsUp(s.Id) ? await ask(s.Id).WaitAsync(_timeout, liveness.DownToken(s.Id)) : null;
            }
            catch (Exception)
            {
                // The server is down, hangs, or has a version that does not support the query.
                return null;
            }
        }));
        return ([.. answers.OfType<T>()], [.. servers.Where((_, i) => answers[i] is null).Select(s => s.Id.Value)]);
    }
}
