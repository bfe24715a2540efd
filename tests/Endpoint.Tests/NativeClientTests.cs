using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the handshake of native clients, and functions that ZooKeeper clients do not have, over the client port.</summary>
[Trait("Tier", "Full")]
public sealed class NativeClientTests
{
    private const string Administrator = "super:password";

    [Fact]
    public async Task Native_client_session_belongs_to_tree_named_in_handshake()
    {
        await using var server = await EndpointServer.StartAsync(replica: r => r with { SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=" });
        await using var root = await GrainKeeperClient.ConnectAsync(OptionsOf(server));
        await root.AddAuthAsync("digest", Encoding.UTF8.GetBytes(Administrator));
        await new TreeDirectory(root).CreateAsync("orders");
        await using var client = await GrainKeeperClient.ConnectAsync(OptionsOf(server) with { Tree = "orders" });
        Assert.Equal((ClientState.Connected, 1), (client.State, client.Server));
        await client.CreateAsync("/only-there", "x"u8.ToArray(), acl: new AclList([new AclEntry(Permissions.All, "ip", "127.0.0.1")]));
        Assert.Equal("x"u8.ToArray(), (await client.GetDataAsync("/only-there", consistency: ReadConsistency.Linearizable)).Data.ToArray());
        Assert.Null(await root.ExistsAsync("/only-there"));
    }

    [Fact]
    public async Task Native_client_reads_responses_of_any_size_completely()
    {
        await using var server = await EndpointServer.StartAsync(replica: r => r with { MaxFrame = 4_000_000 });
        await using var client = await GrainKeeperClient.ConnectAsync(OptionsOf(server) with { MaxFrame = 4_000_000 });
        int[] sizes = [0, 1, 4_000, 70_000, 3_900_000, 5];
        await Task.WhenAll(sizes.Select((size, i) => client.CreateAsync($"/{i}", Filled(size))));
        var nodes = await Task.WhenAll(Enumerable.Range(0, 60).Select(i => client.GetDataAsync($"/{i % sizes.Length}")));
        Assert.All(nodes.Select((node, i) => (node, i)), n => Assert.True(n.node.Data.Span.SequenceEqual(Filled(sizes[n.i % sizes.Length]))));
    }

    [Theory]
    [InlineData("endpoint", "nowhere", "tree 'nowhere' does not run on this server (yet)")]
    [InlineData("other", "root", "this is a server of ensemble 'endpoint', not of 'other' (clusterId)")]
    public async Task Native_client_with_wrong_cluster_or_tree_receives_reason(string ensemble, string tree, string reason)
    {
        await using var server = await EndpointServer.StartAsync();

        await ConnectFailure.HasReasonAsync(OptionsOf(server) with { ClusterId = ensemble, Tree = tree }, reason);
    }

    [Theory]
    [InlineData(null, false, "states no version")]
    [InlineData(null, true, "states no version")]
    [InlineData("0.9.0", false, "has version 0.9.0")]
    [InlineData("0.9.0-dev.7", true, "has version 0.9.0-dev.7")]
    [InlineData("none", false, "has version none")]
    public async Task Client_that_is_too_old_is_refused_with_a_remedy(string? version, bool isForCalls, string fact)
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await WireClient.DialAsync(server.Port);

        var response = await OpenAsync(client, Openings.Of(0, version) with { IsForCalls = isForCalls });

        var refusal = $"the client {fact}, and this server needs 0.10.0 or later: "
            + "upgrade gk, or the program's GrainKeeper packages";
        Assert.Equal(new HandshakeResponse(1, refusal), response);
        await client.ClosedAsync();
    }

    [Fact]
    public async Task Clients_since_0_10_0_and_paired_servers_without_a_version_are_accepted()
    {
        await using var server = await EndpointServer.StartAsync();
        HandshakeRequest[] openings =
        [
            Openings.Of(0, "0.10.0-dev.412"), Openings.Of(0, "0.10.0"), Openings.Of(0, "1.0.0"),
            new("endpoint", "root", "a server of the other ensemble", 0) { IsForCalls = true },
        ];
        foreach (var opening in openings)
        {
            await using var client = await WireClient.DialAsync(server.Port);
            Assert.Equal(new HandshakeResponse(1, string.Empty), await OpenAsync(client, opening));
        }
    }

    [Fact]
    public async Task Native_client_receives_reason_before_connection_closes()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await WireClient.DialAsync(server.Port);
        await client.SendAsync(WireClient.Framed(WireClient.Bytes(w => Openings.Of(16).Write(w))));
        Assert.Equal(new HandshakeResponse(1, string.Empty), Response(await client.TryReceiveAsync()));
        Assert.True(await client.TryConnectAsync(20_000));
        await client.SendAsync(new byte[] { 127, 255, 255, 255 });
        var farewell = new JuteReader(await client.TryReceiveAsync());
        Assert.Equal(ReservedXid.Closing, farewell.ReadInt());
        Assert.Contains("jute.maxbuffer", farewell.ReadString(), StringComparison.Ordinal);
        await client.ClosedAsync();
    }

    [Fact]
    public async Task Oversized_or_incomplete_native_handshake_closes_connection()
    {
        await using var server = await EndpointServer.StartAsync(c => c with { HandshakeTimeout = 500 });
        var opening = WireClient.Framed(WireClient.Bytes(w => new HandshakeRequest("endpoint", "root", new string('x', 2_000), 16).Write(w)));
        foreach (var begun in new[] { opening, opening[..6], WireClient.Framed(WireClient.Bytes(w => new HandshakeRequest("endpoint", "root", "x", 0).Write(w)))[..40] })
        {
            await using var client = await WireClient.DialAsync(server.Port);
            await client.SendAsync(begun);
            await client.ClosedAsync();
        }
    }

    private static GrainKeeperClientOptions OptionsOf(EndpointServer server) => new()
    {
        Servers = ConnectString.Parse($"127.0.0.1:{server.Port}"), ClusterId = "endpoint", AttemptTimeout = TimeSpan.FromSeconds(20), ConnectTimeout = TimeSpan.FromSeconds(60),
    };

    private static byte[] Filled(int size) => [.. Enumerable.Range(0, size).Select(i => (byte)(i * 7))];

    private static async Task<HandshakeResponse> OpenAsync(WireClient client, HandshakeRequest opening)
    {
        await client.SendAsync(WireClient.Framed(WireClient.Bytes(w => opening.Write(w))));
        return Response(await client.TryReceiveAsync());
    }

    private static HandshakeResponse Response(byte[]? frame)
    {
        var reader = new JuteReader(frame);
        return HandshakeResponse.Read(ref reader);
    }
}
