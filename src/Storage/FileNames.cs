using System.Globalization;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Storage;

/// <summary>The names of the files in a replica's directory. Files that end in <see cref="TemporarySuffix"/> are incomplete or about to be deleted; the next start removes them.</summary>
internal static class FileNames
{
    public const string Lock = "lock";
    public const string Identity = "server";
    public const string AcceptedEpoch = "acceptedEpoch";
    public const string CurrentEpoch = "currentEpoch";
    public const string HistoryId = "history";
    public const string Extent = "extent";

    /// <summary>
    /// Shows that the directory has had an <see cref="Extent"/>. A copy by <c>gk copy-data</c> has no extent, and all
    /// versions of that command omit a file with this suffix.
    /// </summary>
    public const string ExtentMark = "has-extent.lock";

    /// <summary>Marks an empty replica that has nothing to recover, so that it counts in every quorum.</summary>
    public const string Voter = "voter";

    /// <summary>Marks data that a quorum has proved wrong. It counts as damaged from the next start on.</summary>
    public const string Diverged = "diverged";

    /// <summary>Lists the servers for whose history this replica has stopped.</summary>
    public const string Foreign = "foreign";

    /// <summary>The last recovery or restore that the replica knows.</summary>
    public const string Loss = "recovery";

    /// <summary>Marks the history as lost (<see cref="DamagedReplicaQuarantine"/>), unless a <see cref="CurrentEpoch"/> exists.</summary>
    public const string Lost = "lost";

    /// <summary>
    /// A complete snapshot from the leader that replaces all other data. Once this file exists, the installation is committed: after a crash, the
    /// next start completes it.
    /// </summary>
    public const string Install = "install";

    public const string InstallTemporary = "install.tmp";
    public const string SpareSegment = "spare.tmp";
    public const string Ballast = "ballast.tmp";
    public const string NewSegment = "segment.tmp";
    public const string NewSnapshot = "snapshot.tmp";
    public const string TemporarySuffix = ".tmp";
    public const string DamagedSuffix = ".damaged";

    private const string LogPrefix = "log.";
    private const string SnapshotPrefix = "snapshot.";

    public static string LogSegment(Zxid first) => string.Create(CultureInfo.InvariantCulture, $"{LogPrefix}{first.Value:x16}");

    public static string PooledSegment(long number) => string.Create(CultureInfo.InvariantCulture, $"spare.{number}{TemporarySuffix}");

    public static string Snapshot(Zxid zxid) => string.Create(CultureInfo.InvariantCulture, $"{SnapshotPrefix}{zxid.Value:x16}");

    public static bool TryParseLogSegment(string name, out Zxid first) => TryParse(name, LogPrefix, out first);

    public static bool TryParseSnapshot(string name, out Zxid zxid) => TryParse(name, SnapshotPrefix, out zxid);

    /// <summary>Returns the zxid in the name of a segment or snapshot; null for any other file.</summary>
    public static Zxid? ZxidOf(string name) =>
        TryParseLogSegment(name, out var zxid) || TryParseSnapshot(name, out zxid) ? zxid : null;

    private static bool TryParse(string name, string prefix, out Zxid zxid)
    {
        zxid = default;
        if (!name.StartsWith(prefix, StringComparison.Ordinal) || name.Length != prefix.Length + 16)
        {
            return false;
        }

        if (!long.TryParse(name.AsSpan(prefix.Length), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var value))
        {
            return false;
        }

        zxid = new Zxid(value);
        return true;
    }
}
