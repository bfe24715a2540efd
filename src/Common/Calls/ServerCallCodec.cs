using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Common.Calls;

/// <summary>Serializes descriptions and states of servers.</summary>
internal static class ServerCallCodec
{
    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, ServerInfo info)
    {
        writer.Int(info.Server);
        writer.Records(info.Servers, Write);
        writer.Texts(info.Trees);
        writer.Text(info.Version);
    }

    /// <summary>Reads the fields.</summary>
    public static ServerInfo ReadInfo(ref CallReader reader) => new(reader.Int(), reader.Records(ReadDescription), reader.Texts(), reader.Text());

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, ServerDescription server)
    {
        writer.Int(server.Id);
        writer.Bool(server.Observer);
        writer.Text(server.Host);
        writer.Int(server.SiloPort);
        writer.Int(server.GatewayPort);
        writer.Int(server.ClientPort);
    }

    /// <summary>Reads the fields.</summary>
    public static ServerDescription ReadDescription(ref CallReader reader) => new(reader.Int(), reader.Bool(), reader.Text(), reader.Int(), reader.Int(), reader.Int());

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, ServerStatus status)
    {
        writer.Text(status.Tree);
        writer.Int(status.Server);
        writer.Int((int)status.Role);
        writer.Int((int)status.Phase);
        writer.OptionalLong(status.Leader);
        writer.Int(status.AcceptedEpoch);
        writer.Int(status.CurrentEpoch);
        writer.Long(status.LastZxid);
        writer.Long(status.LastCommitted);
        writer.Long(status.Nodes);
        writer.Long(status.Watches);
        writer.Long(status.Sessions);
        writer.Long(status.Connections);
        writer.Long(status.Outstanding);
        writer.Long(status.Incarnation);
        writer.Long(status.Round);
        writer.Long(status.SyncedByDiff);
        writer.Long(status.SyncedByTruncation);
        writer.Long(status.SyncedBySnapshot);
        writer.Texts(status.Trees);
        writer.Long(status.Reloads);
        writer.Text(status.Damage);
        writer.Texts(status.DamagedTrees);
        writer.Text(status.KeeperFeaturesObstacle);
        writer.Bool(status.IsWitness);
        writer.Bool(status.IsIrreplaceable);
        writer.Text(status.LeadershipObstacle);
        writer.Text(status.SecurityWarning);
        writer.Text(status.ServerListWarning);
        writer.Text(status.SetAsideWarning);
        writer.Texts(status.IncompleteTrees);
        writer.Bytes(status.EncodedSummary);
        writer.Text(status.Version);
        writer.Long(status.DataSize);
        writer.Long(status.DataCapacity);
        writer.Bool(status.AwaitsPermission);
        writer.Bytes(status.EncodedProblems);
        writer.Int((int)status.Settings);
    }

    /// <summary>Reads the fields.</summary>
    public static ServerStatus ReadStatus(ref CallReader reader) => new()
    {
        Tree = reader.Text(),
        Server = reader.Int(),
        Role = (ServerRole)reader.Int(),
        Phase = (ServerPhase)reader.Int(),
        Leader = (int?)reader.OptionalLong(),
        AcceptedEpoch = reader.Int(),
        CurrentEpoch = reader.Int(),
        LastZxid = reader.Long(),
        LastCommitted = reader.Long(),
        Nodes = reader.Long(),
        Watches = reader.Long(),
        Sessions = reader.Long(),
        Connections = reader.Long(),
        Outstanding = reader.Long(),
        Incarnation = reader.Long(),
        Round = reader.Long(),
        SyncedByDiff = reader.Long(),
        SyncedByTruncation = reader.Long(),
        SyncedBySnapshot = reader.Long(),
        Trees = reader.Texts(),
        Reloads = reader.Long(),
        Damage = reader.OptionalText(),
        DamagedTrees = reader.Texts(),
        KeeperFeaturesObstacle = reader.OptionalText(),
        IsWitness = reader.Bool(),
        IsIrreplaceable = reader.Bool(),
        LeadershipObstacle = reader.OptionalText(),
        SecurityWarning = reader.OptionalText(),
        ServerListWarning = reader.OptionalText(),
        SetAsideWarning = reader.OptionalText(),
        IncompleteTrees = reader.Texts(),
        EncodedSummary = reader.Bytes(),
        Version = reader.OptionalText(),
        DataSize = reader.Long(),
        DataCapacity = reader.Long(),
        AwaitsPermission = reader.Bool(),
        EncodedProblems = reader.Bytes(),
        Settings = (ReportedSettings)reader.Int(),
    };
}
