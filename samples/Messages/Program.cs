using GrainKeeper.Client.Hosting;
using GrainKeeper.Samples.Messages;
using Npgsql;

if (args is not [("cap" or "wolverine") and var library, var database, .. var options])
{
    await Console.Error.WriteLineAsync("usage: cap|wolverine CONNECTION_STRING [--Orders=N] [--Adapter=false]");
    return 2;
}

var builder = WebApplication.CreateSlimBuilder(["--urls", "http://127.0.0.1:0", .. options]);
builder.Logging.SetMinimumLevel(LogLevel.Error).AddConsole(o => o.LogToStandardErrorThreshold = LogLevel.Trace);
await using var source = NpgsqlDataSource.Create(database);
builder.AddGrainKeeperTransactions(source);
if (builder.Configuration.GetValue<int>("Orders") is > 0 and var orders)
{
    builder.Services.AddHttpClient(Caller.Client).AddGrainKeeperTransactionHandler();
    await using var host = builder.Build();
    await using var service = new ServiceProcess([.. args, "--Orders=0"]);
    return await new Caller(host.Services, source, service).RunAsync(orders) ? 0 : 1;
}

// The service prints its address, and then the messages. It runs until its input is closed.
await source.CreateCommand("create table if not exists orders (id text primary key)").ExecuteNonQueryAsync();
var adapts = builder.Configuration.GetValue("Adapter", true);
await using var app = library == "cap"
    ? await CapService.StartAsync(builder, database, adapts)
    : await WolverineService.StartAsync(builder, database, adapts);
Console.WriteLine(app.Urls.Single());
await Console.In.ReadToEndAsync();
await app.StopAsync();
return 0;
