using System.CommandLine;
using GrainKeeper.Client.Administration;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Recovery;

/// <summary>The commands that give trees a leader when the servers must not decide that by themselves.</summary>
internal static class RecoverCommands
{
    private const string SecretVariable = "GRAINKEEPER_SECRETFILE";
    private const int MaxSecretBytes = 4096;

    internal static IEnumerable<Command> All(CommandContext context) => [Init(context), Recover(context)];

    private static Command Init(CommandContext context)
    {
        var secret = SecretOption();
        var command = new Command("init", "Found a new ensemble whose servers have explicitFounding=true") { secret };
        command.SetAction(async (parsed, token) =>
        {
            await using var client = await ConnectAsync(context, parsed, parsed.GetValue(secret), token);
            return await Runner(context, parsed, client).FoundAsync(token);
        });
        return command;
    }

    private static Command Recover(CommandContext context)
    {
        var (secret, yes) = (SecretOption(), Confirmation.Option());
        var from = new Option<int>("--from")
        {
            Description = "The server whose copies continue. Default: the best copy of each tree",
            CustomParser = NumberParser.Between(0, ServerId.Max),
        };
        var dryRun = new Option<bool>("--dry-run") { Description = "Only show the copies and the plan" };
        var above = EpochCommand.AboveOption();
        var grows = new Option<bool>("--new-servers")
        {
            Description = "States that the empty servers were just added and have never had data, so nothing is lost",
        };
        var restored = new Option<bool>("--restored")
        {
            Description = "States that the servers have started from older copies of their volumes. Ends all sessions",
        };
        var command = new Command(
            "recover", "Show what each server has, and continue all trees, or that of --tree, with their best copies")
        {
            from, above, grows, restored, dryRun, yes, secret,
        };
        command.SetAction(async (parsed, token) =>
        {
            if (parsed.GetValue(grows) && (parsed.GetResult(above) is not null || parsed.GetValue(restored)))
            {
                var other = parsed.GetValue(restored) ? restored.Name : above.Name;
                throw new UsageException($"{grows.Name} states that no history is lost: omit it, or {other}");
            }

            await using var client = await ConnectAsync(context, parsed, parsed.GetValue(secret), token);
            var request = new RecoveryRequest(
                context.ExplicitTreeOf(parsed),
                parsed.GetResult(from) is null ? null : new ServerId(parsed.GetValue(from)),
                parsed.GetValue(dryRun),
                parsed.GetValue(above),
                parsed.GetValue(grows),
                parsed.GetValue(restored));
            return await Runner(context, parsed, client).RecoverAsync(request, parsed.GetValue(yes), token);
        });
        return command;
    }

    internal static RecoveryRunner Runner(CommandContext context, ParseResult parsed, RecoveryClient client) =>
        new(client, context.Terminal, context.ExplicitTimeoutOf(parsed) ?? TimeSpan.FromMinutes(2));

    internal static Option<string?> SecretOption() => new("--secret-file")
    {
        Description = $"The servers' secretFile, instead of the administrator's identity. Default: ${SecretVariable}",
    };

    internal static async Task<RecoveryClient> ConnectAsync(
        CommandContext context, ParseResult parsed, string? secretFile, CancellationToken token)
    {
        var secret = (secretFile ?? Environment.GetEnvironmentVariable(SecretVariable)) is { Length: > 0 } path
            ? ReadSecret(path)
            : null;
        await context.SelectActiveAsync(parsed, token);
        return new(context.ClientOptions(parsed), context.Credentials(parsed).Select(c => (c.Scheme, c.Auth)), secret);
    }

    private static byte[] ReadSecret(string path) => SecretFile.SecretOf(LimitedFile.ReadBytes(path, MaxSecretBytes));
}
