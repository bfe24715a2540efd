using System.CommandLine;
using GrainKeeper.Benchmarks.Ratios;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Npgsql;
using Orleans.Providers;
using Orleans.Runtime.Hosting;
using Orleans.Serialization;

namespace GrainKeeper.Benchmarks.Transactions;

/// <summary>
/// The product's server with a slow participant, and with accounts if the variable GK_BENCH_STORAGE has the connection
/// string of their database. It accepts the command line that start.sh uses.
/// </summary>
internal static class TxServer
{
    public static RootCommand Create()
    {
        var id = new Option<int>("--id") { Description = "The server's number", Required = true };
        var config = new Option<string>("--config") { Description = "The server's zoo.cfg", Required = true };
        var level = new Option<LogLevel>("--log-level") { Description = "The minimum log level", DefaultValueFactory = _ => LogLevel.Warning };
        var command = new RootCommand("Runs a server with a slow participant for transactions.") { id, config, level };
        command.SetAction(async (parse, cancellationToken) =>
        {
            var configuration = ServerConfigurationLoader.Load(new ConfigurationSources { File = parse.GetValue(config), Id = parse.GetValue(id) });
            using var host = ServerHost.Build(configuration, new ServerHostOptions
            {
                LogToConsole = true,
                LogLevel = parse.GetValue(level),
                ConfigureSilo = AddParticipants,
            });
            await host.RunAsync(cancellationToken);
        });
        return command;
    }

    private static void AddParticipants(ISiloBuilder silo)
    {
        silo.AddTransactionParticipant<ISlowGrain>(SlowGrain.Kind, allow: "world:anyone");
        if (Environment.GetEnvironmentVariable("GK_BENCH_STORAGE") is { Length: > 0 } storage)
        {
            silo.AddTransactionParticipant<IAccountGrain>(AccountGrain.Name, allow: "world:anyone").UseTransactions();
            silo.AddParticipantGrain<TypedAccountGrain>(["world:anyone"]);
            silo.Services.AddGrainStorage(
                ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME,
                (services, _) => new PostgresGrainStorage(
                    NpgsqlDataSource.Create(storage), services.GetRequiredService<Serializer>()));
        }
    }
}
