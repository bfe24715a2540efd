using System.Net.Sockets;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Client.Connections;

/// <summary>Makes grain calls through a gateway.</summary>
internal sealed class GrainRpcClient(IGrainFactory grains, ServerInfo info) : IServerRpcClient
{
    public ServerInfo Info => info;

    public bool IsLost => false;

    /// <summary>Opens a client.</summary>
    /// <exception cref="ServerConnectionException">No server answers.</exception>
    internal static async Task<GrainRpcClient> OpenAsync(IGrainFactory grains, CancellationToken cancellationToken) =>
        new(grains, await GetInfoAsync(grains, cancellationToken).ConfigureAwait(false));

    /// <summary>Asks any server about itself and the ensemble.</summary>
    /// <exception cref="ServerConnectionException">No server answers, or the one that answers is too old.</exception>
    internal static async Task<ServerInfo> GetInfoAsync(IGrainFactory grains, CancellationToken cancellationToken)
    {
        var info = await GrainInvoker.InvokeAsync(
            grains, g => g.GetGrain<IServerInfoGrain>(0).GetInfo(), cancellationToken).ConfigureAwait(false);
        ServerConnectionException.ThrowIfTooOld(info.Version);
        return info;
    }

    public Task<ServerStatus> GetStatusAsync(int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) =>
        GrainInvoker.InvokeAsync(
            grains,
            g => g.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(tree, new ServerId(server))).GetStatus(),
            cancellationToken,
            deadline);

    public Task<T> CallCoordinatorAsync<T>(int server, string tree, Func<ITransactionCoordinator, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
        GrainInvoker.InvokeAsync(
            grains,
            g => call(new GrainCoordinatorProxy(
                g.GetGrain<ITransactionGrain>(ServerGrainKey.Format(tree, new ServerId(server))))),
            cancellationToken,
            deadline);

    public Task<T> CallMonitorAsync<T>(int server, Func<ITransactionMonitor, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
        GrainInvoker.InvokeAsync(
            grains,
            g => call(new GrainMonitorProxy(
                g.GetGrain<ITransactionMonitorGrain>(ServerGrainKey.Format(TreeName.Root, new ServerId(server))))),
            cancellationToken,
            deadline);

    public Task<T> CallAdministrationAsync<T>(int server, string tree, Func<ITreeAdministration, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
        GrainInvoker.InvokeAsync(
            grains,
            g => call(new GrainAdministrationProxy(
                g.GetGrain<ITreeAdministrationGrain>(ServerGrainKey.Format(tree, new ServerId(server))))),
            cancellationToken,
            deadline);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private sealed class GrainCoordinatorProxy(ITransactionGrain grain) : ITransactionCoordinator
    {
        public Task<TransactionAnswer> AllocateTransactionId() => grain.AllotTransaction();

        public Task<TransactionAnswer> SubmitTransaction(TransactionSubmission submission, int waitMilliseconds) => grain.SubmitTransaction(submission, waitMilliseconds);

        public Task<TransactionAnswer> QueryTransaction(TransactionQuery query, int waitMilliseconds) => grain.AskTransaction(query, waitMilliseconds);

        public Task<TransactionAnswer> ResolveTransaction(string transaction, string participant, bool commit, TransactionProof[] transactionProof) =>
            grain.ResolveTransaction(transaction, participant, commit, transactionProof);
    }

    private sealed class GrainAdministrationProxy(ITreeAdministrationGrain grain) : ITreeAdministration
    {
        public async Task<LeadershipTransferResult> TransferLeadership(int? successor, TransactionProof[] transactionProof)
        {
            var answer = await grain.HandOver(new LeadershipTransferRequest(successor, transactionProof)).ConfigureAwait(false);
            return new LeadershipTransferResult(answer.Successor, answer.Leader, answer.Reason);
        }

        public async Task<ConsistentCutResult> FindConsistentCut(string[] trees, TransactionProof[] transactionProof)
        {
            var answer = await grain.FindMoment(trees, transactionProof).ConfigureAwait(false);
            return new ConsistentCutResult(answer.Zxids, answer.Reason);
        }

        public Task<MigrationStatus> Migrate(MigrationRequest request) => grain.Migrate(request);

        public Task<byte[]> ManageStandby(byte[] request) => grain.ManageStandby(request);

        public Task<byte[]> Recover(byte[] order, byte[] signature, TransactionProof[] proofs) =>
            grain.Recover(order, signature, proofs);
    }

    private sealed class GrainMonitorProxy(ITransactionMonitorGrain grain) : ITransactionMonitor
    {
        public Task<TransactionSummary[]> ListTransactions(int limit, TransactionProof[] transactionProof) =>
            TransactionProofContext.CallAsync(transactionProof, () => grain.ListTransactions(limit));

        public Task<LoggedTransactions> ListLogged(int limit, TransactionProof[] transactionProof) => grain.ListLogged(limit, transactionProof);

        public Task<TransactionLine[]> ShowTransaction(TransactionQuery query) => grain.ShowTransaction(query);

        public Task<DatabaseSummary[]> ListDatabases(TransactionProof[] transactionProof) =>
            TransactionProofContext.CallAsync(transactionProof, grain.ListDatabases);
    }
}

/// <summary>Makes grain calls that always end: with the answer, or at a deadline.</summary>
internal static class GrainInvoker
{
    /// <exception cref="TimeoutException">No answer arrived in time: the call may or may not have been carried out.</exception>
    /// <exception cref="ServerConnectionException">The server or its gateway has failed, or rejects the call.</exception>
    internal static async Task<T> InvokeAsync<T>(
        IGrainFactory grains, Func<IGrainFactory, Task<T>> call, CancellationToken cancellationToken,
        TimeSpan? deadline = null)
    {
        try
        {
            return await call(grains).WaitAsync(deadline ?? IServerRpcClient.Deadline, cancellationToken)
                .ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw new ServerConnectionException("Orleans has cancelled the call");
        }
        catch (Exception e) when (IsServerFailure(e))
        {
            throw new ServerConnectionException(ServerConnectionException.OneLine(e.Message), e);
        }
    }

    // A gateway that is stopping lists no grain types. Orleans reports this as an ArgumentException, so that exception also counts as a server failure.
    private static bool IsServerFailure(Exception e) =>
        e is not (TimeoutException or OperationCanceledException or ServerConnectionException)
        && (e is OrleansException or SocketException or IOException or InvalidOperationException or ArgumentException
            || e.GetType().Namespace?.StartsWith("GrainKeeper", StringComparison.Ordinal) == true);
}
