using static GrainKeeper.Storage.SmallFileFormat;
using static GrainKeeper.Storage.SmallFileRule;

namespace GrainKeeper.Storage;

/// <summary>The table of small files. Starts, verification and the tests of crashes and damage use it.</summary>
/// <remarks>
/// The files are replaced atomically; only the extent is also overwritten. Damage to "server", the epochs, "lost",
/// "extent", "history", "recovery" or "foreign" makes the replica damaged. A missing "history" is restored from the
/// other files, and "incarnation", "generation" and "migration" from their copies. If "site" is damaged, the last loss
/// counts as served at this address; if it is missing, as not served.
/// </remarks>
internal static class SmallFiles
{
    private static readonly List<SmallFile> _all = [];

    // The columns: name, the start of the text, format, if missing, if damaged. First, the files of a replica.
    public static readonly SmallFile Identity = Add(FileNames.Identity, "", Lines, Absent, Refuse);
    public static readonly SmallFile AcceptedEpoch = AddEpoch(FileNames.AcceptedEpoch);
    public static readonly SmallFile CurrentEpoch = AddEpoch(FileNames.CurrentEpoch);
    public static readonly SmallFile History = Add(FileNames.HistoryId, "GKHISTORY1 ", Line, Absent, Refuse);
    public static readonly SmallFile Loss = Add(FileNames.Loss, "GKRECOVERY1 ", Line, Absent, Refuse);
    public static readonly SmallFile Branch = Add("branch", "GKBRANCH1 ", Line, Absent, Absent);
    public static readonly SmallFile Site = Add("site", "GKSITE1 ", Line, Absent, Present);
    public static readonly SmallFile Foreign = Add(FileNames.Foreign, "GKFOREIGN1 ", Line, Absent, Refuse);
    public static readonly SmallFile Voter = Add(FileNames.Voter, "GKVOTER1", Mark, Absent, Absent);
    public static readonly SmallFile Lost = Add(FileNames.Lost, "GKLOST1", Mark, Absent, Present);
    public static readonly SmallFile Diverged = Add(FileNames.Diverged, "GKDIVERGED1", Mark, Absent, Present);
    public static readonly SmallFile Extent = Add(FileNames.Extent, "GKEXTENT1 ", Slots, Absent, Refuse);
    public static readonly SmallFile ExtentMark = Add(FileNames.ExtentMark, "GKHASEXTENT1", Mark, Absent, Present);
    public static readonly SmallFile Number = Add("incarnation", "0", Copied, Absent, Present);

    // The files of a set of records that is set aside, whose name precedes theirs.
    public static readonly SmallFile Alarm = Add("alarm", "GKALARM1 ", Line, Absent, Present);
    public static readonly SmallFile Unproven = Add("unproven", "GKUNPROVEN1 ", Line, Absent, Present);
    public static readonly SmallFile Pending = Add("pending", "", Mark, Absent, Present);

    // The files of a server.
    public static readonly SmallFile ServerList = Add("ensemble.dynamic", "", Edited, Absent, Refuse);
    public static readonly SmallFile Horizon = Add("horizon", "GKHORIZON1 ", Lines, Absent, Present);
    public static readonly SmallFile Migration = Add("migration", " ", Copied, Absent, Present);
    public static readonly SmallFile Bound = Add("standby-bound", "", Line, Absent, Absent);
    public static readonly SmallFile CopyMark = Add("standby-copy", "", Mark, Absent, Present);

    public static IReadOnlyList<SmallFile> All => _all;

    public static SmallFile Named(string name) => _all.Single(file => file.Name == name);

    private static SmallFile AddEpoch(string name) => Add(name, $"GKEPOCH1 {name} ", Line, Refuse, Refuse);

    private static SmallFile Add(
        string name, string prefix, SmallFileFormat format, SmallFileRule ifMissing, SmallFileRule ifDamaged)
    {
        _all.Add(new SmallFile(name, prefix, format, ifMissing, ifDamaged));
        return _all[^1];
    }
}
