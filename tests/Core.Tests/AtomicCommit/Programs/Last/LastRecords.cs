using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Records of transactions with a last database.</summary>
internal static class LastRecords
{
    public const string Name = "11111111-2222-3333-4444-555555555555";

    public static readonly DecidingDatabase Shop = new("db/shop", Guid.Parse(Name));

    public static Lineage LossBefore(int epoch) => default(Lineage).WithLossBefore(new Epoch(epoch));

    /// <summary>Returns a record without an owner. The branch <c>t.1</c> has the caller <c>t</c>.</summary>
    public static SeenRecord Seen(string id, string? decision = "last", int epoch = 3, DecidingDatabase? by = null)
    {
        var record = new EnlistedTransactionRecord
        {
            Caller = id.Split('.') is [var caller, _] ? caller : null, Decision = decision, DecidedBy = by ?? Shop,
        };
        return new(id, EnlistedTransactionRecord.StateOf(record, false, false), record, epoch);
    }

    public static VersionedRecord Stored(string id, string? decision, int version = 1, int epoch = 3) =>
        new(id, Seen(id, decision).Record.Encode(), version, epoch);

    /// <summary>Returns the name, the decision and the expected version of each write.</summary>
    public static string Describe(IEnumerable<VersionedRecord> writes) => string.Join(
        ", ", writes.Select(w => $"{w.Id} {EnlistedTransactionRecord.Decode(w.Data)!.Decision} {w.Version}"));
}
