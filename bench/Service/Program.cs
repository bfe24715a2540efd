// A service with one client library, for bench/run. Arguments: LIBRARY SERVERS SILO_PORT POSTGRES,
// and for TLS also TRUST_FILE CERTIFICATE_FILE.
// It reads a Measurement in JSON from each line of its input, and prints the figures.
using System.Globalization;
using System.Text.Json;
using GrainKeeper.Benchmarks.Service;
using GrainKeeper.Client;

var servers = args[1].Split(',');
var tls = args.Length > 4 ? new ClientTls { TrustFile = args[4], CertificateFile = args[5] } : null;
var loads = new Loads(ConnectAsync, int.Parse(args[2], CultureInfo.InvariantCulture), args[3]);
var json = new JsonSerializerOptions { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower };
while (Console.ReadLine() is { } line)
{
    // With an await, the next ReadLine would block a thread of the pool.
    var measurement = JsonSerializer.Deserialize<Measurement>(line, json)!;
    var figures = measurement.Run(loads.PrepareAsync(measurement).GetAwaiter().GetResult());
    Console.WriteLine(JsonSerializer.Serialize(figures, json));
}

async Task<IStore> ConnectAsync(int client) => args[0] switch
{
    "grainkeeper" => await GrainKeeperStore.ConnectAsync(servers[client % servers.Length], tls),
    "minimal" or "zookeeper" => await MinimalClient.ConnectAsync(servers[client % servers.Length]),
    "redis" => await RedisStore.ConnectAsync(servers[0]),
    "postgres" => new PostgresStore($"{args[3]};Application Name=pool-{client}"),
    _ => throw new ArgumentException($"the library {args[0]} is unknown"),
};
