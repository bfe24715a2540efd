using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Console.Inspection;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>
/// Finds the records of programs' transactions below the chroot of a command. If the command names neither a chroot nor
/// a tree, all trees are searched.
/// </summary>
internal static class RecordLocations
{
    private const int Limit = 1_000;

    /// <summary>Returns the locations other than the command's own. Warns if some may be missing.</summary>
    internal static async Task<RecordLocation[]> FindOthersAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        var report = await AskAsync(context, parsed, record: null, token);
        var omitted = report.Total - report.Chroots!.Length;
        await context.Terminal.WarnAsync(report.WarnIf(
            omitted > 0,
            $"the transactions of {omitted} of the chroots are not shown, because ACLs hide them or there are more "
                + $"than {Limit}: ask as the administrator, or name one with --server HOST/CHROOT").Warnings ?? []);
        return [.. report.Chroots.Except([OwnOf(context, parsed)])];
    }

    /// <summary>Selects the location of a record; null if it is the command's own, or not unique.</summary>
    internal static async Task<Func<GrainKeeperClientOptions, GrainKeeperClientOptions>?> SelectAsync(
        CommandContext context, ParseResult parsed, Guid record, CancellationToken token) =>
        await AskAsync(context, parsed, record.ToString(), token) is { Total: 1, Chroots: [var only] }
        && only != OwnOf(context, parsed)
            ? only.ApplyTo
            : null;

    internal static GrainKeeperClientOptions ApplyTo(this RecordLocation location, GrainKeeperClientOptions options) =>
        options with { Tree = location.Tree, Servers = options.Servers with { Chroot = location.Chroot } };

    internal static string Describe(this RecordLocation location) => $"tree '{location.Tree}'"
        + (location.Chroot.Length > 0 ? $", chroot {EnlistedTransactionReader.Plain(location.Chroot)}" : null);

    private static RecordLocation OwnOf(CommandContext context, ParseResult parsed) =>
        new(context.Tree(parsed), context.ClientOptions(parsed).Servers.Chroot);

    private static async Task<InspectionReport> AskAsync(
        CommandContext context, ParseResult parsed, string? record, CancellationToken token)
    {
        var own = OwnOf(context, parsed);
        var topic = own is (Contracts.TreeName.Root, "") && context.ExplicitTreeOf(parsed) is null
            ? InspectionTopic.AllChroots
            : InspectionTopic.Chroots;
        try
        {
            return await InspectionCommands.ClientOf(context, parsed)
                .AskAsync(new(topic, own.Chroot.Length > 0 ? own.Chroot : "/", Limit, Filter: record), token);
        }
        catch (GrainKeeperException e)
        {
            return new() { Chroots = [], Warnings = [$"other chroots and trees were not searched: {e.Message}"] };
        }
    }
}
