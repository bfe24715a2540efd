using System.CommandLine;
using System.Text;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands;

/// <summary><c>check</c>: reads the configuration of a server as <c>serve</c> does, but starts nothing.</summary>
internal static class CheckCommand
{
    /// <summary>The exit code of a strict check with findings.</summary>
    private const int NotReady = 1;

    public static Command Create()
    {
        var configuration = new ConfigurationArguments();
        var command = new Command("check", "Checks the configuration of a server without starting it. Prints every effective setting, its source, and all problems.");
        configuration.AddTo(command);
        var strict = new Option<bool>("--strict")
        {
            Description = "Exit with 1 if the checklist for production has findings",
        };
        command.Add(strict);
        command.SetAction(parse => Run(
            ServerConfigurationLoader.Examine(configuration.Read(parse)),
            Console.Out,
            Console.Error,
            parse.GetValue(strict)));
        return command;
    }

    /// <summary>Prints the settings to the output, and the problems to the errors.</summary>
    /// <returns>The exit code.</returns>
    public static int Run(ConfigurationReport report, TextWriter output, TextWriter errors, bool isStrict = false)
    {
        var width = Math.Min(60, report.Settings.Select(s => Line(s).Length).DefaultIfEmpty().Max());
        foreach (var setting in report.Settings)
        {
            output.WriteLine($"{Line(setting).PadRight(width)}  ({setting.Where})");
        }

        output.Flush();
        foreach (var problem in report.Problems.OrderBy(p => p.IsError))
        {
            errors.WriteLine((problem.IsError ? "error: " : "warning: ") + problem);
        }

        if (report.Configuration is not { } configuration)
        {
            return ExitCodes.BadConfiguration;
        }

        if (CheckStoredList(configuration, output, errors) is not { } servers)
        {
            return ExitCodes.BadConfiguration;
        }

        var clients = configuration.Clients;
        var ports = string.Join(", ", new[] { (clients.ClientPort, "port {0}"), (clients.SecureClientPort, "port {0} with TLS") }.Where(p => p.Item1 is not null).Select(p => p.Item2.Replace("{0}", $"{p.Item1}", StringComparison.Ordinal)));
        output.WriteLine($"The configuration is valid: {configuration}, ZooKeeper clients at {(ports.Length > 0 ? ports : "no port")}, data in {configuration.LogDirectory}.");
        var findings = new ProductionChecklist(configuration).OfSettings(servers, pair: null).ToList();
        findings.ForEach(output.WriteLine);
        output.WriteLine(ProductionFinding.Summarize(findings.Count));
        return isStrict && findings.Count > 0 ? NotReady : ExitCodes.Stopped;
    }

    /// <summary>Prints the list of the last reconfiguration, if it exists.</summary>
    /// <returns>The servers that are in force; null if that list is damaged.</returns>
    private static IReadOnlyList<ServerEntry>? CheckStoredList(
        ServerConfiguration configuration, TextWriter output, TextWriter errors)
    {
        try
        {
            var directory = configuration.LogDirectory;
            var ensemble = new EnsembleDirectory(configuration.Servers, configuration.Quorum, directory);
            if (ServerListMonitor.FileOf(configuration, ensemble) is { } file)
            {
                output.WriteLine($"{file} overrides the server lines:");
                output.WriteLine(Encoding.UTF8.GetString(ensemble.Text.Span));
            }

            if (ServerListMonitor.FindWarning(configuration, ensemble) is { } warning)
            {
                errors.WriteLine("warning: " + warning);
            }

            return ensemble.List.Servers;
        }
        catch (Exception e) when (e is FormatException or IOException or UnauthorizedAccessException)
        {
            // The server's own user may be able to read a file that this user cannot.
            errors.WriteLine((e is FormatException ? "error: " : "warning: ") + e.Message);
            return e is FormatException ? null : configuration.Servers;
        }
    }

    private static string Line(Setting setting) => $"{setting.Key} = {(KeyCatalogue.IsSecret(setting.NormalizedKey) ? "(secret)" : ConfigurationProblem.Clip(setting.Value))}";
}
