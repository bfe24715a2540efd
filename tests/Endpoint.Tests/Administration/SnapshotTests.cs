using System.Buffers.Binary;
using System.Net;
using System.Text;
using System.Text.Json;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the export and import of the whole tree over HTTP, as in ZooKeeper 3.9.</summary>
public sealed class SnapshotTests
{
    private const int Sequential = 2;
    private const string Records = "/grainkeeper/transactions";

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Restore_returns_tree_to_snapshot_state_and_reuses_no_sequence_number()
    {
        await using var server = await EndpointServer.StartAsync(c => c with { AdminPort = 0 }, r => r with { SuperDigest = AdminServerHarness.Configuration.Replica.SuperDigest });
        await using var client = await WireClient.ConnectAsync(server.Port);
        await client.CreateAsync("/kept", "first"u8.ToArray(), acl: (5, "world", "anyone"));
        await client.CreateAsync("/kept/alive", [], flags: 1);
        await client.CreateAsync("/queue", []);
        for (var i = 0; i < 3; i++)
        {
            await client.CreateAsync("/queue/n", [(byte)i], Sequential);
        }

        await DeleteAsync(client, "/queue/n0000000002");
        await client.CreateAsync("/grainkeeper", []);
        await client.CreateAsync(Records, "old"u8.ToArray(), acl: (13, "world", "anyone"));
        await client.CreateAsync(Records + "/removed", []);
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{server.Services.GetRequiredService<AdminServer>().Address!.Port}/commands/") };
        using var refused = await http.GetAsync(new Uri("snapshot", UriKind.Relative));
        Assert.Equal(HttpStatusCode.Unauthorized, refused.StatusCode);

        http.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var taken = await http.GetAsync(new Uri("snapshot?streaming=true", UriKind.Relative));
        var snapshot = await taken.Content.ReadAsByteArrayAsync();
        Assert.Equal((HttpStatusCode.OK, "application/octet-stream", $"{snapshot.Length}"), (taken.StatusCode, $"{taken.Content.Headers.ContentType}", taken.Headers.GetValues("snapshot_size").Single()));
        Assert.Matches("^0x[0-9a-f]+$", taken.Headers.GetValues("last_zxid").Single());
        using var soon = await http.GetAsync(new Uri("snap", UriKind.Relative));
        Assert.Equal(HttpStatusCode.TooManyRequests, soon.StatusCode);

        await DeleteAsync(client, "/queue/n0000000000");
        await DeleteAsync(client, "/queue/n0000000001");
        await DeleteAsync(client, "/queue");
        await DeleteAsync(client, Records + "/removed");
        await DeleteAsync(client, Records);
        await client.CreateAsync(Records, "new"u8.ToArray());
        await client.CreateAsync(Records + "/decided", []);
        await client.CreateAsync("/chroot", []);
        await client.CreateAsync("/chroot/grainkeeper", []);
        await client.CreateAsync("/chroot" + Records, []);
        await client.CreateAsync("/new", []);
        await client.CreateAsync("/new/child", []);
        var damaged = (byte[])snapshot.Clone();
        damaged[damaged.AsSpan().IndexOf("first"u8)]++;
        Assert.Contains("checksum", (await RestoreAsync(http, damaged, HttpStatusCode.BadRequest)).GetProperty("error").GetString(), StringComparison.Ordinal);
        Assert.Equal(ErrorCode.Ok, (await client.GetDataAsync("/new/child")).Header.Error);

        var answer = await RestoreAsync(http, snapshot, HttpStatusCode.OK);
        Assert.Equal((JsonValueKind.Null, "restore"), (answer.GetProperty("error").ValueKind, answer.GetProperty("command").GetString()));
        Assert.InRange(answer.GetProperty("last_zxid").GetInt64(), 1, long.MaxValue);
        Assert.Equal(ErrorCode.NoNode, (await client.GetDataAsync("/new")).Header.Error);
        Assert.Equal(ErrorCode.NoNode, (await client.GetDataAsync("/queue/n0000000002")).Header.Error);
        Assert.Equal(1, (await client.GetDataAsync("/queue/n0000000001")).Body[4]);
        Assert.Equal(ErrorCode.Ok, (await client.GetDataAsync("/kept/alive")).Header.Error);

        // The restore keeps the current records of transactions, because older records could lack a decision that databases have already carried out.
        Assert.Equal("new", Encoding.UTF8.GetString((await client.GetDataAsync(Records)).Body[4..7]));
        Assert.Equal(13, (await client.AskAsync(OpCode.GetAcl, w => w.WriteString(Records))).Body[7]);
        Assert.Equal(ErrorCode.Ok, (await client.GetDataAsync(Records + "/decided")).Header.Error);
        Assert.Equal(ErrorCode.NoNode, (await client.GetDataAsync(Records + "/removed")).Header.Error);
        Assert.Equal(ErrorCode.Ok, (await client.GetDataAsync("/chroot" + Records)).Header.Error);

        // Sequence numbers are not reused.
        Assert.Equal("/queue/n0000000003", Encoding.UTF8.GetString((await client.CreateAsync("/queue/n", [], Sequential)).Body[4..]));
    }

    [Fact]
    public async Task Snapshot_on_disk_is_not_one_that_began_before_the_last_writes()
    {
        using var directory = new TemporaryDirectory();
        var configuration = AdminServerHarness.Configuration with { LogDirectory = directory.Path };
        var tree = Directory.CreateDirectory(configuration.StorageOf("root").Directory).FullName;
        await using var port = await AdminServerHarness.OpenAsync(configuration);
        port.Server.Latest = new TreeSample(port.Server.Status!, new ReplicaReport(), default, null);

        // The server has applied transaction 5. The first request completes a snapshot that began at transaction 4.
        var zxid = 3;
        port.Server.SnapshotRequested = () =>
        {
            var file = Path.Combine(tree, $"snapshot.{++zxid:x16}");
            File.WriteAllBytes(file, []);
            File.SetLastWriteTimeUtc(file, DateTime.UtcNow.AddHours(zxid));
        };
        port.Client.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var taken = await port.Client.GetAsync(new Uri("commands/snapshot?streaming=false", UriKind.Relative));

        Assert.Equal((HttpStatusCode.OK, "0x5", 5), (taken.StatusCode, taken.Headers.GetValues("last_zxid").Single(), zxid));
    }

    [Fact]
    public async Task Request_for_a_snapshot_on_disk_is_repeated_if_the_server_discards_a_second_one_of_the_same_zxid()
    {
        using var directory = new TemporaryDirectory();
        var configuration = AdminServerHarness.Configuration with { LogDirectory = directory.Path };
        var tree = Directory.CreateDirectory(configuration.StorageOf("root").Directory).FullName;
        await using var port = await AdminServerHarness.OpenAsync(configuration);
        port.Server.Latest = new TreeSample(port.Server.Status!, new ReplicaReport(), default, null);
        WriteSnapshot(5, DateTime.UtcNow.AddHours(-1));

        // The server has applied transaction 5. Transaction 6 arrives during the first snapshot, so the server discards that one.
        var requests = 0;
        port.Server.SnapshotRequested = () =>
        {
            if (++requests == 2)
            {
                WriteSnapshot(6, DateTime.UtcNow.AddHours(1));
            }
        };
        port.Client.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var taken = await port.Client.GetAsync(new Uri("commands/snapshot?streaming=false", UriKind.Relative));

        Assert.Equal((HttpStatusCode.OK, "0x6", 2), (taken.StatusCode, taken.Headers.GetValues("last_zxid").Single(), requests));

        void WriteSnapshot(long zxid, DateTime time)
        {
            var file = Path.Combine(tree, $"snapshot.{zxid:x16}");
            File.WriteAllBytes(file, []);
            File.SetLastWriteTimeUtc(file, time);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Restore_sends_a_node_of_nearly_the_maximum_size_in_its_own_request()
    {
        (string Path, int Size)[] nodes = [("/a", 30_000), ("/b", 1_040_000), ("/c", 30_000)];
        await using var server = await EndpointServer.StartAsync(c => c with { AdminPort = 0 }, r => r with { SuperDigest = AdminServerHarness.Configuration.Replica.SuperDigest });
        await using var client = await WireClient.ConnectAsync(server.Port);
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{server.Services.GetRequiredService<AdminServer>().Address!.Port}/commands/") };
        http.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        foreach (var (path, size) in nodes)
        {
            await client.CreateAsync(path, new byte[size]);
        }

        var snapshot = await http.GetByteArrayAsync(new Uri("snapshot?streaming=true", UriKind.Relative));
        foreach (var (path, _) in nodes)
        {
            await DeleteAsync(client, path);
        }

        await RestoreAsync(http, snapshot, HttpStatusCode.OK);
        foreach (var (path, size) in nodes)
        {
            Assert.Equal(size, BinaryPrimitives.ReadInt32BigEndian((await client.GetDataAsync(path)).Body));
        }
    }

    private static async Task DeleteAsync(WireClient client, string path) => await client.AskAsync(OpCode.Delete, w =>
    {
        w.WriteString(path);
        w.WriteInt(-1);
    });

    private static async Task<JsonElement> RestoreAsync(HttpClient http, byte[] snapshot, HttpStatusCode expected)
    {
        using var content = new ByteArrayContent(snapshot);
        using var response = await http.PostAsync(new Uri("restore", UriKind.Relative), content);
        var text = await response.Content.ReadAsStringAsync();
        Assert.True(response.StatusCode == expected, text);
        using var answer = JsonDocument.Parse(text);
        return answer.RootElement.Clone();
    }
}
