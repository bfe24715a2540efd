using System.CommandLine;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Migration;

namespace GrainKeeper.Console.Migration;

/// <summary>The command that moves all clients to the new servers: see <see cref="SwitchProcedure"/>.</summary>
internal static class MigrateSwitchCommand
{
    private static readonly TimeSpan _defaultTimeout = TimeSpan.FromSeconds(30);

    internal static Command Make(CommandContext context)
    {
        var auth = MigrationSource.AuthOption();
        var stopped = new Option<bool>("--stopped") { Description = "ZooKeeper's servers are stopped permanently: continue with the data that the new servers have" };
        var yes = Confirmation.Option();
        var command = new Command("switch", "Replace ZooKeeper with the new servers, and move all clients to them. The switch either completes or changes nothing") { auth, stopped, yes };
        command.SetAction(async (parsed, token) =>
        {
            await using var client = MigrationProgress.Connect(context, parsed);
            var timeout = context.ExplicitTimeoutOf(parsed) ?? _defaultTimeout;
            var runner = new SwitchProcedureRunner(
                context.Terminal, client, await MigrationProgress.ReadAsync(client, token), parsed.GetValue(auth));
            return await runner.RunAsync(parsed.GetValue(stopped), parsed.GetValue(yes), timeout, token);
        });
        return command;
    }
}
