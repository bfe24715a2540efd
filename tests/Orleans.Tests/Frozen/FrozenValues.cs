using GrainKeeper.Client;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Sql;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Serialization;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests.Frozen;

/// <summary>Documented values that users can put into the states of their grains. Change no existing value.</summary>
internal static class FrozenValues
{
    private static readonly Stat Stat = new(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11);

    private static readonly object[] WithOrleansCodec =
    [
        new TransactionNo("account.alice", "too low"),
        new TransactionLine(1, 2, "coordinator", "decides"),
        new PreparedInDatabase("gid", "root:1:2", 3, 4, "prepared"),
        new TreeStanding("root", 1, 2, 3, 4, true),
        new ServerDescription(1, true, "a.example", 2888, 3888, 2181),
        new List<ServerRole> { ServerRole.Leading },
    ];

    private static readonly object[] OnlyJson =
    [
        Stat,
        new CreatedNode("/node", Stat),
        new AclEntry(Permissions.Read, "world", "anyone"),
        AclList.ReadOnly,
        new WatchEvent(WatchEventType.NodeCreated, "/node", 12),
        new SqlValue.Text("tea"),
        new List<CreateMode> { CreateMode.Ephemeral },
        new List<NodeKind> { NodeKind.Container },
        new List<CommitProtocol> { CommitProtocol.PaxosCommit },
        new List<Decision> { Decision.Commit },
    ];

    public static object[] Of(string format) =>
        format == FrozenBank.Json ? [.. WithOrleansCodec, .. OnlyJson] : WithOrleansCodec;

    /// <summary>Returns the serializer of a silo.</summary>
    public static IGrainStorageSerializer SerializerOf(string format, IServiceProvider silo) =>
        format == FrozenBank.Json
            ? new JsonGrainStorageSerializer(silo.GetRequiredService<OrleansJsonSerializer>())
            : new OrleansGrainStorageSerializer(silo.GetRequiredService<Serializer>());

    /// <summary>Returns a serializer whose JSON also reads types without a codec of Orleans.</summary>
    public static IGrainStorageSerializer PermissiveSerializerOf(string format, IServiceProvider silo)
    {
        var options = new OrleansJsonSerializerOptions { AllowAllTypes = true };
        new ConfigureOrleansJsonSerializerOptions(silo).PostConfigure(null, options);
        return format == FrozenBank.Json
            ? new JsonGrainStorageSerializer(new(Options.Create(options)))
            : SerializerOf(format, silo);
    }
}
