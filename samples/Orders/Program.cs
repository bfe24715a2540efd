using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Samples.Orders;
using Npgsql;

if (args is not [var server, var last])
{
    await Console.Error.WriteLineAsync("usage: CONNECTION_STRING SECONDS");
    return 2;
}

var shop = new Shop(server);
if (last == "instance")
{
    using var instance = Build(takesOrders: true);
    await instance.StartAsync();
    var orders = instance.Services.GetServices<IHostedService>().OfType<OrderService>().Single();
    for (var end = Random.Shared.Next(1, 100); orders.Count < end;)
    {
        await Task.Delay(Random.Shared.Next(20));
    }

    // SIGKILL, in the middle of an order.
    Process.GetCurrentProcess().Kill();
    return 0;
}

await shop.CreateAsync();
using var stop = new CancellationTokenSource(TimeSpan.FromSeconds(int.Parse(last, CultureInfo.InvariantCulture)));
var killed = (await Task.WhenAll(Enumerable.Range(0, 3).Select(_ => KeepInstanceAsync(stop.Token)))).Sum();

// This instance takes no orders, but its recovery worker finishes the transactions that the killed instances have left.
using var host = Build(takesOrders: false);
await host.StartAsync();
for (var waiting = Stopwatch.StartNew(); await shop.CountUnfinishedAsync() is > 0 and var unfinished; await Task.Delay(200))
{
    if (waiting.Elapsed > TimeSpan.FromMinutes(1))
    {
        Console.WriteLine($"FAILED: {unfinished} transactions have not finished, and hold locks");
        return 1;
    }
}

await host.StopAsync();
var (agree, result) = await shop.CompareAsync();
Console.WriteLine($"{result}. {killed} instances were killed.");
Console.WriteLine(agree ? "OK: money and stock agree" : "FAILED: money and stock differ, or nothing was ordered");
return agree ? 0 : 1;

IHost Build(bool takesOrders)
{
    var builder = Host.CreateApplicationBuilder();
    builder.Logging.AddFilter("Microsoft", LogLevel.Warning).AddFilter("GrainKeeper.Client.GrainKeeperClient", LogLevel.Warning);
    builder.AddGrainKeeperClient();
    builder.Services.AddSingleton(shop);

    // Finishes the transactions of instances that have died.
    builder.Services.AddGrainKeeperTransactions(o => o.Recover(NpgsqlDataSource.Create(shop.Orders), NpgsqlDataSource.Create(shop.Stock)));
    if (takesOrders)
    {
        builder.Services.AddHostedService<OrderService>();
    }

    return builder.Build();
}

// Starts a new instance whenever the last one has died. Returns how many were killed.
async Task<int> KeepInstanceAsync(CancellationToken cancellationToken)
{
    const int Killed = 128 + 9;
    for (var count = 0; ;)
    {
        using var process = Process.Start(Environment.ProcessPath!, [server, "instance"]);
        await process.WaitForExitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (cancellationToken.IsCancellationRequested)
        {
            process.Kill();
            await process.WaitForExitAsync(CancellationToken.None);
            return count + 1;
        }

        if (process.ExitCode == Killed)
        {
            count++;
        }
        else
        {
            // It could not start, for example because a server is down.
            await Task.Delay(1_000, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
