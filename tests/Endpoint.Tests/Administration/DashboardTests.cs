using System.Diagnostics;
using System.Text;
using System.Text.Json;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the data of the dashboard's pages, and which users can read it.</summary>
public sealed class DashboardTests
{
    [Fact]
    public async Task Ensemble_API_reports_state_of_all_servers_including_disconnected_ones()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Up.Remove(3);
        var (status, text) = await port.GetAsync("api/ensemble");
        using var json = JsonDocument.Parse(text);
        var servers = json.RootElement.GetProperty("servers").EnumerateArray().Select(s => $"{s.GetProperty("id")} {s.GetProperty("state")} {s.GetProperty("serves")}");
        Assert.Equal(
            (200, "admin", "weakened", "Server 2 leads. 2 of 3 servers serve.", "1 following True; 2 leading True; 3 away False"),
            (status, Text("ensemble"), Text("condition"), Text("summary"), string.Join("; ", servers)));

        string? Text(string name) => json.RootElement.GetProperty(name).GetString();
    }

    [Theory]
    [InlineData("localhost", null, null, 200, "ip:127.0.0.1")]
    [InlineData("gk-1", null, "same-origin", 200, "ip:127.0.0.1")]
    [InlineData("gk.shop.internal", null, "none", 200, "ip:127.0.0.1")]
    [InlineData("shop.example", null, "same-origin", 401, null)]
    [InlineData("shop.example", "Bearer a token of this test", "same-origin", 200, "super:")]
    [InlineData("localhost", "Bearer a token of this test", "cross-site", 403, null)]
    [InlineData("localhost", null, "same-site", 403, null)]
    [InlineData("localhost", "Bearer another token", null, 401, null)]
    [InlineData("localhost", "digest joe:secret", null, 200, "ip:127.0.0.1 digest:joe:oesAybBun9icKJjQSTRN8OBueSc=")]
    [InlineData("localhost", "Basic am9lOnNlY3JldA==", null, 200, "ip:127.0.0.1")]
    [InlineData("localhost", "Other am9lOnNlY3JldA==", null, 401, null)]
    public async Task Node_API_authenticates_callers_and_rejects_cross_site_requests(string host, string? authorization, string? site, int status, string? who)
    {
        // If an address is configured, requests to any host name are answered.
        await using var port = await AdminServerHarness.OpenAsync(AdminServerHarness.Configuration with { Clients = AdminServerHarness.Configuration.Clients with { AdminAddress = "127.0.0.1" } });
        using var request = new HttpRequestMessage(HttpMethod.Get, "/api/node?path=/a") { Headers = { Host = host } };
        request.Headers.TryAddWithoutValidation("Authorization", authorization);
        request.Headers.TryAddWithoutValidation("Sec-Fetch-Site", site);
        using var response = await port.Client.SendAsync(request);
        Assert.Equal((status, who), ((int)response.StatusCode, port.Viewer.Asked is { } asked ? string.Join(' ', asked.Credentials.Identities.ToArray().Select(i => $"{i.Scheme}:{i.Id}")) : null));
    }

    [Fact]
    public async Task Node_data_download_requires_read_permission_and_is_sent_as_attachment()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(403, (await port.GetAsync("api/node/data?path=/a")).Status);
        port.Client.DefaultRequestHeaders.Add("Authorization", "Bearer a token of this test");
        using var response = await port.Client.GetAsync(new Uri("/api/node/data?path=/a", UriKind.Relative));
        Assert.Equal(
            ("<b>", "application/octet-stream", "attachment; filename=data", "nosniff"),
            (Encoding.UTF8.GetString(await response.Content.ReadAsByteArrayAsync()), response.Content.Headers.ContentType!.ToString(), response.Content.Headers.ContentDisposition!.ToString(), response.Headers.GetValues("X-Content-Type-Options").Single()));
    }

    [Theory]
    [InlineData("api/node?path=a", 400, "The path is not valid: the path must begin with a slash\n")]
    [InlineData("api/node?path=/a//b", 400, "The path is not valid: the path has an empty segment at character 3\n")]
    [InlineData("api/node?path=/a&tree=none", 503, "This server does not have the tree, or cannot read it now.\n")]
    public async Task Node_API_returns_reason_when_node_cannot_be_shown(string path, int status, string text)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal((status, text), await port.GetAsync(path));
    }

    [Fact]
    public async Task Sessions_API_returns_pages_with_server_and_client_address_of_each_session()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        using var first = JsonDocument.Parse((await port.GetAsync("api/sessions")).Text);
        var sessions = first.RootElement.GetProperty("sessions");
        Assert.Equal(
            ("150", 100, "0x65", "[3]", """{"id":"0x1","timeout":4000,"server":2,"address":"10.0.0.7","waiting":3,"ephemerals":0,"nodes":[],"watches":1,"watched":["/w"]}"""),
            (first.RootElement.GetProperty("total").ToString(), sessions.GetArrayLength(), first.RootElement.GetProperty("next").GetString(), first.RootElement.GetProperty("silent").ToString(), sessions[0].ToString()));
        using var last = JsonDocument.Parse((await port.GetAsync("api/sessions?from=0x65")).Text);
        Assert.Equal((50, "0x65", false), (last.RootElement.GetProperty("sessions").GetArrayLength(), last.RootElement.GetProperty("sessions")[0].GetProperty("id").GetString(), last.RootElement.TryGetProperty("next", out _)));
        Assert.Equal((400, "from: give the id of a session, in hexadecimal.\n"), await port.GetAsync("api/sessions?from=joe"));
    }

    [Fact]
    public async Task Transactions_API_merges_server_reports_and_shows_locks_only_to_administrator()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Up.Remove(3);
        const string Expected =
            """{"transactions":[{"id":"root:1:1","protocol":"2PC","state":"in doubt","condition":"weakened","""
            + "\"since\":1000,\"participants\":[\"tree.root\"],\"parties\":"
            + """[{"name":"coordinator","server":1,"state":"Asking","locked":0,"locks":[]},"""
            + """{"name":"tree.root","server":2,"state":"InDoubt","locked":1,"locks":[]}"""
            + """],"isOlder":false}],"leaderless":[],"isCut":false,"silent":[3]}""";
        Assert.Equal((200, Expected), await port.GetAsync("api/transactions"));
        Assert.Equal(
            (200, """{"id":"root:1:1","lines":[{"at":1000,"server":1,"party":"coordinator","what":"\u2192 tree.root: Prepare"},{"at":990,"server":2,"party":"tree.root","what":"\u2190 coordinator: Prepare"}],"silent":[3]}"""),
            await port.GetAsync("api/transaction?id=root:1:1"));
        port.Client.DefaultRequestHeaders.Add("Authorization", "Bearer a token of this test");
        Assert.Equal((200, Expected.Replace("\"locked\":1,\"locks\":[]", "\"locked\":1,\"locks\":[\"/a\"]", StringComparison.Ordinal)), await port.GetAsync("api/transactions"));
    }

    [Fact]
    public async Task Protocol_trace_API_orders_events_by_time_and_resumes_per_server()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Up.Remove(3);
        Assert.Equal(
            ["10 1>2 vote", "30 1 leads", "40 2 follows 1"],
            Events(await port.GetAsync("api/elections"), out _));
        Assert.Equal(["98 2>2 after -1", "99 2>1 after -1"], Events(await port.GetAsync("api/messages"), out var next));
        Assert.Equal("1:1,2:1", next);
        Assert.Equal(["98 2>2 after 1", "99 2>1 after 7"], Events(await port.GetAsync("api/messages?after=1:7,2:1,x,3:y"), out _));

        static string[] Events((int Status, string Text) answer, out string? next)
        {
            using var json = JsonDocument.Parse(answer.Text);
            next = json.RootElement.TryGetProperty("next", out var text) ? text.GetString() : null;
            return [.. json.RootElement.GetProperty("events").EnumerateArray().Select(e => $"{e.GetProperty("at")} {(e.TryGetProperty("from", out var from) ? from + ">" : string.Empty)}{e.GetProperty("server")} {e.GetProperty("what")}")];
        }
    }

    [Theory]
    [InlineData(0, @"^The servers are electing a leader\.$")]
    [InlineData(600_000, @"^Enough servers are available, but there has been no leader for 6\d\d s\.$")]
    public async Task Duration_of_an_election_counts_from_the_loss_of_the_leader_although_the_last_query_is_a_day_old(long leaderlessFor, string finding)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Ensemble.LedAt -= (long)TimeSpan.FromDays(1).TotalMilliseconds;
        port.Queries.IsElecting = true;
        var now = (long)Stopwatch.GetElapsedTime(0).TotalMilliseconds;
        port.Server.Latest = new TreeSample(port.Server.Status! with { Serving = false, LeaderlessSince = now - leaderlessFor }, new ReplicaReport(), default, null);

        using var ensemble = JsonDocument.Parse((await port.GetAsync("api/ensemble")).Text);

        var findings = ensemble.RootElement.GetProperty("findings").EnumerateArray()
            .Select(f => f.GetProperty("what").GetString());
        Assert.Matches(finding, Assert.Single(findings, f => f!.Contains("leader", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Progress_of_a_history_search_is_between_0_and_1()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        foreach (var (position, share) in new[] { (2, 0), (4, 0), (6, 0.5), (8, 1), (9, 1) })
        {
            port.Viewer.HistoryPosition = new Zxid(position);
            using var history = JsonDocument.Parse((await port.GetAsync("api/node/history?path=/a")).Text);
            Assert.Equal((position, share), (position, history.RootElement.GetProperty("share").GetDouble()));
        }
    }

    [Fact]
    public async Task Load_API_returns_aggregated_points_after_given_time()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Server.Up.Remove(3);
        using var all = JsonDocument.Parse((await port.GetAsync("api/load")).Text);
        var points = all.RootElement.GetProperty("points");
        Assert.Equal((2, """{"1":0,"2":6}""", "[3]"), (points.GetArrayLength(), all.RootElement.GetProperty("rates").ToString(), all.RootElement.GetProperty("silent").ToString()));
        Assert.EndsWith(""","reads":5,"updates":1,"readMedian":0.15,"readSlow":0.199,"updateMedian":0.75,"updateSlow":0.995,"leader":2}""", points[1].ToString(), StringComparison.Ordinal);

        // A time in the future, so that no step ends between this time and the response.
        using var later = JsonDocument.Parse((await port.GetAsync($"api/load?after={DateTimeOffset.UtcNow.AddMinutes(1).ToUnixTimeMilliseconds()}")).Text);
        Assert.Equal(1, later.RootElement.GetProperty("points").GetArrayLength());
    }

    [Fact]
    public async Task Trees_API_reports_leaders_damage_and_machine_problems()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(
            (200, """{"trees":[{"name":"root","condition":"well","leader":2,"epoch":1,"serving":[1,2,3],"damaged":[],"nodes":5,"sessions":0,"watches":6,"waiting":0},{"name":"shop","condition":"down","epoch":1,"serving":[],"damaged":[1],"nodes":0,"sessions":0,"watches":0,"waiting":0}],"problems":{"3":"the disk is nearly full. Free some"},"silent":[]}"""),
            await port.GetAsync("api/trees"));
        using var ensemble = JsonDocument.Parse((await port.GetAsync("api/ensemble")).Text);
        Assert.Collection(
            ensemble.RootElement.GetProperty("findings").EnumerateArray().Select(f => f.ToString()),
            f => Assert.Equal(
                """{"condition":"weakened","what":"Server 3: the disk is nearly full.","remedy":"Free some."}""", f),
            f => Assert.Contains("Tree shop: The data of server 1 is damaged", f, StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("sasl", null, 401, 401)]
    [InlineData("sasl", "digest joe:secret", 401, 401)]
    [InlineData("sasl", "Bearer a token of this test", 200, 200)]
    [InlineData("digest", null, 401, 401)]
    [InlineData("digest", "digest joe:secret", 200, 403)]
    [Trait("Tier", "Full")]
    public async Task Nodes_and_sessions_need_the_authentication_that_clients_need(string scheme, string? authorization, int status, int dataStatus)
    {
        await using var port = await AdminServerHarness.OpenAsync(AdminServerHarness.Configuration with { Replica = AdminServerHarness.Configuration.Replica with { RequiredSchemes = [scheme] } });
        port.Client.DefaultRequestHeaders.TryAddWithoutValidation("Authorization", authorization);
        foreach (var route in new[] { "node?path=/a", "node/history?path=/a", "sessions" })
        {
            Assert.Equal((route, status), (route, (await port.GetAsync("api/" + route)).Status));
        }

        // The node's ACL lets only the administrator read its data.
        Assert.Equal(dataStatus, (await port.GetAsync("api/node/data?path=/a")).Status);
        Assert.Equal(200, (await port.GetAsync("api/ensemble")).Status);
    }

    [Theory]
    [InlineData("", "This server has no admin.tokenFile. Give a password with its user, such as super:PASSWORD.")]
    [InlineData("token", "The token differs from the one in admin.tokenFile. Give a password with its user")]
    public async Task Password_without_its_user_is_answered_with_the_right_form(string token, string answer)
    {
        await using var port = await AdminServerHarness.OpenAsync(
            AdminServerHarness.Configuration with { Admin = new() { Token = Encoding.UTF8.GetBytes(token) } });
        port.Client.DefaultRequestHeaders.Add("Authorization", "Bearer password");

        var (status, text) = await port.GetAsync("api/node?path=/a");

        Assert.Equal(401, status);
        Assert.StartsWith(answer, text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("", 2_000)]
    [InlineData("&whole=1", 5_000)]
    public async Task History_API_sends_whole_values_only_on_request(string query, int length)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Viewer.FirstData = new byte[5_000];

        using var page = JsonDocument.Parse((await port.GetAsync("api/node/history?path=/a" + query)).Text);

        var data = page.RootElement.GetProperty("changes")[0].GetProperty("data");
        Assert.Equal(length, data.GetBytesFromBase64().Length);
    }

    [Fact]
    public async Task History_API_lists_node_changes_with_author_and_requires_read_permission()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(
            (200, """{"since":"0x4","position":"0x6","share":0.5,"changes":[{"zxid":"0x5","at":1000,"what":"created","path":"/a","session":"0x7","address":"10.0.0.7","length":3,"data":"PGI+"},{"zxid":"0x6","at":2000,"what":"ACL","path":"/a","acl":[{"scheme":"world","id":"anyone","permissions":"r"}]}]}"""),
            await port.GetAsync("api/node/history?path=/a"));
        Assert.Equal((200, """{"since":"0x4","position":"0x6","share":0.5,"changes":[]}"""), await port.GetAsync("api/node/history?path=/a&after=0x6"));
        Assert.Equal((403, "The node's ACL does not allow you to read it.\n"), await port.GetAsync("api/node/history?path=/secret"));
    }

    [Fact]
    public async Task Public_figures_are_refused_to_the_pages_of_other_sites()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Client.DefaultRequestHeaders.Add("Sec-Fetch-Site", "cross-site");

        foreach (var route in new[] { "api/load", "api/elections", "api/messages", "api/trees" })
        {
            Assert.Equal((route, 403), (route, (await port.GetAsync(route)).Status));
        }
    }
}
