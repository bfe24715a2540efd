using System.Globalization;
using System.Text.Json;

namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>Two PostgreSQL servers with Debian's Patroni, whose primary holds a lock in the ensemble.</summary>
internal sealed class PatroniCluster : IDisposable
{
    private static readonly TimeSpan StepTimeout = TimeSpan.FromMinutes(2);
    private readonly HttpClient _http = new();
    private readonly int[] _restPorts = LoopbackPorts.Take(2);
    private readonly int[] _sqlPorts = LoopbackPorts.Take(2);
    private readonly List<ChildProcess> _members = [];
    private readonly TemporaryDirectory _directory = new();
    private readonly int _retryTimeout;

    private PatroniCluster(int retryTimeout) => _retryTimeout = retryTimeout;

    /// <summary>Starts the servers, and waits until the second one is a replica of the first.</summary>
    /// <param name="hosts">The connect string of the ensemble.</param>
    /// <param name="retryTimeout">The time in seconds without the ensemble after which a primary steps down.</param>
    public static async Task<PatroniCluster> StartAsync(string hosts, int retryTimeout)
    {
        var cluster = new PatroniCluster(retryTimeout);
        try
        {
            for (var member = 0; member < 2; member++)
            {
                var file = cluster._directory.Below($"{member}.yml");
                await File.WriteAllTextAsync(file, cluster.Configuration(hosts, member));

                // PostgreSQL refuses to run as root.
                var user = Environment.UserName == "root" ? new[] { "runuser", "-u", "postgres", "--" } : [];
                if (user.Length > 0)
                {
                    await ChildProcess.RunAsync("chown", ["-R", "postgres", cluster._directory.Path]);
                }

                string[] command = [.. user, "patroni", file];
                cluster._members.Add(ChildProcess.Start(command[0], command[1..]));
                await Eventually.Is(async () => (await cluster.ReadAsync()).Running > member, () => cluster._members[^1].Tail, (int)StepTimeout.TotalMilliseconds);
            }

            return cluster;
        }
        catch
        {
            cluster.Dispose();
            throw;
        }
    }

    /// <summary>Returns the name of the primary, its timeline, which each failover increases, and the number of running servers.</summary>
    public async Task<(string? Primary, int Timeline, int Running)> ReadAsync()
    {
        try
        {
            var members = JsonDocument.Parse(await _http.GetStringAsync($"http://127.0.0.1:{_restPorts[0]}/cluster")).RootElement.GetProperty("members").EnumerateArray().ToList();
            var primary = members.Where(m => m.GetProperty("role").GetString() == "leader").Select(m => (JsonElement?)m).SingleOrDefault();
            return (primary?.GetProperty("name").GetString(), primary?.GetProperty("timeline").GetInt32() ?? 0, members.Count(m => m.GetProperty("state").GetString() is "running" or "streaming"));
        }
        catch (Exception e) when (e is HttpRequestException or KeyNotFoundException)
        {
            return (null, 0, 0);
        }
    }

    public void Dispose()
    {
        _members.ForEach(m => m.Dispose());

        // PostgreSQL continues without Patroni.
        foreach (var file in Directory.GetFiles(_directory.Path, "postmaster.pid", SearchOption.AllDirectories))
        {
            Signals.TrySend(int.Parse(File.ReadLines(file).First(), CultureInfo.InvariantCulture), Signals.Kill);
        }

        _http.Dispose();
        _directory.Dispose();
    }

    private string Configuration(string hosts, int member)
    {
        var bin = Directory.GetDirectories("/usr/lib/postgresql").Order(StringComparer.Ordinal).Last();
        return string.Create(CultureInfo.InvariantCulture, $$"""
            scope: moving
            name: member{{member}}
            restapi: { listen: '127.0.0.1:{{_restPorts[member]}}', connect_address: '127.0.0.1:{{_restPorts[member]}}' }
            zookeeper: { hosts: [{{string.Join(", ", hosts.Split(',').Select(h => $"'{h}'"))}}] }
            bootstrap:
              dcs: { ttl: {{(2 * _retryTimeout) + 10}}, loop_wait: 2, retry_timeout: {{_retryTimeout}} }
              initdb: [{ auth: trust }, { encoding: UTF8 }, no-sync]
            postgresql:
              listen: '127.0.0.1:{{_sqlPorts[member]}}'
              connect_address: '127.0.0.1:{{_sqlPorts[member]}}'
              data_dir: {{_directory.Path}}/data{{member}}
              bin_dir: {{bin}}/bin
              authentication: { superuser: { username: postgres }, replication: { username: postgres } }
              parameters: { fsync: 'off', unix_socket_directories: {{_directory.Path}} }
              pg_hba: ['local all all trust', 'host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust']
            """);
    }
}
