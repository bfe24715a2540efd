using System.Text.Json;
using System.Text.Json.Nodes;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <content>The decision that a caller has delegated to its last database.</content>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary>The value of <see cref="Decision"/> while only <see cref="DecidedBy"/> knows the outcome.</summary>
    public const string Last = "last";

    /// <summary>
    /// The database whose local commit decides, or null. It prepares nothing, so <see cref="Databases"/> omits it.
    /// The caller's record may name it before the delegation, and all keep it afterwards.
    /// </summary>
    public DecidingDatabase? DecidedBy { get; init; }

    /// <summary>Returns the key of the marker that decides this record.</summary>
    /// <param name="id">The name of this record.</param>
    public string MarkerOf(string id) => Caller ?? id;

    /// <summary>Replaces the decision in a record's data. It keeps the members of later versions.</summary>
    /// <param name="data">The data, which <see cref="Decode"/> accepts.</param>
    /// <param name="decision">The next <see cref="Decision"/>.</param>
    /// <param name="decidedBy">The next <see cref="DecidedBy"/>; null keeps it.</param>
    public static byte[] WithDecision(ReadOnlySpan<byte> data, string decision, DecidingDatabase? decidedBy = null)
    {
        var record = JsonNode.Parse(data)!.AsObject();
        record["decision"] = decision;
        if (decidedBy is not null)
        {
            record["decidedBy"] =
                JsonSerializer.SerializeToNode(decidedBy, EnlistedTransactionJson.Default.DecidingDatabase);
        }

        return System.Text.Encoding.UTF8.GetBytes(record.ToJsonString());
    }
}

/// <summary>A database without prepared transactions. A copy has its name too, but another address.</summary>
/// <param name="Address">Its configured hosts and database, or the full path of its file. It has no secrets.</param>
/// <param name="Name">The UUID in its table grainkeeper_database; null before the delegation.</param>
internal sealed record DecidingDatabase(string Address, Guid? Name = null);
