using System.Text.Json;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests ZooKeeper's commands over HTTP. The expected fields were recorded from a ZooKeeper server.</summary>
public sealed class AdminCommandTests
{
    private const string OfConnections = "connections secure_connections";
    private const string OfStatistics = "version read_only server_stats client_response node_count";

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Hash_lists_the_digest_of_every_128th_transaction()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await WireClient.ConnectAsync(server.Port);
        for (var i = 0; i < 130; i++)
        {
            await client.CreateAsync($"/n{i}", []);
        }

        var entry = Assert.Single((await AskAsync(server, "hash")).GetProperty("digests").EnumerateArray());
        Assert.Equal(["zxid", "digest", "digest_version"], entry.EnumerateObject().Select(f => f.Name));
        Assert.Equal(128, entry.GetProperty("zxid").GetInt64() & uint.MaxValue);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Admin_commands_return_ZooKeepers_fields()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await WireClient.ConnectAsync(server.Port);
        await client.CreateAsync("/a", "12345"u8.ToArray(), flags: 1);
        await client.GetDataAsync("/a", watch: true);
        var session = $"{client.SessionId}";

        foreach (var (command, fields) in new Dictionary<string, string>
        {
            ["configuration"] = "client_port data_dir data_log_dir tick_time max_client_cnxns min_session_timeout max_session_timeout server_id client_port_listen_backlog",
            ["connections"] = OfConnections,
            ["dirs"] = "datadir_size logdir_size",
            ["dump"] = "expiry_time_to_session_ids session_id_to_ephemeral_paths",
            ["get_trace_mask"] = "tracemask",
            ["hash"] = "digests",
            ["initial_configuration"] = "initial_configuration",
            ["is_read_only"] = "read_only",
            ["last_snapshot"] = "zxid timestamp",
            ["observers"] = "synced_observers observers",
            ["ruok"] = "",
            ["server_stats"] = OfStatistics,
            ["stats"] = $"{OfStatistics} {OfConnections}",
            ["voting_view"] = "current_config",
            ["watch_summary"] = "num_connections num_paths num_total_watches",
            ["watches"] = "session_id_to_watched_paths",
            ["watches_by_path"] = "path_to_session_ids",
        })
        {
            var answer = await AskAsync(server, command);
            Assert.Equal($"{fields} command error".Trim(), string.Join(' ', answer.EnumerateObject().Select(f => f.Name)));
            Assert.Equal((command, JsonValueKind.Null), (answer.GetProperty("command").GetString(), answer.GetProperty("error").ValueKind));
        }

        Assert.Equal("/a", (await AskAsync(server, "wchc")).GetProperty("session_id_to_watched_paths").GetProperty(session)[0].GetString());
        Assert.Equal(client.SessionId, (await AskAsync(server, "wchp")).GetProperty("path_to_session_ids").GetProperty("/a")[0].GetInt64());
        Assert.Equal("/a", (await AskAsync(server, "dump")).GetProperty("session_id_to_ephemeral_paths").GetProperty(session)[0].GetString());
        var connection = (await AskAsync(server, "cons")).GetProperty("connections").EnumerateArray().Single(c => c.GetProperty("session_id").GetInt64() == client.SessionId);
        Assert.Equal(("GETD", 2), (connection.GetProperty("last_operation").GetString(), connection.GetProperty("last_cxid").GetInt32()));

        var monitor = await AskAsync(server, "monitor");
        var mntr = (await FourLetterWordTests.AskAsync(server, "mntr")).Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(l => l.Split('\t')[0]["zk_".Length..]);
        Assert.Equal(mntr.Concat(["command", "error"]), monitor.EnumerateObject().Select(f => f.Name));
        Assert.Equal(("standalone", 6, 1), (monitor.GetProperty("server_state").GetString(), monitor.GetProperty("znode_count").GetInt32(), monitor.GetProperty("cnt_readlatency").GetInt32()));
        Assert.InRange(monitor.GetProperty("cnt_updatelatency").GetInt32(), 1, 3);

        // The samples are updated once per second.
        await Eventually.Is(async () => (await AskAsync(server, "monitor")) is var now && now.GetProperty("cnt_fsynctime").GetInt32() > 0 && now.GetProperty("commit_count").GetInt64() > 1, "flushes and commits are counted");
        monitor = await AskAsync(server, "monitor");

        // These metrics also count events of other servers in this process.
        Assert.InRange(monitor.GetProperty("looking_count").GetInt64(), 1, long.MaxValue);
        Assert.InRange(monitor.GetProperty("cnt_election_time").GetInt64(), 1, long.MaxValue);
        foreach (var field in new[] { "diff_count", "snap_count", "revalidate_count", "cnt_snapshottime" })
        {
            Assert.Equal(JsonValueKind.Number, monitor.GetProperty(field).ValueKind);
        }

        Assert.Equal((0, 0), (monitor.GetProperty("connection_revalidate_count").GetInt32(), monitor.GetProperty("connection_drop_count").GetInt32()));
        var requests = monitor.GetProperty("connection_request_count").GetInt32();
        await using (var again = await WireClient.DialAsync(server.Port))
        {
            Assert.True(await again.TryConnectAsync(20_000, client.SessionId, client.Password));
        }

        await Eventually.Is(async () => (await AskAsync(server, "monitor")).GetProperty("connection_drop_count").GetInt32() == 2, "both connections are counted as dropped");
        monitor = await AskAsync(server, "monitor");
        Assert.Equal((requests + 1, 1), (monitor.GetProperty("connection_request_count").GetInt32(), monitor.GetProperty("connection_revalidate_count").GetInt32()));
    }

    [Fact]
    public async Task Unknown_commands_and_unavailable_servers_return_error_text_with_status_200()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Status = FakeServer.StatusOf(ReplicaRole.Looking, ZabPhase.Election, leader: null);
        foreach (var (name, error) in new[] { ("ruok", "This ZooKeeper instance is not currently serving requests"), ("none", "Unknown command: none") })
        {
            var (status, text) = await port.GetAsync("commands/" + name);
            using var answer = JsonDocument.Parse(text);
            Assert.Equal((200, name, error), (status, answer.RootElement.GetProperty("command").GetString(), answer.RootElement.GetProperty("error").GetString()));
        }

        Assert.Contains("<a href=\"/commands/zabstate\">zabstate</a>", (await port.GetAsync("commands")).Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Monitor_and_zabstate_answer_during_an_election()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Status = FakeServer.StatusOf(ReplicaRole.Looking, ZabPhase.Election, leader: null);
        using var monitor = JsonDocument.Parse((await port.GetAsync("commands/monitor")).Text);
        Assert.Equal(
            (JsonValueKind.Null, "leaderelection", "looking - election", 5),
            (monitor.RootElement.GetProperty("error").ValueKind, monitor.RootElement.GetProperty("server_state").GetString(), monitor.RootElement.GetProperty("peer_state").GetString(), monitor.RootElement.GetProperty("znode_count").GetInt32()));
        using var state = JsonDocument.Parse((await port.GetAsync("commands/zabstate")).Text);
        Assert.Equal((false, "election"), (state.RootElement.GetProperty("is_leader").GetBoolean(), state.RootElement.GetProperty("zabstate").GetString()));
    }

    [Fact]
    public async Task Admin_commands_report_leader_voting_members_and_Zab_phase()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Contains("\"leader_ip\": \"host1\"", (await port.GetAsync("commands/lead")).Text, StringComparison.Ordinal);
        Assert.Contains("\"server_addresses\": [\n        \"host3:1\"", (await port.GetAsync("commands/voting_view")).Text, StringComparison.Ordinal);
        Assert.Contains("\"zabstate\": \"broadcast\"", (await port.GetAsync("commands/zabstate")).Text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("stat_reset")]
    [InlineData("crst")]
    [InlineData("set_trace_mask?traceMask=7")]
    public async Task Commands_with_side_effects_require_administrator(string command)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(401, (await port.GetAsync("commands/" + command)).Status);
        port.Client.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        var (status, text) = await port.GetAsync("commands/" + command);
        Assert.Equal(200, status);
        Assert.Contains("\"error\": null", text, StringComparison.Ordinal);
    }

    private static async Task<JsonElement> AskAsync(EndpointServer server, string command)
    {
        var services = server.Services;
        var configuration = services.GetRequiredService<ServerConfiguration>();
        var routes = ActivatorUtilities.CreateInstance<CommandRoutes>(services, new AdminAuthorization(configuration), ActivatorUtilities.CreateInstance<SnapshotCommands>(services));
        using var body = new MemoryStream();
        var context = new DefaultHttpContext { Request = { Method = "GET", RouteValues = new RouteValueDictionary { ["name"] = command } }, Response = { Body = body } };
        await routes.AnswerAsync(context);
        return JsonDocument.Parse(body.ToArray()).RootElement;
    }
}
