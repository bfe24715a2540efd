using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Calls;
using GrainKeeper.Contracts.Migration;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// Answers client requests that concern servers rather than the nodes of a tree. Each request becomes a grain call to any server of the
/// ensemble. An Orleans client of the gateway could make the same calls itself, so the requests have the same permissions as such a client.
/// </summary>
/// <param name="grains">Creates the references to the grains of all servers.</param>
public sealed class ServerCallHandler(IGrainFactory grains)
{
    /// <summary>Opens a connection for such requests.</summary>
    /// <param name="sink">Receives the replies.</param>
    public IReplicaConnection Open(IConnectionSink sink) => new ServerCallConnection(this, sink);

    /// <summary>Answers one request.</summary>
    /// <returns>The record of the reply; null when the type of the request is unknown.</returns>
    /// <exception cref="JuteFormatException">The request is malformed.</exception>
    internal async Task<CallWriter?> AnswerAsync(OpCode type, ReadOnlyMemory<byte> body)
    {
        var answer = new CallWriter();
        switch (type)
        {
            case OpCode.GetServerInfo:
                answer.Record(await grains.GetGrain<IServerInfoGrain>(0).GetInfo(), ServerCallCodec.Write);
                break;
            case OpCode.GetServerStatus:
                answer.Record(await Tree(body).GetStatus(), ServerCallCodec.Write);
                break;
            case OpCode.AllotTransaction or OpCode.SubmitTransaction or OpCode.AskTransaction or OpCode.ResolveTransaction:
                answer.Record(await CallTransactionEndpointAsync(type, body), TransactionCallCodec.Write);
                break;
            case OpCode.ListTransactions:
                answer.Records(await Monitor(body, out var limit, out _).ListTransactions(limit), TransactionCallCodec.Write);
                break;
            case OpCode.ListLoggedTransactions:
                answer.Record(await Monitor(body, out var max, out var transactionProof).ListLogged(max, transactionProof), TransactionCallCodec.Write);
                break;
            case OpCode.ShowTransaction:
                answer.Records(await ShowAsync(body), TransactionCallCodec.Write);
                break;
            case OpCode.ListDatabases:
                answer.Records(await Monitor(body, out _, out _).ListDatabases(), TransactionCallCodec.Write);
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
            case OpCode.ManageStandby or OpCode.AskStandby:
                answer.Bytes(await AskStandbyAsync(type, body));
                break;
            default:
                return null;
        }

        return answer;
    }

    private Task<TransactionAnswer> CallTransactionEndpointAsync(OpCode type, ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        var transactionGrain = grains.GetGrain<ITransactionGrain>(Key(ref reader));
        return type switch
        {
            OpCode.AllotTransaction => transactionGrain.AllotTransaction(),
            OpCode.SubmitTransaction => transactionGrain.SubmitTransaction(reader.Record(TransactionCallCodec.ReadSubmission), reader.Int()),
            OpCode.AskTransaction => transactionGrain.AskTransaction(reader.Record(TransactionCallCodec.ReadQuery), reader.Int()),
            _ => transactionGrain.ResolveTransaction(reader.Text(), reader.Text(), reader.Bool(), reader.Records(TransactionCallCodec.ReadProof)),
        };
    }

    private Task<TransactionLine[]> ShowAsync(ReadOnlyMemory<byte> body)
    {
        var reader = new CallReader(body.Span);
        return grains.GetGrain<ITransactionMonitorGrain>(Key(ref reader)).ShowTransaction(reader.Record(TransactionCallCodec.ReadQuery));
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
