using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>What the record of a program's transaction states. Programs have written all its texts.</summary>
/// <param name="Name">The program and its machine; null if the record does not name them, or may not be read.</param>
/// <param name="Tree">The tree of the record.</param>
/// <param name="Chroot">Its chroot, which may be empty.</param>
/// <param name="Transaction">The id that the program has received, if any.</param>
/// <param name="Caller">For a branch: the id of its caller's record.</param>
/// <param name="Ended">When the record was deleted, in ms since the Unix epoch; null while it exists.</param>
internal sealed record ProgramView(
    string? Name, string Tree, string Chroot, string? Transaction, string? Caller, long? Ended)
{
    private const int MaxText = 255;
    private const int MaxDatabases = 64;

    /// <summary>The server of a party that is a program's database.</summary>
    private const int NoServer = -1;

    /// <summary>True for a running branch that later calls continue; otherwise null.</summary>
    public bool? IsOpen { get; init; }

    /// <summary>The HTTP method and the route of its endpoint, if the record names them.</summary>
    public string? Route { get; init; }

    /// <summary>The id of its trace, if the record names it.</summary>
    public string? Trace { get; init; }

    /// <summary>The address of the last database, whose local commit decides, if the record names one.</summary>
    public string? DecidedBy { get; init; }

    /// <summary>Returns a row for each caller with its branches, and for each branch whose caller is missing.</summary>
    public static IEnumerable<TransactionView> RowsOf(IReadOnlyList<ProgramTransaction> all)
    {
        var callers = all.Where(t => t.Record?.Caller is null).Select(t => KeyOf(t, t.Node.Id)).ToHashSet();
        var branches = all.Where(HasCaller).OrderBy(t => t.Node.Created).ToLookup(t => KeyOf(t, t.Record!.Caller));
        return
            from transaction in all
            where !HasCaller(transaction)
            let own = branches[KeyOf(transaction, transaction.Node.Id)].Select(ViewOf).ToList()
            select ViewOf(transaction) with { Branches = own is [] ? null : own };

        bool HasCaller(ProgramTransaction t) => callers.Contains(KeyOf(t, t.Record?.Caller));
    }

    private static (string, string, string?) KeyOf(ProgramTransaction location, string? id) =>
        (location.Tree, location.Node.Chroot, id);

    private static string? Text(string? text) => ClientName.Printable(text, MaxText);

    private static TransactionView ViewOf(ProgramTransaction transaction)
    {
        var (node, record, state) = (transaction.Node, transaction.Record, transaction.State);
        TransactionRoleView[] databases =
        [
            .. from database in record?.Databases.Take(MaxDatabases) ?? []
               let isFinished = database.IsFinished || node.Removed is not null
               let progress = isFinished ? "Finished" : "Unfinished"
               select new TransactionRoleView(Text(database.Name) ?? "?", NoServer, progress, isFinished ? 0 : 1, []),
        ];
        var condition = transaction.IsFinished ? HealthLevel.Well
            : state == TransactionState.InDoubt ? HealthLevel.Weakened
            : HealthLevel.Passing;
        var name = record is { Program.Length: > 0 }
            ? FormattableString.Invariant($"{Text(record.Program)} on {Text(record.Host)}, process {record.Process}")
            : null;
        return new(node.Id, "2PC", state, condition, node.Created, [.. databases.Select(d => d.Name)], databases)
        {
            IsFinished = transaction.IsFinished,
            Program = new(
                name, transaction.Tree, node.Chroot, Text(record?.Transaction), Text(record?.Caller), node.Removed)
            {
                IsOpen = node.HasOwner && record is { Continues: true } ? true : null,
                Route = Text(record?.Route),
                Trace = Text(record?.Trace),
                DecidedBy = Text(record?.DecidedBy?.Address),
            },
        };
    }
}
