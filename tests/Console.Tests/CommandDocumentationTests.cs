using System.CommandLine;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests that the manual lists the commands as <c>gk --help</c> describes them.</summary>
public sealed class CommandDocumentationTests
{
    /// <summary>The pages that explain commands in detail.</summary>
    private static readonly Dictionary<string, string> Pages = new(StringComparer.Ordinal)
    {
        ["digest"] = "security.md#the-administrators-password",
        ["reconfig"] = "operations.md#add-and-remove-servers-at-run-time",
        ["restore"] = "backup.md#undo-a-mistake",
        ["backup"] = "backup.md#back-up-all-trees",
        ["verify"] = "backup.md#verify-a-backup",
        ["copy-data"] = "backup.md#copy-a-servers-data",
        ["raise-epoch"] = "backup.md#fencing-tokens",
        ["init"] = "recovery.md#founding",
        ["recover"] = "recovery.md#gk-recover",
        ["export"] = "backup.md#export-and-import",
        ["status"] = "monitoring.md#gk-status",
        ["check"] = "production.md#checklist",
        ["locks"] = "monitoring.md#who-holds-this-lock",
        ["du"] = "monitoring.md#what-uses-the-memory",
        ["sessions"] = "monitoring.md#sessions",
        ["tx"] = "transactions.md",
        ["log"] = "backup.md#inspect-a-data-directory",
        ["migrate"] = "from-zookeeper.md#migrate-a-running-ensemble",
        ["certs"] = "security.md#certificates",
        ["standby"] = "two-sites.md#a-standby-ensemble",
        ["lab"] = "lab.md",
    };

    [Fact]
    public void Documented_table_of_commands_matches_the_help()
    {
        var context = new CommandContext(new Terminal(() => Stream.Null, Stream.Null, TextWriter.Null, Interactive: false));
        var commands = GkConsole.Commands(context).ToList();
        Assert.Empty(Pages.Keys.Except(commands.Select(c => c.Name)));
        new GeneratedTable("docs/use/console.md", "Commands", ["command", "purpose"], commands.Select(RowOf)).AssertIsUpToDate("Console.Tests");
    }

    private static string[] RowOf(Command command)
    {
        var name = command.Subcommands.Count == 0 ? $"`{command.Name}`" : $"`{command.Name} {{{string.Join(',', command.Subcommands.Select(c => c.Name))}}}`";
        var firstClause = command.Description!.Split([". ", "; "], StringSplitOptions.None)[0];
        return [Pages.TryGetValue(command.Name, out var page) ? $"[{name}]({page})" : name, firstClause];
    }
}
