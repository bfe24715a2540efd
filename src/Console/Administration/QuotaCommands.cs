using System.CommandLine;
using System.Globalization;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Tree;
using Spectre.Console;

namespace GrainKeeper.Console.Administration;

/// <summary>Commands that limit the size of subtrees: setquota, listquota, delquota.</summary>
internal static class QuotaCommands
{
    private static readonly QuotaLimits _none = new(-1, -1, -1, -1);

    internal static IEnumerable<Command> All(CommandContext context) => [Set(context), List(context), Delete(context)];

    private static Command Set(CommandContext context)
    {
        var path = context.PathArgument("The root of the subtree");
        var count = Limit("--nodes", "-n", "Soft limit of nodes, including the subtree's root; when it is exceeded, the servers log a warning");
        var bytes = Limit("--bytes", "-b", "Soft limit of data in bytes, such as 10M (1K is 1,024); when it is exceeded, the servers log a warning", NumberUnit.Bytes);
        var countHard = Limit("--nodes-hard", "-N", "Hard limit of nodes; needs enforceQuota=true");
        var bytesHard = Limit(
            "--bytes-hard", "-B", "Hard limit of data in bytes; needs enforceQuota=true", NumberUnit.Bytes);
        var output = OutputFormat.Make();
        var command = new Command("setquota", "Limit the nodes and data of a subtree. Limits that are not given remain unchanged; 'gk delquota' removes them") { path, count, bytes, countHard, bytesHard, output };
        command.SetAction((parsed, token) =>
        {
            var wanted = new QuotaLimits(parsed.GetValue(count) ?? -1, parsed.GetValue(bytes) ?? -1, parsed.GetValue(countHard) ?? -1, parsed.GetValue(bytesHard) ?? -1);
            if (wanted == _none)
            {
                throw new UsageException("no limit is given: use -n for nodes or -b for bytes, -N or -B for hard limits");
            }

            return context.OperateOnWholeTreeAsync(
                parsed,
                async (client, chroot, limited) =>
                {
                    var quotas = new QuotaStore(client);
                    var top = TopOf(context, parsed, path, chroot);
                    if (HardQuotaCheck.IsHard(wanted))
                    {
                        await HardQuotaCheck.RequireAsync(context, parsed, client, limited);
                    }

                    await quotas.ChangeAsync(top, limits => Merge(limits, wanted), limited);
                    Show(context, [(await quotas.FindAsync(top, limited))!], chroot, OutputFormat.IsJson(parsed, output));
                },
                token);
        });
        return command;
    }

    private static Command List(CommandContext context)
    {
        var path = context.PathArgument("The node; quotas below it are also listed", isOptional: true);
        var output = OutputFormat.Make();
        var command = new Command("listquota", "List the quotas of a node and of all nodes below, with their current usage") { path, output };
        command.SetAction((parsed, token) => context.OperateOnWholeTreeAsync(
            parsed,
            async (client, chroot, limited) =>
            {
                var quotas = await new QuotaStore(client).ListAsync(chroot + context.PathOf(parsed, path).TrimEnd('/'), limited);
                Show(context, quotas, chroot, OutputFormat.IsJson(parsed, output), context.ScopeOf(parsed, path));
                await context.Terminal.WarnAsync(
                    await HardQuotaCheck.FindWarningsAsync(client, quotas.Select(q => q.Limits), limited));
            },
            token));
        return command;
    }

    private static Command Delete(CommandContext context)
    {
        var path = context.PathArgument("The root of the subtree");
        var count = Flag("--nodes", "-n", "Remove only the soft limit of nodes");
        var bytes = Flag("--bytes", "-b", "Remove only the soft limit of bytes");
        var countHard = Flag("--nodes-hard", "-N", "Remove only the hard limit of nodes");
        var bytesHard = Flag("--bytes-hard", "-B", "Remove only the hard limit of bytes");
        var output = OutputFormat.Make();
        var command = new Command("delquota", "Remove a subtree's quota, or some of its limits") { path, count, bytes, countHard, bytesHard, output };
        command.SetAction((parsed, token) => context.OperateOnWholeTreeAsync(
            parsed,
            async (client, chroot, limited) =>
            {
                var quotas = new QuotaStore(client);
                var top = TopOf(context, parsed, path, chroot);
                var before = (await quotas.FindAsync(top, limited))?.Limits ?? throw new UsageException($"{context.PathOf(parsed, path)} has no quota: 'gk listquota' lists the existing quotas");
                var kept = new[] { count, bytes, countHard, bytesHard }.Any(parsed.GetValue)
                    ? new QuotaLimits(
                        parsed.GetValue(count) ? -1 : before.Count, parsed.GetValue(bytes) ? -1 : before.Bytes, parsed.GetValue(countHard) ? -1 : before.CountHard, parsed.GetValue(bytesHard) ? -1 : before.BytesHard)
                    : _none;
                if (kept == _none)
                {
                    await quotas.RemoveAsync(top, limited);
                }
                else
                {
                    await quotas.ChangeAsync(top, _ => kept, limited);
                }

                if (OutputFormat.IsJson(parsed, output))
                {
                    context.Terminal.Json(new { path = context.PathOf(parsed, path), deleted = kept == _none });
                }
            },
            token));
        return command;
    }

    private static QuotaLimits Merge(QuotaLimits before, QuotaLimits wanted) => new(
        wanted.Count < 0 ? before.Count : wanted.Count,
        wanted.Bytes < 0 ? before.Bytes : wanted.Bytes,
        wanted.CountHard < 0 ? before.CountHard : wanted.CountHard,
        wanted.BytesHard < 0 ? before.BytesHard : wanted.BytesHard);

    private static string TopOf(CommandContext context, ParseResult parsed, Argument<string> path, string chroot) =>
        (chroot + NodeCommands.NodeToChange(context, parsed, path)).TrimEnd('/') is { Length: > 0 } top
            ? top
            : throw new UsageException("/ cannot have a quota: name a node below it");

    private static void Show(
        CommandContext context, IReadOnlyList<Quota> quotas, string chroot, bool json, string scope = "")
    {
        if (json)
        {
            context.Terminal.Json(quotas.Select(q => new
            {
                path = PathOf(q),
                nodes = new { used = q.Used?.Count, soft = Limited(q.Limits.Count), hard = Limited(q.Limits.CountHard) },
                bytes = new { used = q.Used?.Bytes, soft = Limited(q.Limits.Bytes), hard = Limited(q.Limits.BytesHard) },
            }));
            return;
        }

        var table = new Table().Border(TableBorder.Simple).AddColumns("path", "nodes", "soft limit", "hard limit", "bytes", "soft limit", "hard limit");
        foreach (var quota in quotas)
        {
            table.AddRow(
                TerminalText.Cell(PathOf(quota)),
                Text(quota.Used?.Count),
                Text(Limited(quota.Limits.Count)),
                Text(Limited(quota.Limits.CountHard)),
                Text(quota.Used?.Bytes),
                Text(Limited(quota.Limits.Bytes)),
                Text(Limited(quota.Limits.BytesHard)));
        }

        context.Terminal.Table(table, $"no quotas{scope}");

        string PathOf(Quota quota) => quota.Path.Length == chroot.Length ? "/" : quota.Path[chroot.Length..];
    }

    private static long? Limited(long limit) => limit < 0 ? null : limit;

    private static string Text(long? number) => number?.ToString(CultureInfo.InvariantCulture) ?? "-";

    private static Option<long?> Limit(string name, string alias, string description, NumberUnit? unit = null) =>
        new(name, alias) { Description = description, CustomParser = NumberParser.OptionalBetween(0, long.MaxValue, unit) };

    private static Option<bool> Flag(string name, string alias, string description) => new(name, alias) { Description = description };
}
