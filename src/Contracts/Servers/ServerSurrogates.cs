// Surrogates with which Orleans serializes the server records of src/Common, because its generator cannot create codecs for
// them outside their project. Field ids never change and are never reused. Fields that an earlier server does not send are empty.
// Orleans first serializes a record's constructor parameters that have no id, and then writes an end marker. These records have
// no such parameters, but their wire format includes the marker, so the surrogates set IncludePrimaryConstructorParameters.
using GrainKeeper.Common.Servers;

namespace GrainKeeper.Contracts.Servers;

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct ServerDescriptionSurrogate
{
    [Id(0)] public int Id;
    [Id(1)] public bool Observer;
    [Id(2)] public string? Host;
    [Id(3)] public int SiloPort;
    [Id(4)] public int GatewayPort;
    [Id(5)] public int ClientPort;
}

[RegisterConverter]
internal sealed class ServerDescriptionConverter : IConverter<ServerDescription, ServerDescriptionSurrogate>
{
    public ServerDescription ConvertFromSurrogate(in ServerDescriptionSurrogate surrogate) => new(surrogate.Id, surrogate.Observer, surrogate.Host ?? string.Empty, surrogate.SiloPort, surrogate.GatewayPort, surrogate.ClientPort);

    public ServerDescriptionSurrogate ConvertToSurrogate(in ServerDescription value) => new()
    {
        Id = value.Id,
        Observer = value.Observer,
        Host = value.Host,
        SiloPort = value.SiloPort,
        GatewayPort = value.GatewayPort,
        ClientPort = value.ClientPort,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct ServerInfoSurrogate
{
    [Id(0)] public int Server;
    [Id(1)] public ServerDescription[]? Servers;
    [Id(2)] public string[]? Trees;
    [Id(3)] public string? Version;
}

[RegisterConverter]
internal sealed class ServerInfoConverter : IConverter<ServerInfo, ServerInfoSurrogate>
{
    public ServerInfo ConvertFromSurrogate(in ServerInfoSurrogate surrogate) => new(surrogate.Server, surrogate.Servers ?? [], surrogate.Trees ?? [], surrogate.Version ?? string.Empty);

    public ServerInfoSurrogate ConvertToSurrogate(in ServerInfo value) => new()
    {
        Server = value.Server,
        Servers = value.Servers,
        Trees = value.Trees,
        Version = value.Version,
    };
}

[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct ServerStatusSurrogate
{
    [Id(0)] public string? Tree;
    [Id(1)] public int Server;
    [Id(2)] public ServerRole Role;
    [Id(3)] public ServerPhase Phase;
    [Id(4)] public int? Leader;
    [Id(5)] public int AcceptedEpoch;
    [Id(6)] public int CurrentEpoch;
    [Id(7)] public long LastZxid;
    [Id(8)] public long LastCommitted;
    [Id(9)] public long Nodes;
    [Id(10)] public long Watches;
    [Id(11)] public long Sessions;
    [Id(12)] public long Connections;
    [Id(13)] public long Outstanding;
    [Id(14)] public long Incarnation;
    [Id(15)] public long Round;
    [Id(16)] public long SyncedByDiff;
    [Id(17)] public long SyncedByTruncation;
    [Id(18)] public long SyncedBySnapshot;
    [Id(19)] public string[]? Trees;
    [Id(20)] public long Reloads;
    [Id(21)] public string? Damage;
    [Id(22)] public string[]? DamagedTrees;
    [Id(23)] public string? KeeperFeaturesObstacle;
    [Id(24)] public bool IsWitness;
    [Id(25)] public bool IsIrreplaceable;
    [Id(26)] public string? LeadershipObstacle;
    [Id(27)] public string? SecurityWarning;
    [Id(28)] public string? ServerListWarning;
    [Id(29)] public string? SetAsideWarning;
    [Id(30)] public string[]? IncompleteTrees;
    [Id(31)] public byte[]? Summary;
    [Id(32)] public string? Version;
    [Id(33)] public long DataSize;
    [Id(34)] public long DataCapacity;
    [Id(35)] public bool AwaitsPermission;
    [Id(36)] public byte[]? EncodedProblems;
    [Id(37)] public int Settings;
}

[RegisterConverter]
internal sealed class ServerStatusConverter : IConverter<ServerStatus, ServerStatusSurrogate>
{
    public ServerStatus ConvertFromSurrogate(in ServerStatusSurrogate surrogate) => new()
    {
        Tree = surrogate.Tree ?? string.Empty,
        Server = surrogate.Server,
        Role = surrogate.Role,
        Phase = surrogate.Phase,
        Leader = surrogate.Leader,
        AcceptedEpoch = surrogate.AcceptedEpoch,
        CurrentEpoch = surrogate.CurrentEpoch,
        LastZxid = surrogate.LastZxid,
        LastCommitted = surrogate.LastCommitted,
        Nodes = surrogate.Nodes,
        Watches = surrogate.Watches,
        Sessions = surrogate.Sessions,
        Connections = surrogate.Connections,
        Outstanding = surrogate.Outstanding,
        Incarnation = surrogate.Incarnation,
        Round = surrogate.Round,
        SyncedByDiff = surrogate.SyncedByDiff,
        SyncedByTruncation = surrogate.SyncedByTruncation,
        SyncedBySnapshot = surrogate.SyncedBySnapshot,
        Trees = surrogate.Trees ?? [],
        Reloads = surrogate.Reloads,
        Damage = surrogate.Damage,
        DamagedTrees = surrogate.DamagedTrees ?? [],
        KeeperFeaturesObstacle = surrogate.KeeperFeaturesObstacle,
        IsWitness = surrogate.IsWitness,
        IsIrreplaceable = surrogate.IsIrreplaceable,
        LeadershipObstacle = surrogate.LeadershipObstacle,
        SecurityWarning = surrogate.SecurityWarning,
        ServerListWarning = surrogate.ServerListWarning,
        SetAsideWarning = surrogate.SetAsideWarning,
        IncompleteTrees = surrogate.IncompleteTrees ?? [],
        EncodedSummary = surrogate.Summary,
        Version = surrogate.Version,
        DataSize = surrogate.DataSize,
        DataCapacity = surrogate.DataCapacity,
        AwaitsPermission = surrogate.AwaitsPermission,
        EncodedProblems = surrogate.EncodedProblems,
        Settings = (ReportedSettings)surrogate.Settings,
    };

    public ServerStatusSurrogate ConvertToSurrogate(in ServerStatus value) => new()
    {
        Tree = value.Tree,
        Server = value.Server,
        Role = value.Role,
        Phase = value.Phase,
        Leader = value.Leader,
        AcceptedEpoch = value.AcceptedEpoch,
        CurrentEpoch = value.CurrentEpoch,
        LastZxid = value.LastZxid,
        LastCommitted = value.LastCommitted,
        Nodes = value.Nodes,
        Watches = value.Watches,
        Sessions = value.Sessions,
        Connections = value.Connections,
        Outstanding = value.Outstanding,
        Incarnation = value.Incarnation,
        Round = value.Round,
        SyncedByDiff = value.SyncedByDiff,
        SyncedByTruncation = value.SyncedByTruncation,
        SyncedBySnapshot = value.SyncedBySnapshot,
        Trees = value.Trees,
        Reloads = value.Reloads,
        Damage = value.Damage,
        DamagedTrees = value.DamagedTrees,
        KeeperFeaturesObstacle = value.KeeperFeaturesObstacle,
        IsWitness = value.IsWitness,
        IsIrreplaceable = value.IsIrreplaceable,
        LeadershipObstacle = value.LeadershipObstacle,
        SecurityWarning = value.SecurityWarning,
        ServerListWarning = value.ServerListWarning,
        SetAsideWarning = value.SetAsideWarning,
        IncompleteTrees = value.IncompleteTrees,
        Summary = value.EncodedSummary,
        Version = value.Version,
        DataSize = value.DataSize,
        DataCapacity = value.DataCapacity,
        AwaitsPermission = value.AwaitsPermission,
        EncodedProblems = value.EncodedProblems,
        Settings = (int)value.Settings,
    };
}
