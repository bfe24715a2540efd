using System.CommandLine;
using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands;

/// <summary><c>dev</c>: runs a whole ensemble on this machine.</summary>
internal static class DevCommand
{
    public static Command Create()
    {
        var servers = new Option<int>("--servers") { Description = $"The number of servers, 1 to {DevOptions.MaxServers}", DefaultValueFactory = _ => 3, CustomParser = OptionValueParser.Number(1, DevOptions.MaxServers) };
        var data = new Option<string>("--data") { Description = "The directory for the data", DefaultValueFactory = _ => Path.Combine(".data", "dev") };
        var port = CreatePortOption();
        var level = new Option<LogLevel?>("--log-level")
        {
            Description = "The servers' minimum log level; Warning by default",
            CustomParser = OptionValueParser.Level,
        };
        var set = new Option<string[]>("--set") { Description = "A setting for every server, key=value. May be repeated", DefaultValueFactory = _ => [] };
        var command = new Command("dev", "Runs a durable ensemble of several server processes on this machine, until Ctrl-C.") { servers, data, port, level, set };
        command.SetAction((parse, _) => RunAsync(new DevOptions(
            parse.GetValue(servers), Path.GetFullPath(parse.GetValue(data)!), parse.GetValue(port), parse.GetValue(level), parse.GetValue(set)!)));
        return command;
    }

    public static Option<int> CreatePortOption() => new("--base-port")
    {
        Description = $"Server N uses the ports from this number + {DevOptions.PortsPerServer} × (N − 1): "
            + "silo, gateway, ZooKeeper, administration",
        DefaultValueFactory = _ => DevOptions.DefaultBasePort,
        CustomParser = OptionValueParser.Number(1024, 65_000),
    };

    /// <summary>Runs a supervisor of servers, which a signal cancels, and reports a failed start.</summary>
    public static async Task<int> SuperviseAsync(Func<CancellationToken, Task<int>> run)
    {
        using var stop = new CancellationTokenSource();
        void Stop(PosixSignalContext context)
        {
            context.Cancel = true;
            stop.Cancel();
        }

        using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Stop);
        using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Stop);
        using var quit = PosixSignalRegistration.Create(PosixSignal.SIGQUIT, Stop);
        using var hangUp = PosixSignalRegistration.Create(PosixSignal.SIGHUP, Stop);

        // After SIGCONT, .NET would configure the terminal. In a background job, that suspends all child processes.
        using var resume = CurrentPlatform.IsUnix
            ? PosixSignalRegistration.Create(PosixSignal.SIGCONT, context => context.Cancel = true)
            : null;
        try
        {
            return await run(stop.Token);
        }
        catch (ServerStartException e)
        {
            Console.Error.WriteLine("error: " + e.Message);
            return e.ExitCode;
        }
    }

    private static Task<int> RunAsync(DevOptions options) =>
        SuperviseAsync(new DevEnsemble(options, Console.Out).RunAsync);
}
