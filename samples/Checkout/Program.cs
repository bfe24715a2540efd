using System.Diagnostics;
using GrainKeeper.Samples.Checkout;
using Npgsql;

if (args is not [var server, ..])
{
    await Console.Error.WriteLineAsync("usage: CONNECTION_STRING");
    return 2;
}

if (args is [_, var service, .. var addresses])
{
    await Services.RunAsync(service, SourceOf("checkout_" + service), addresses);
    return 0;
}

string[] names = ["orders", "stock", "payment"];
List<Process> processes = [];
using var http = new HttpClient();
string payment;
try
{
    payment = await StartAsync("payment");
    var orders = await StartAsync("orders", await StartAsync("stock"), payment);
    bool[] results =
    [
        await OrderAsync(orders, "plain", "An order", rows: 1),
        await OrderAsync(orders, Services.Refused, "Payment refuses", rows: 0),
        await OrderAsync(orders, Services.Lost, "Payment's response is lost", rows: 1),
        await OrderAsync(orders, Services.Killed, "The caller is killed", rows: 0),
    ];
    Console.WriteLine(results.Contains(false) ? "FAILED" : "OK: each order is in all services once, or in none");
    return results.Contains(false) ? 1 : 0;
}
finally
{
    foreach (var process in processes)
    {
        process.StandardInput.Close();
        await process.WaitForExitAsync();
    }
}

// Sends an order, waits until nothing is prepared, and counts its rows in each database and its charges in the grain.
async Task<bool> OrderAsync(string url, string order, string title, long rows)
{
    string answer;
    try
    {
        using var response = await http.PostAsync($"{url}/{order}", null);
        answer = await response.Content.ReadAsStringAsync();
    }
    catch (HttpRequestException)
    {
        answer = "no answer";
    }

    const string Prepared = "select count(*) from pg_prepared_xacts where database like 'checkout%'";
    var waiting = Stopwatch.StartNew();
    for (; await QueryAsync("postgres", Prepared) is not 0L; await Task.Delay(50))
    {
        if (waiting.Elapsed > TimeSpan.FromMinutes(1))
        {
            Console.WriteLine($"{title}: transactions stay prepared, and hold locks");
            return false;
        }
    }

    var found = await Task.WhenAll(
        names.Select(name => QueryAsync("checkout_" + name, $"select count(*) from entries where id = '{order}'")));
    var text = string.Join(", ", names.Zip(found, (name, count) => $"{name} {count}"));
    var charges = await http.GetFromJsonAsync<int>($"{payment}/{order}");
    Console.WriteLine($"{title}: {answer}. After {waiting.Elapsed.TotalSeconds:0.0} s: {text}, grain {charges}");
    return found.All(count => rows.Equals(count)) && charges == rows;
}

// Creates the database of a service, starts its process, and returns its address.
async Task<string> StartAsync(string name, params string[] called)
{
    await QueryAsync("postgres", $"drop database if exists checkout_{name}");
    await QueryAsync("postgres", $"create database checkout_{name}");
    await QueryAsync("checkout_" + name, "create table entries (id text)");
    processes.Add(Process.Start(new ProcessStartInfo(Environment.ProcessPath!, [server, name, .. called])
    {
        RedirectStandardInput = true,
        RedirectStandardOutput = true,
    })!);
    return await processes[^1].StandardOutput.ReadLineAsync()
        ?? throw new InvalidOperationException($"the service {name} has not started");
}

async Task<object?> QueryAsync(string database, string statement)
{
    await using var source = SourceOf(database);
    await using var command = source.CreateCommand(statement);
    return await command.ExecuteScalarAsync();
}

NpgsqlDataSource SourceOf(string database) =>
    NpgsqlDataSource.Create(new NpgsqlConnectionStringBuilder(server) { Database = database });
