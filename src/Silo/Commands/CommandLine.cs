using System.Collections;
using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Parsing;
using System.Globalization;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands;

/// <summary>The program's commands.</summary>
internal static class CommandLine
{
    public static async Task<int> RunAsync(string[] args)
    {
        var root = new RootCommand("GrainKeeper: a coordination service with ZooKeeper's data model, on Orleans silos.")
        {
            ServeCommand.Create(),
            CheckCommand.Create(),
            KeysCommand.Create(),
            DevCommand.Create(),
#if !WITNESS
            Demo.DemoCommand.Create(),
#endif
            DumpCommands.CreateLog(),
            DumpCommands.CreateSnapshot(),
            DataImportCommand.Create(),
            AcceptLossCommand.Create(),
        };
        root.SetAction(parse =>
        {
            Console.Error.WriteLine("A command is missing: serve, check, keys, dev, demo, import, accept-loss, "
                + "log dump or snapshot dump; --help describes them.");
            return ExitCodes.BadConfiguration;
        });
        var parsed = root.Parse(ConfigurationArguments.WithLogging(args), new ParserConfiguration { ResponseFileTokenReplacer = null });
        if (parsed.Errors.Count > 0)
        {
            foreach (var error in parsed.Errors)
            {
                Console.Error.WriteLine("error: " + error.Message);
            }

            Console.Error.WriteLine("Run with --help for the valid commands and options.");
            return ExitCodes.BadConfiguration;
        }

        if (parsed.Action is HelpAction)
        {
            // System.CommandLine would name the program after its assembly, and has no option for another name.
            using var help = new StringWriter();
            var code = await parsed.InvokeAsync(new InvocationConfiguration { Output = help });
            Console.Write(help.GetStringBuilder().Replace($"\n  {root.Name} ", "\n  grainkeeper "));
            return code;
        }

        // The server handles signals itself, and stops gracefully.
        return await parsed.InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = null });
    }
}

/// <summary>Parses option values. The errors name the option and the values that are allowed.</summary>
internal static class OptionValueParser
{
    /// <summary>Parses a whole number within a range.</summary>
    public static Func<ArgumentResult, int> Number(int min, int max) => result => ParseNumber(result, min, max) ?? default;

    /// <summary>Parses the number of a server; null when it is not given.</summary>
    public static int? ServerNumber(ArgumentResult result) => ParseNumber(result, 0, ServerId.Max);

    /// <summary>Parses the least level that is logged; null when it is not given.</summary>
    public static LogLevel? Level(ArgumentResult result)
    {
        if (result.Tokens is not [var token])
        {
            return null;
        }

        if (Enum.TryParse<LogLevel>(token.Value, ignoreCase: true, out var level) && Enum.IsDefined(level))
        {
            return level;
        }

        AddError(result, token.Value, string.Join(", ", Enum.GetNames<LogLevel>()));
        return null;
    }

    private static int? ParseNumber(ArgumentResult result, int min, int max)
    {
        if (result.Tokens is not [var token])
        {
            return null;
        }

        if (int.TryParse(token.Value, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number >= min && number <= max)
        {
            return number;
        }

        AddError(result, token.Value, string.Create(CultureInfo.InvariantCulture, $"{min} to {max}"));
        return null;
    }

    private static void AddError(ArgumentResult result, string value, string allowed) => result.AddError($"{((OptionResult)result.Parent!).Option.Name} {value}: give {allowed}");
}

/// <summary>The options that select and override a server's configuration.</summary>
internal sealed class ConfigurationArguments
{
    private readonly Option<int?> _id = new("--id") { Description = "The server's number N of server.N; by default read from the file myid in dataDir", CustomParser = OptionValueParser.ServerNumber };
    private readonly Option<string?> _config = new("--config") { Description = "A zoo.cfg, or a .json file with a section GrainKeeper" };
    private readonly Option<string[]> _set = new("--set")
    {
        Description = "A setting, key=value; overrides file and environment. May be repeated",
        DefaultValueFactory = _ => [],
        AllowMultipleArgumentsPerToken = false,
    };

    /// <summary>Converts <c>--Logging:KEY=VALUE</c> and <c>--Logging:KEY VALUE</c>, which .NET programs accept, to settings.</summary>
    public static string[] WithLogging(string[] arguments)
    {
        var result = new List<string>(arguments.Length);
        for (var i = 0; i < arguments.Length; i++)
        {
            var argument = arguments[i];
            if (!argument.StartsWith("--", StringComparison.Ordinal) || !LoggingSettingsReader.IsLoggingSetting(argument[2..]))
            {
                result.Add(argument);
                continue;
            }

            var hasValue = argument.Contains('=', StringComparison.Ordinal) || i + 1 == arguments.Length;
            result.AddRange(["--set", hasValue ? argument[2..] : $"{argument[2..]}={arguments[++i]}"]);
        }

        return [.. result];
    }

    public void AddTo(Command command)
    {
        command.Add(_id);
        command.Add(_config);
        command.Add(_set);
    }

    public ConfigurationSources Read(ParseResult parse) => new()
    {
        File = parse.GetValue(_config),
        Id = parse.GetValue(_id),
        Settings = parse.GetValue(_set)!,
        AppSettingsDirectory = Directory.GetCurrentDirectory(),
        Environment = ReadEnvironment(),
    };

    public static Dictionary<string, string> ReadEnvironment() => Environment.GetEnvironmentVariables()
        .Cast<DictionaryEntry>()
        .Where(e => e.Value is not null)
        .ToDictionary(e => (string)e.Key, e => (string)e.Value!, StringComparer.Ordinal);
}
