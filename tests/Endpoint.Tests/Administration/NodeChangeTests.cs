using System.Net.Http.Headers;
using System.Text;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests changes through the dashboard, which only the administrator can make.</summary>
public sealed class NodeChangeTests
{
    private const string Token = "Bearer a token of this test";
    private const string Binary = "application/octet-stream";

    [Theory]
    [InlineData("node/create?path=/b", "<b>", 200, "Create /b '<b>' inherit::cdrwa Persistent")]
    [InlineData("node/create?path=/b/n-&sequential=1", "", 200, "Create /b/n- '' inherit::cdrwa PersistentSequential")]
    [InlineData("node/create?path=/a", "", 409, "Create /a '' inherit::cdrwa Persistent")]
    [InlineData("node/create?path=b", "", 400, null)]
    [InlineData("node/set?path=/a&version=3", "new", 200, "SetData /a 'new' 3")]
    [InlineData("node/delete?path=/a&version=3", "", 200, "Delete /a 3")]
    [InlineData("node/set?path=/a&created=0x1f&createdAt=7", "b", 200, "Multi /a CheckStat 0x1f 7, SetData 'b' -1")]
    [InlineData("node/delete?path=/a&version=3&created=0x0&createdAt=0", "", 200, "Multi /a CheckStat 0x0 0, Delete 3")]
    [InlineData("node/delete?path=/a&created=0x1f", "", 400, null)]
    [InlineData("node/delete?path=/a&created=today&createdAt=7", "", 400, null)]
    [InlineData("node/delete?path=/a&tree=shop", "", 503, "Delete /a -1")]
    [InlineData("node/delete?path=/slow", "", 504, "Delete /slow -1")]
    [InlineData("tree/create?tree=orders.2", "", 200, "Create /zookeeper/trees/orders.2 '' world:anyone:r Persistent")]
    [InlineData("tree/create?tree=Orders", "", 400, null)]
    [InlineData("tree/create?tree=../a", "", 400, null)]
    [InlineData("tree/delete?tree=orders", "", 200, "Delete /zookeeper/trees/orders -1")]
    [InlineData("tree/delete?tree=root", "", 400, null)]
    public async Task Administrator_requests_change_nodes_and_trees_or_return_error_status(string path, string data, int status, string? asked)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(status, await PostAsync(port, path, data));
        Assert.Equal(asked is null ? [] : [$"ip:127.0.0.1 super: {asked}"], port.Editor.Asked);
    }

    [Theory]
    [InlineData(null, null, null, Binary, 401)]
    [InlineData("Bearer another token", null, null, Binary, 401)]
    [InlineData("digest joe:secret", null, null, Binary, 401)]
    [InlineData(Token, "http://shop.example", null, Binary, 403)]
    [InlineData(Token, "null", null, Binary, 403)]
    [InlineData(Token, null, "cross-site", Binary, 403)]
    [InlineData(Token, null, "same-site", Binary, 403)]
    [InlineData(Token, null, "same-origin", "text/plain", 415)]
    [InlineData(Token, null, "same-origin", "application/x-www-form-urlencoded", 415)]
    public async Task Changes_are_rejected_without_valid_token_same_origin_and_binary_content_type(string? authorization, string? origin, string? site, string type, int status)
    {
        await using var port = await AdminServerHarness.OpenAsync();
        foreach (var path in new[] { "node/create?path=/b", "node/set?path=/a", "node/delete?path=/a", "tree/leader?tree=root&server=1", "tree/create?tree=b", "tree/delete?tree=b" })
        {
            Assert.Equal(status, await PostAsync(port, path, "x", authorization, origin, site, type));
        }

        Assert.Empty(port.Editor.Asked);
        Assert.Equal(405, (await port.GetAsync("api/node/delete?path=/a")).Status);
    }

    [Fact]
    public async Task Node_data_above_frame_limit_is_rejected_with_413()
    {
        var configuration = AdminServerHarness.Configuration;
        await using var port = await AdminServerHarness.OpenAsync(configuration with { Replica = configuration.Replica with { MaxFrame = 2_000_000 } });
        Assert.Equal(413, await PostAsync(port, "node/set?path=/a", new string('x', 2_000_000)));
        Assert.Equal(200, await PostAsync(port, "node/set?path=/a", new string('x', 1_900_000)));
        Assert.Single(port.Editor.Asked);
    }

    [Fact]
    public async Task Leadership_transfer_returns_409_if_successor_cannot_lead_or_tree_has_no_leader()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        Assert.Equal(
            (200, 200, 409, 409, 400),
            (await PostAsync(port, "tree/leader?tree=root&server=1"), await PostAsync(port, "tree/leader?tree=root&server=2"), await PostAsync(port, "tree/leader?tree=root&server=3"), await PostAsync(port, "tree/leader?tree=shop&server=1"), await PostAsync(port, "tree/leader?tree=root")));
    }

    [Fact]
    public async Task Leadership_transfer_is_repeated_if_another_server_is_elected()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        port.Queries.Winners.Enqueue(3);

        Assert.Equal((200, 1), (await PostAsync(port, "tree/leader?tree=root&server=1"), port.Queries.Leader));
    }

    [Fact]
    public async Task Leadership_transfer_starts_at_the_present_leader_and_the_list_of_trees_shows_its_result()
    {
        await using var port = await AdminServerHarness.OpenAsync();
        await port.GetAsync("api/trees");
        port.Queries.Leader = 1;

        Assert.Equal((200, 2), (await PostAsync(port, "tree/leader?tree=root&server=2"), port.Queries.Leader));
        Assert.Equal(200, await PostAsync(port, "tree/leader?tree=root&server=1"));
        Assert.Contains("\"leader\":1", (await port.GetAsync("api/trees")).Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Transfer_to_a_server_that_has_failed_reports_the_elected_one()
    {
        var elected = await Platform.Calls.RepeatedTransfer.CompleteAsync(
            asked: 3,
            successor: 1,
            async server => server == 1 ? null : await new FakeServerQueries().StatusAsync(new(server), "root"),
            _ => Task.FromResult(true),
            TimeSpan.Zero,
            default);

        Assert.Equal(2, elected);
    }

    private static async Task<int> PostAsync(AdminServerHarness port, string path, string data = "", string? authorization = Token, string? origin = null, string? site = "same-origin", string type = Binary)
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, "/api/" + path) { Content = new ByteArrayContent(Encoding.UTF8.GetBytes(data)) };
        request.Content.Headers.ContentType = new MediaTypeHeaderValue(type);
        request.Headers.TryAddWithoutValidation("Authorization", authorization);
        request.Headers.TryAddWithoutValidation("Origin", origin);
        request.Headers.TryAddWithoutValidation("Sec-Fetch-Site", site);
        using var response = await port.Client.SendAsync(request);
        return (int)response.StatusCode;
    }
}
