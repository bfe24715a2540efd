using System.CommandLine;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Console.Administration;

/// <summary>The command that computes the digest of a user's password. It needs no server.</summary>
internal static class DigestCommand
{
    internal static Command Make(CommandContext context)
    {
        var user = new Argument<string>("user") { Description = "The user's name", DefaultValueFactory = _ => "super" };
        var output = OutputFormat.Make();
        var command = new Command(
            "digest", "Print USER:DIGEST for a password. Use it for the servers' DigestAuthenticationProvider.superDigest and for ACLs such as digest:USER:DIGEST:cdrwa. Prompts for the password, or reads it from standard input") { user, output };
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(user)!;
            if (name.Length == 0 || name.Contains(':', StringComparison.Ordinal))
            {
                throw new UsageException("the user's name is empty or contains a colon: give only the name, gk prompts for the password");
            }

            var password = await ReadPasswordAsync(context.Terminal, name, token);
            var digest = DigestIdentity.Of(name, password);
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(new { user = name, digest });
            }
            else
            {
                context.Terminal.Line(digest);
            }

            return ExitCode.Ok;
        });
        return command;
    }

    private static async Task<string> ReadPasswordAsync(Terminal terminal, string user, CancellationToken token)
    {
        string? password;
        if (terminal.AskSecret is { } ask)
        {
            password = await ask($"password of {user}:", token);
            if (password != await ask("repeat the password:", token))
            {
                throw new UsageException("the passwords do not match: run the command again");
            }
        }
        else
        {
            using var input = new Shell.StreamLineReader(terminal.In(), maxLength: 1024 * 1024);
            password = await input.ReadAsync(token);
        }

        return string.IsNullOrEmpty(password) ? throw new UsageException("the password is empty: type it at the prompt, or pass it as a line on standard input") : password;
    }
}
