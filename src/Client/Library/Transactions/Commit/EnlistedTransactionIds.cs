using System.Globalization;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The ids of the transactions of one ensemble, tree and chroot. An id has the form of a UUID: 32 bits of the origin, a
/// zxid, and 32 random bits. The transaction's record is created at that zxid or later in the same epoch. So a history
/// without that zxid has lost the record. Without <see cref="GrainKeeperClientOptions.DetectRollbacks"/>, an id has the
/// 64 bits of the origin and 64 random ones.
/// </summary>
/// <param name="Origin">The random number of the records' parent.</param>
internal readonly record struct EnlistedTransactionIds(ulong Origin)
{
    private uint ShortOrigin => unchecked((uint)(Origin ^ (Origin >> 32)));

    /// <summary>Returns a new id without a zxid.</summary>
    public string Create(ulong random) =>
        new Guid(string.Create(CultureInfo.InvariantCulture, $"{Origin:x16}{random:x16}")).ToString();

    /// <summary>Returns a new id with a zxid.</summary>
    public string Create(Zxid earliest, uint random) =>
        new Guid(string.Create(CultureInfo.InvariantCulture, $"{ShortOrigin:x8}{earliest.Value:x16}{random:x8}"))
            .ToString();

    /// <summary>Whether a UUID is one of these ids.</summary>
    public bool Contains(string id) => Parse(id) >> 64 == Origin || Parse(id) >> 96 == ShortOrigin;

    /// <summary>Returns the zxid of one of these ids; null if it has none.</summary>
    public Zxid? FindZxid(string id) => Parse(id) >> 64 == Origin ? null : new Zxid(unchecked((long)(Parse(id) >> 32)));

    private static UInt128 Parse(string id) =>
        UInt128.Parse(new Guid(id).ToString("N"), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
}
