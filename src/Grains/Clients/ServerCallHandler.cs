using System.Diagnostics.CodeAnalysis;
using System.Net;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// Answers client requests that concern servers rather than the nodes of a tree. Each request becomes a grain call to any server of the
/// ensemble, with the identities of the client's connection. Both this server and the called one must admit the client,
/// because the called one may have another configuration or an earlier version.
/// </summary>
/// <param name="grains">Creates the references to the grains of all servers.</param>
internal sealed class ServerCallHandler(IGrainFactory grains)
{
    /// <summary>Opens a connection for such requests.</summary>
    /// <param name="sink">Receives the replies.</param>
    public IReplicaConnection Open(IConnectionSink sink) => Open(sink, IPAddress.None, certificate: null);

    /// <summary>Null if a program has created the handler itself. Then only the grains check the callers.</summary>
    internal CallerAuthenticator? Callers { get; init; }

    /// <summary>Set together with <see cref="Callers"/>.</summary>
    internal IEnsembleInspector? Inspector { get; init; }

    /// <summary>Opens a connection for a client with an address and, optionally, a verified certificate.</summary>
    internal IReplicaConnection Open(IConnectionSink sink, IPAddress address, string? certificate) =>
        new ServerCallConnection(this, sink, new CallingClient(Callers?.Policy.Identify(address, certificate)));

    /// <summary>Answers one request.</summary>
    /// <returns>The record of the reply; null when the type of the request is unknown.</returns>
    /// <exception cref="JuteFormatException">The request is malformed.</exception>
    /// <exception cref="UnauthorizedAccessException">The client is not admitted.</exception>
    internal async Task<CallWriter?> AnswerAsync(OpCode type, ReadOnlyMemory<byte> body, CallingClient client)
    {
        if (Callers is not null && client.Identities is { } identities && DependsOnCaller(type))
        {
            Callers.Connection = identities;
            Callers.Forward();
        }

        var answer = new CallWriter();
        switch (type)
        {
            case OpCode.GetServerInfo:
                answer.Record(await grains.GetGrain<IServerInfoGrain>(0).GetInfo(), ServerCallCodec.Write);
                break;
            case OpCode.GetServerStatus:
                answer.Record(await GetStatusAsync(Tree(body)), ServerCallCodec.Write);
                break;
            case OpCode.AllotTransaction or OpCode.SubmitTransaction or OpCode.AskTransaction or OpCode.ResolveTransaction:
                answer.Record(await CallTransactionEndpointAsync(type, body, client), TransactionCallCodec.Write);
                break;
            case OpCode.ListTransactions or OpCode.ListLoggedTransactions or OpCode.ListDatabases:
                await ListAsync(type, body, answer);
                break;
            case OpCode.ShowTransaction:
                answer.Records(await ShowAsync(body), TransactionCallCodec.Write);
                break;
            case OpCode.HandOver:
                var handed = await HandOverAsync(body);
                answer.OptionalLong(handed.Successor);
                answer.OptionalLong(handed.Leader);
                answer.Text(handed.Reason);
                break;
            case OpCode.FindMoment:
                var moment = await FindMomentAsync(body);
                answer.Longs(moment.Zxids);
                answer.Text(moment.Reason);
                break;
            case OpCode.Migrate:
                answer.Record(await MigrateAsync(body), MigrationCallCodec.Write);
                break;
            case OpCode.Inspect or OpCode.EndSession when Inspector is not null:
                answer.Bytes(
                    await BackgroundScheduler.Reports.RunAsync(async () => (await InspectAsync(type, body)).Encode()));
                break;
            case OpCode.Recover:
                answer.Bytes(await RecoverAsync(body));
                break;
            case OpCode.ManageStandby or OpCode.AskStandby:
                answer.Bytes(await AskStandbyAsync(type, body));
                break;
            default:
                return null;
        }

        return answer;
    }

    private static async Task<ServerStatus> GetStatusAsync(IZNodeTreeGrain replica)
    {
        try
        {
            return await replica.GetStatus();
        }
        catch (Exception e) when (
            e is OrleansException or TimeoutException or OperationCanceledException or ObjectDisposedException)
        {
            // Orleans' own text names silos, activations and messages.
            throw new ServerUnavailableException("it is down, starting or unreachable: check its /readyz and its log");
        }
    }

    private static bool DependsOnCaller(OpCode type) =>
        type is not (OpCode.GetServerInfo or OpCode.GetServerStatus or OpCode.AllotTransaction or OpCode.AskStandby);

    [MemberNotNullWhen(false, nameof(Callers))]
    private bool Admits(TransactionProof[] proofs) => Callers is null || Callers.TryAdmit(proofs) is not null;

    private async Task ListAsync(OpCode type, ReadOnlyMemory<byte> body, CallWriter answer)
    {
        var monitor = Monitor(body, out var limit, out var proofs);
        Callers?.Admit(proofs);
        switch (type)
        {
            case OpCode.ListTransactions:
                var hosted = await TransactionProofContext.CallAsync(proofs, () => monitor.ListTransactions(limit));
                answer.Records(hosted, TransactionCallCodec.Write);
                break;
            case OpCode.ListDatabases:
                var databases = await TransactionProofContext.CallAsync(proofs, monitor.ListDatabases);
                answer.Records(databases, TransactionCallCodec.Write);
                break;
            default:
                answer.Record(await monitor.ListLogged(limit, proofs), TransactionCallCodec.Write);
                break;
        }
    }

    private static async Task<TransactionAnswer> AllotAsync(ITransactionGrain grain, int spare)
    {
        if (spare > 0)
        {
            RequestContext.Set(TransactionGrain.SpareIdsKey, spare);
        }

        return await grain.AllotTransaction();
    }

    private Task<TransactionAnswer> SubmitAsync(ITransactionGrain grain, TransactionSubmission submission, int wait) =>
        Admits(submission.Proofs) ? grain.SubmitTransaction(submission, wait) : Task.FromResult(Callers.Refuse());

    private async Task<TransactionAnswer> AskAsync(ITransactionGrain grain, TransactionQuery query, int wait) =>
        Admits(query.Proofs)
            ? await grain.AskTransaction(query, wait)
            : Callers.Refuse(await grain.AskTransaction(query, 0));

    private Task<TransactionAnswer> CallTransactionEndpointAsync(
        OpCode type, ReadOnlyMemory<byte> body, CallingClient client)
    {
        var reader = new CallReader(body.Span);
        var transactionGrain = client.GetTransactionGrain(grains, Key(ref reader));
        return type switch
        {
            OpCode.AllotTransaction => AllotAsync(transactionGrain, spare: reader.Int()),
            OpCode.SubmitTransaction =>
                SubmitAsync(transactionGrain, reader.Record(TransactionCallCodec.ReadSubmission), reader.Int()),
            OpCode.AskTransaction =>
                AskAsync(transactionGrain, reader.Record(TransactionCallCodec.ReadQuery), reader.Int()),
            _ => transactionGrain.ResolveTransaction(reader.Text(), reader.Text(), reader.Bool(), reader.Records(TransactionCallCodec.ReadProof)),
        };
    }

    private Task<TransactionLine[]> ShowAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        var monitor = grains.GetGrain<ITransactionMonitorGrain>(Key(ref reader));
        var query = reader.Record(TransactionCallCodec.ReadQuery);
        Callers?.Admit(query.Proofs);
        return monitor.ShowTransaction(query);
    }

    private Task<LeadershipTransferResponse> HandOverAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<ITreeAdministrationGrain>(Key(ref reader)).HandOver(new LeadershipTransferRequest((int?)reader.OptionalLong(), reader.Records(TransactionCallCodec.ReadProof)));
    }

    private Task<ConsistentCutResponse> FindMomentAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<ITreeAdministrationGrain>(Key(ref reader)).FindMoment(reader.Texts(), reader.Records(TransactionCallCodec.ReadProof));
    }

    private Task<MigrationStatus> MigrateAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<ITreeAdministrationGrain>(Key(ref reader)).Migrate(reader.Record(MigrationCallCodec.ReadRequest));
    }

    // This server answers for the whole ensemble, whichever server the request names.
    private Task<InspectionReport> InspectAsync(OpCode type, ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        var tree = Key(ref reader).Split('/')[0];
        var (query, session) = type == OpCode.Inspect ? (reader.Bytes(), 0L) : (null, reader.Long());
        var caller = Callers!.Admit(reader.Records(TransactionCallCodec.ReadProof));
        return query is null
            ? Inspector!.EndSessionAsync(tree, caller, session)
            : Inspector!.AnswerAsync(tree, caller, InspectionQuery.Decode(query));
    }

    private Task<byte[]> RecoverAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<ITreeAdministrationGrain>(Key(ref reader))
            .Recover(reader.Bytes(), reader.Bytes(), reader.Records(TransactionCallCodec.ReadProof));
    }

    private Task<byte[]> AskStandbyAsync(OpCode type, ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        var grain = grains.GetGrain<ITreeAdministrationGrain>(Key(ref reader));
        return type == OpCode.ManageStandby ? grain.ManageStandby(reader.Bytes()) : grain.AskStandby(reader.Bytes());
    }

    private ITransactionMonitorGrain Monitor(ReadOnlyMemory<byte> body, out int limit, out TransactionProof[] transactionProof)
    {
        var reader = new CallReader(body.Span);
        var monitor = grains.GetGrain<ITransactionMonitorGrain>(Key(ref reader));
        (limit, transactionProof) = (reader.Int(), reader.Records(TransactionCallCodec.ReadProof));
        return monitor;
    }

    private IZNodeTreeGrain Tree(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<IZNodeTreeGrain>(Key(ref reader));
    }

    /// <summary>Reads the target server and the tree, with which each request begins, and returns them as a grain key.</summary>
    private static string Key(ref CallReader reader)
    {
        var (server, tree) = (reader.Int(), reader.Text());
        return server is >= 0 and <= ServerId.Max && TreeName.IsValid(tree)
            ? ServerGrainKey.Format(tree, new ServerId(server))
            : throw new JuteFormatException($"invalid server number {server} or tree name '{tree}'");
    }
}

/// <summary>The client of a connection for calls. Thread-safe.</summary>
/// <param name="identities">The identities that its connection proves, or null.</param>
internal sealed class CallingClient(Credentials? identities)
{
    private volatile Tuple<string, ITransactionGrain>? _last;

    public Credentials? Identities => identities;

    /// <summary>Returns a grain reference. It keeps the last one, because Orleans creates them by reflection.</summary>
    public ITransactionGrain GetTransactionGrain(IGrainFactory grains, string key) =>
        _last is { } last && last.Item1 == key
            ? last.Item2
            : (_last = new(key, grains.GetGrain<ITransactionGrain>(key))).Item2;
}
