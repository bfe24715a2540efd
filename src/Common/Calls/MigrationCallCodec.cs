using GrainKeeper.Common.Migration;

namespace GrainKeeper.Common.Calls;

/// <summary>Serializes requests and answers about a migration from ZooKeeper.</summary>
internal static class MigrationCallCodec
{
    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, MigrationRequest request)
    {
        writer.Int((int)request.Action);
        writer.Texts(request.Source);
        writer.Bool(request.Replace);
        writer.Bool(request.UsesTls);
        writer.Text(request.User);
        writer.Text(request.Password);
        writer.Long(request.LastZxid);
        writer.Records(request.Proofs, TransactionCallCodec.Write);
    }

    /// <summary>Reads the fields.</summary>
    public static MigrationRequest ReadRequest(ref CallReader reader) => new()
    {
        Action = (MigrationAction)reader.Int(),
        Source = reader.Texts(),
        Replace = reader.Bool(),
        UsesTls = reader.Bool(),
        User = reader.Text(),
        Password = reader.Text(),
        LastZxid = reader.Long(),
        Proofs = reader.Records(TransactionCallCodec.ReadProof),
    };

    /// <summary>Writes the fields.</summary>
    public static void Write(CallWriter writer, MigrationStatus status)
    {
        writer.Int(status.Server);
        writer.Text(status.Refusal);
        writer.Int((int)status.State);
        writer.Texts(status.Source);
        writer.Text(status.SourceLeader);
        writer.Int(status.SourceId);
        writer.Bool(status.Votes);
        writer.Long(status.LastZxid);
        writer.Long(status.SourceZxid);
        writer.Long(status.Nodes);
        writer.Long(status.Sessions);
        writer.Long(status.VerifiedZxid);
        writer.Long(status.VerifiedHash);
        writer.Int(status.Differences);
        writer.Text(status.Problem);
        writer.Texts(status.Warnings);
        writer.Int(status.ReconfigDelay);
        writer.Int(status.ClientPort);
        writer.Int(status.MaxSessionTimeout);
    }

    /// <summary>Reads the fields.</summary>
    public static MigrationStatus ReadStatus(ref CallReader reader) => new()
    {
        Server = reader.Int(),
        Refusal = reader.Text(),
        State = (MigrationState)reader.Int(),
        Source = reader.Texts(),
        SourceLeader = reader.Text(),
        SourceId = reader.Int(),
        Votes = reader.Bool(),
        LastZxid = reader.Long(),
        SourceZxid = reader.Long(),
        Nodes = reader.Long(),
        Sessions = reader.Long(),
        VerifiedZxid = reader.Long(),
        VerifiedHash = reader.Long(),
        Differences = reader.Int(),
        Problem = reader.Text(),
        Warnings = reader.Texts(),
        ReconfigDelay = reader.Int(),
        ClientPort = reader.Int(),
        MaxSessionTimeout = reader.Int(),
    };
}
